import { expect, test } from "vitest";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { localFleet } from "../base/local-fleet.ts";
import { budgetBucket, readBudget, setBudget } from "./budget-admin.ts";
import { newBudget } from "./budget.ts";
import { readUsage, usageBucket } from "./usage-ledger.ts";

const models = useModels();

test("models that are opened several times on one fleet keep one budget, and add up their usage", async () => {
  const server = await models.server();
  server.always({ kind: "reply", text: "Hi", usage: { inputTokens: 1, outputTokens: 99 } });
  const fleet = localFleet();
  const groups = { default: { deployments: [deployment(server, { timeout: "20s" })] } };
  const open = () => models.open({ fleet, groups, budgets: { agent: { tokens: 1_000 } } });
  const all = [await open(), await open(), await open()];
  for (let n = 0; n < 30; n++)
    await all[n % 3]!.generate("desk", { prompt: "Hello", maxTokens: 99 }).catch(() => undefined);
  for (const one of all) await one[Symbol.asyncDispose]();
  expect(server.count).toBeGreaterThan(5);
  expect(server.count).toBeLessThanOrEqual(10);
  expect(await readUsage(usageBucket(fleet))).toMatchObject([{ calls: server.count }]);
});

test.each([{ agents: { usd: 1 } }, { mesh: { dollars: 1 } }])(
  "the budgets %j get a warning",
  async (budgets) => {
    const warnings: string[] = [];
    const log = {
      info: () => undefined,
      warn: (_: object, text: string) => void warnings.push(text),
    };
    const groups = { default: { deployments: [deployment(await models.server())] } };
    await models.open({ groups, log, budgets: budgets as never });
    expect(warnings).toEqual([expect.stringContaining("limits nothing")]);
  },
);

/** A fleet whose calls use 100 tokens each, and whose releases state different limits. */
async function releases() {
  const server = await models.server();
  server.always({ kind: "reply", text: "Hi", usage: { inputTokens: 1, outputTokens: 99 } });
  const warnings: string[] = [];
  const log = {
    info: () => undefined,
    warn: (_: object, text: string) => void warnings.push(text),
  };
  const [fleet, groups] = [localFleet(), { default: { deployments: [deployment(server)] } }];
  const open = (tokens: number) =>
    models.open({ fleet, groups, log, budgets: { agent: { tokens }, alertAt: [] } });
  return { open, warnings, bucket: budgetBucket(fleet) };
}
const ASK = { prompt: "Hi", maxTokens: 99 };
const REFUSED = { code: "BUDGET_EXCEEDED" };

test("a total budget follows the code down and up, also beside a process of the old code", async () => {
  const { open, warnings, bucket } = await releases();
  const [old, lowered] = [await open(9_000), await open(300)];
  for (let n = 0; n < 3; n++) await old.generate("desk", ASK);
  await expect(lowered.generate("desk", ASK)).rejects.toMatchObject(REFUSED);
  expect((await readBudget(bucket, "agent:desk"))!.limit.tokens).toBe(300);
  for (let n = 0; n < 3; n++) await old.generate("desk", ASK);
  await expect(lowered.generate("desk", ASK)).rejects.toMatchObject(REFUSED);
  await (await open(2_000)).generate("desk", ASK);
  expect(warnings).toEqual([]);
});

test("a call's own budget holds as soon as a later call lowers it", async () => {
  const llm = await (await releases()).open(1e9);
  const ask = (tokens: number) => llm.generate("desk", ASK, { budget: { name: "job", tokens } });
  await ask(1e6);
  await expect(ask(150)).rejects.toMatchObject(REFUSED);
});

test("an operator's limit on the total outlasts a change of the code, with one warning", async () => {
  const { open, warnings, bucket } = await releases();
  await (await open(5_000)).generate("desk", ASK);
  await setBudget(bucket, "agent:desk", { tokens: 5_000 });
  await setBudget(bucket, "agent:depot", { tokens: 5_000 });
  const lowered = await open(10);
  for (const agent of ["desk", "depot"]) await lowered.generate(agent, ASK);
  expect(warnings).toEqual([
    expect.stringContaining("agent:desk keeps its stored limit of 5000 tokens, although the code"),
  ]);
});

test("an operator's limit in dollars refuses a model without a price", async () => {
  const { price: _, ...model } = deployment(await models.server(), { model: "our-own" });
  const fleet = localFleet();
  await setBudget(budgetBucket(fleet), "mesh", { usd: 3 });
  const llm = await models.open({ fleet, model, budgets: { mesh: { tokens: 1e6 } } });
  await expect(llm.generate("desk", ASK)).rejects.toThrow("give it a price");
});

test("a total that an earlier release has stored follows the code down, but never up", async () => {
  const { open, bucket } = await releases();
  const limits = {
    desk: { nanoUsd: Infinity, tokens: 5_000 },
    depot: { nanoUsd: Infinity, tokens: 10 },
    dock: { nanoUsd: 0, tokens: Infinity },
  };
  for (const [agent, limit] of Object.entries(limits))
    await bucket.put(`agent:${agent}`, newBudget(limit));
  const llm = await open(150);
  await llm.generate("desk", ASK);
  for (const agent of ["desk", "depot", "dock", "dock"])
    await expect(llm.generate(agent, ASK)).rejects.toMatchObject(REFUSED);
  expect((await readBudget(bucket, "agent:dock"))!.limit).toEqual({ nanoUsd: 0, tokens: 150 });
  await (await open(2_000)).generate("desk", ASK);
});
