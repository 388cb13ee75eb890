import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { useModels } from "../../../../../test/support/models.ts";
import { ownPrices, type Prices } from "./own-prices.ts";

const models = useModels();
const folder = mkdtempSync(join(tmpdir(), "plexus-prices-"));
afterAll(() => rmSync(folder, { recursive: true }));
afterEach(() => void vi.unstubAllEnvs());

const at = (input: number) => ({ input, output: 0 });

function file(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

test("a model without a price is refused with the remedy, and a file of prices admits it", async () => {
  const server = await models.server();
  server.always({ kind: "reply", usage: { inputTokens: 1_000, outputTokens: 100 } });
  const groups = { default: { deployments: [{ model: "house-7b", baseUrl: server.url }] } };
  const ask = async () =>
    (await models.open({ groups, budgets: { mesh: { usd: 1 } } })).generate("a", "Hi");
  await expect(ask()).rejects.toThrow(/"house-7b".*PLEXUS_LLM_PRICES.*npm update/);
  vi.stubEnv("PLEXUS_LLM_PRICES", file("a.json", '{ "house-7b": { "input": 2, "output": 10 } }'));
  expect((await ask()).costUsd).toBe(0.003);
});

test("a deployment's price comes first, then the option, with the provider before without, then the file", () => {
  const listed = file("b.json", JSON.stringify({ "azure/m": at(4), n: at(5) }));
  const priced = ownPrices({ m: at(3), "openai/m": at(2) }, listed);
  const specs = [
    { provider: "openai", model: "m", price: at(1) },
    { provider: "openai", model: "m" },
    { provider: "azure", model: "m" },
    { provider: "azure", model: "n" },
    { provider: "azure", model: "constructor" },
  ] as const;
  expect(specs.map((spec) => priced(spec).price?.input)).toEqual([1, 2, 3, 5, undefined]);
});

test.each([
  ["a file that is not there", join(folder, "none.json"), /none\.json\) cannot be read/],
  ["a file that is no JSON", file("c.json", "m: 1"), /c\.json\) is no JSON/],
  ["an address", "https://prices.invalid/all.json", /must be a file/],
  ["a list", [], /must list prices by model/],
  ["half a price", { m: { input: 1 } }, /"m": price needs input and output/],
  ["a text", { m: { input: "1", output: 2 } }, /price\.input/],
  ["a misspelled part", { m: { input: 1, output: 2, cache: 1 } }, /no cache\..*cached/],
])("%s is refused as prices", (_name, given, message) => {
  expect(() => ownPrices(given as Prices, "")).toThrow(message);
});
