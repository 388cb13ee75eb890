import { expect, test, vi } from "vitest";
import { UnrecordedEffects } from "./unrecorded-effects.ts";

const SILENT = { owner: {}, warn() {} };
const ORDER = { input: "order 1" };
const fail = (key: string) => Promise.reject(new Error(key));
const keyIn = (error: unknown) => (error as Error).message;

async function chargesOf(parents: string[], inputs = ["a", "a"]) {
  const effects = new UnrecordedEffects(SILENT);
  return await Promise.all(
    parents.map((name, at) =>
      effects.run(name, () => effects.run("charge", String, { input: inputs[at] })),
    ),
  );
}

test("one input has a key for each enclosing effect, in any order", async () => {
  const [deposit, balance] = await chargesOf(["deposit", "balance"]);
  expect(deposit).not.toBe(balance);
  expect(await chargesOf(["balance", "deposit"])).toEqual([balance, deposit]);
});

test("an input keeps its key under a repeated parent, in any order", async () => {
  const [a, b] = await chargesOf(["item", "item"], ["a", "b"]);
  expect(await chargesOf(["item", "item"], ["b", "a"])).toEqual([b, a]);
});

test("a repeat after a failure gets a new key and a warning", async () => {
  const warn = vi.fn<(text: string) => void>();
  const effects = new UnrecordedEffects({ owner: {}, warn });
  const key = await effects.run("charge", String, ORDER);
  await effects.run("charge", fail, ORDER).catch(keyIn);
  expect(warn).not.toHaveBeenCalled();
  expect(await effects.run("charge", String, ORDER)).toBe(`${key}#3`);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("Retry inside the effect")]]);
});

test("effects without an input are numbered across failures and enclosing effects", async () => {
  const effects = new UnrecordedEffects(SILENT);
  const mail = () => effects.run("mail", fail).catch(keyIn);
  expect([await mail(), await effects.run("order", mail)]).toEqual(["mail", "mail#2"]);
});
