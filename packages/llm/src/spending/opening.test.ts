import { expect, test } from "vitest";
import { deployment, useModels } from "../../../../test/support/models.ts";
import { localFleet } from "../base/local-fleet.ts";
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

test("a total budget whose limit has changed in the code gets one warning", async () => {
  const warnings: string[] = [];
  const log = {
    info: () => undefined,
    warn: (_: object, text: string) => void warnings.push(text),
  };
  const groups = { default: { deployments: [deployment(await models.server())] } };
  const fleet = localFleet();
  for (const usd of [40, 40, 3]) {
    const budgets = { agent: { usd }, mesh: { usd, per: "day" } } as const;
    await using llm = await models.open({ fleet, groups, log, budgets });
    for (const agent of ["desk", "depot"])
      await llm.generate(agent, { prompt: "Hi", maxTokens: 9 });
  }
  expect(warnings).toEqual([
    expect.stringContaining("agent:desk keeps its stored limit of $40, although the code names $3"),
  ]);
});
