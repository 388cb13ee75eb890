import { MeshError, entity, role } from "@plexus/core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";

const Till = entity("till", {
  state: z.number(),
  initial: 0,
  events: { rung: z.number() },
  fold: { rung: (sum, amount) => sum + amount },
  commands: { ring: { input: z.number(), output: z.void() } },
  protection: "confidential",
});
const ROLES = [
  role("host", { hosts: [Till] }),
  role("sender", { commands: [Till] }),
  role("operator", { deadLetters: [Till] }),
];
const OWNER = { kind: "command", owner: "till" } as const;
const error = new MeshError("BUDGET_EXCEEDED", "The budget is spent.");
const failure = (key: string, ref: string) => ({
  key,
  name: "ring",
  about: `ring of ${key}`,
  ref,
  error,
  attempts: 2,
});

let site: SecuredMesh;
beforeAll(async () => {
  site = await startSecured(ROLES, { log: silent });
});
afterAll(() => site[Symbol.asyncDispose]());

test("the empty queue for an entity's retries is not listed", async () => {
  expect(await site.admin.queues.list()).toEqual([]);
});

test("failed work is listed once, and a host that starts later takes its retry, as often as the work fails", async () => {
  const { tasks } = await site.join("operator", "operator");
  const host = await site.join("host", "host");
  const retries: [length: number, id: string][] = [];
  const retry = async (ref: string, _: AbortSignal, id: string) => retries.push([ref.length, id]);
  const gone = host.tasks.failedWork({ ...OWNER, retry });
  const large = failure("t1", "x".repeat(1_200_000));
  const [id] = [(await gone.store(large))!, await gone.store(large)];
  gone.close();
  expect(await tasks.deadLetters.list()).toMatchObject([
    {
      id,
      agent: "till",
      capability: "command",
      about: "ring of t1",
      reason: error.code,
      attempts: 2,
    },
  ]);
  await expect(tasks.deadLetters.retry(id, { input: 1 })).rejects.toThrow("another input");
  const first = await tasks.deadLetters.retry(id);
  const letters = host.tasks.failedWork({ ...OWNER, retry });
  await first.result();
  expect(await tasks.deadLetters.list()).toEqual([]);

  await letters.store(failure("t1", "again"));
  expect(await tasks.report(id)).toMatchObject({ state: "failed", dead: true });
  const found = await tasks.eligible("retry", { text: "of t1" });
  expect(await tasks.bulk("retry", found)).toEqual({ done: [id], failed: [] });
  await expect.poll(() => retries.map(([length]) => length)).toEqual([1_200_000, 5]);
  expect(retries[0]![1]).not.toBe(retries[1]![1]);
  await tasks.get(id).result();
  letters.close();
});

test("work that cannot be started again stays a dead letter, until its owner drops it", async () => {
  const { deadLetters } = site.admin.tasks;
  const refusal = new MeshError("INVALID_INPUT", "No such command.");
  const retry = () => Promise.reject(refusal);
  const letters = (await site.join("host-2", "host")).tasks.failedWork<string>({ ...OWNER, retry });
  const id = (await letters.store(failure("t2", "ref")))!;
  await expect((await deadLetters.retry(id)).result()).rejects.toThrow("No such command.");
  expect(await deadLetters.get(id)).toMatchObject({
    about: "ring of t2",
    reason: "INVALID_INPUT",
    input: "ref",
  });
  await letters.drop("t2", "ring");
  expect(await deadLetters.list()).toEqual([]);
  letters.close();
});

test("a role that only sends commands neither stores nor reads their dead letters", async () => {
  const { tasks } = await site.join("sender", "sender");
  const letters = tasks.failedWork<string>({ ...OWNER, retry: async () => undefined });
  expect(await letters.store(failure("t3", "ref"))).toBeUndefined();
  await expect(tasks.deadLetters.list({ agent: "till" })).rejects.toMatchObject({
    code: "UNAUTHORIZED",
  });
  letters.close();
});
