import { startModelServer, type ModelServer } from "@plexus/testing";
import { afterEach, beforeEach, expect, test } from "vitest";
import { z } from "zod";
import { metric, useMeshes } from "../../../../test/support/mesh.ts";
import {
  budgetBucket,
  environmentGroups,
  listBudgets,
  localFleet,
  openModels,
  readLastHour,
  readModelCalls,
  readSavings,
  readUsage,
  tool,
  usageBucket,
  type AnswerCheck,
  type Fleet,
} from "../index.ts";

const t = useMeshes();
const usage = { inputTokens: 1_000, outputTokens: 1_000 };
let stub: ModelServer;
beforeEach(async () => {
  stub = await startModelServer();
  stub.always(({ model }) => ({ kind: "reply", json: { by: model }, usage }));
});
afterEach(() => stub[Symbol.asyncDispose]());

const hard: AnswerCheck = ({ text }) => text.includes("large") || "too weak";
const asked = () => stub.calls.map(({ model }) => model).join(" ");
const open = (fleet: Fleet = localFleet(), price = "1,1") =>
  openModels({
    fleet,
    calls: true,
    groups: environmentGroups({
      PLEXUS_LLM_BASE_URL: stub.url,
      PLEXUS_LLM_MODEL: "small",
      PLEXUS_LLM_PRICE: price,
      PLEXUS_LLM_STRONG_MODEL: "large",
      PLEXUS_LLM_STRONG_PRICE: "10, 10",
    }),
  });

test("the strong model is asked only on proof, and the savings count what was wasted", async () => {
  const mesh = await t.join();
  {
    await using llm = await open(mesh);
    expect(llm.quote("a", usage).usd).toBe(0.022);
    expect((await llm.generate("a", "easy")).cheapFirst).toEqual({
      escalated: false,
      savedUsd: 0.018,
    });
    expect(await llm.generate("a", "hard", { check: hard, idempotencyKey: "k" })).toMatchObject({
      model: "large",
      costUsd: 0.022,
      cheapFirst: {
        escalated: true,
        savedUsd: -0.002,
        reason: expect.stringContaining("too weak"),
      },
    });
    expect(stub.calls[2]!.headers["idempotency-key"]).toBe("k.strong");
    await expect(llm.generate("a", "hopeless", { check: () => false })).rejects.toMatchObject({
      code: "INVALID_OUTPUT",
    });
  }
  expect(await readSavings(usageBucket(mesh))).toEqual([
    {
      group: "default",
      calls: 3,
      escalated: 2,
      unpricedCalls: 0,
      nanoUsd: 46e6,
      strongNanoUsd: 60e6,
    },
  ]);
  expect(
    await metric(mesh, "plexus_llm_cheap_first_usd_total", { kind: "strong_only" }),
  ).toBeCloseTo(0.06, 6);
});

test("a schema is a proof, and so is a check that throws, but no outage", async () => {
  await using llm = await open();
  await llm.object("a", { prompt: "?", schema: z.object({ by: z.literal("large") }) });
  await llm.object(
    "a",
    { prompt: "?", schema: z.object({ by: z.string() }) },
    { check: ({ object }) => Boolean(z.literal("large").parse(object.by)) },
  );
  stub.next({ kind: "status", status: 401 });
  await expect(llm.generate("a", "?")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(asked()).toBe("small small large small large small");
});

test("neither a stream, the cache nor a tool loop gives an answer that fails its check", async () => {
  await using llm = await open();
  expect(await Array.fromAsync(llm.stream("a", "?", { check: hard }))).toEqual(['{"by":"large"}']);
  await llm.generate("a", "?", { cache: true });
  expect((await llm.generate("a", "?", { cache: true, check: hard })).model).toBe("large");
  let runs = 0;
  const tools = [tool("act", { description: "Acts", input: z.object({}), run: () => ++runs })];
  stub.next({ kind: "reply", toolCalls: [{ name: "act", input: {} }] });
  const { text } = await llm.run("a", { prompt: "?", tools }, { check: hard });
  expect([text, runs]).toEqual(['{"by":"large"}', 1]);
});

test("a check that hangs ends with its call", async () => {
  await using llm = await open();
  await expect(
    llm.generate("a", "?", { timeout: 100, check: () => new Promise(() => undefined) }),
  ).rejects.toMatchObject({ code: "TIMEOUT" });
});

test("an unknown price is marked in quotes, answers, usage, savings, the log and metrics", async () => {
  const mesh = await t.join();
  const unknown = { costUsd: 0, unpriced: true };
  {
    await using llm = await open(mesh, "");
    expect(llm.quote("a", usage)).toEqual({
      models: [{ model: "small" }, { model: "large", usd: 0.02 }],
    });
    expect((await llm.generate("a", "?")).cheapFirst).toEqual({ escalated: false });
    expect(await llm.run("a", { prompt: "?", tools: [] })).toMatchObject(unknown);
  }
  expect(await readUsage(usageBucket(mesh))).toMatchObject([{ unpriced: true }]);
  expect([...(await readLastHour(usageBucket(mesh))).values()]).toContainEqual([0, true]);
  expect(await readSavings(usageBucket(mesh))).toMatchObject([
    { unpricedCalls: 2, strongNanoUsd: 0 },
  ]);
  expect(await readModelCalls(mesh, {})).toMatchObject([unknown, unknown]);
  expect(await metric(mesh, "plexus_llm_unpriced_total")).toBe(2);
});

test("reading usage and budgets creates no stream", async () => {
  const mesh = await t.join();
  const [used, budgets] = [usageBucket(mesh), budgetBucket(mesh)];
  await Promise.all([readUsage(used), readSavings(used), listBudgets(budgets)]);
  expect([await used.exists!(), await budgets.exists!()]).toEqual([false, false]);
});
