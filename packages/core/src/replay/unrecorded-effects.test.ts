import { expect, test } from "vitest";
import { UnrecordedEffects } from "./unrecorded-effects.ts";

const ORDER = { input: "order 1" };
const fail = (key: string) => Promise.reject(new Error(key));
const keyIn = (error: unknown) => (error as Error).message;

async function chargesOf(parents: string[]) {
  const effects = new UnrecordedEffects("");
  return await Promise.all(
    parents.map((name) => effects.run(name, () => effects.run("charge", String, ORDER))),
  );
}

test("one input has a key for each enclosing effect, in any order", async () => {
  const [deposit, balance] = await chargesOf(["deposit", "balance"]);
  expect(deposit).not.toBe(balance);
  expect(await chargesOf(["balance", "deposit"])).toEqual([balance, deposit]);
});

test("a retry keeps its key and those of nested effects, and a fallback gets a new one", async () => {
  const effects = new UnrecordedEffects("");
  const charge = () => effects.run("charge", fail, ORDER).catch(keyIn);
  const nested = () => effects.run("order", () => effects.run("mail", fail), ORDER).catch(keyIn);
  const key = await charge();
  expect([await charge(), await charge()]).toEqual([key, key]);
  expect(await nested()).toBe(await nested());
  expect(await effects.run("charge", String, ORDER)).toBe(`${key}#2`);
  expect(await effects.run("charge", String, ORDER)).toBe(`${key}#3`);
});

test("effects without an input are numbered across failures and enclosing effects", async () => {
  const effects = new UnrecordedEffects("id:");
  const mail = () => effects.run("mail", fail).catch(keyIn);
  expect([await mail(), await effects.run("order", mail)]).toEqual(["id:mail", "id:mail#2"]);
});
