import { MeshError, agent, journal, role, topic } from "@plexus/core";
import { checkRole, type Mesh } from "@plexus/mesh";
import { remoteGraph } from "@plexus/workflow";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { silent } from "../../support/mesh.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";

const work = { input: z.number(), output: z.number(), durable: true } as const;
const Desk = agent("desk", { capabilities: { work } });
const Ledger = journal("ledger", { events: { noted: z.number() } });
const Done = topic("done.{site}", { schema: z.object({ site: z.string() }) });
const Idle = role("idle", {});
const ROLES = [
  Idle,
  role("late", {}),
  role("reader", { reads: [Desk, Ledger], leases: ["other"] }),
  role("inspector", { operates: ["inspect"] }),
];

let site: SecuredMesh;
let idle: Mesh, reader: Mesh, dead: string;
beforeAll(async () => {
  site = await startSecured(ROLES, { log: silent });
  [idle, reader] = [await site.join("idle", "idle"), await site.join("reader", "reader")];
  await site.admin.host(Desk, {
    work(n, context) {
      if (n < 0) throw new MeshError("AGENT_FAILED", "Negative.", { retryable: false });
      context.progress(0.5);
      return n;
    },
  });
  const task = await site.admin.submit(Desk, "work", -1);
  await task.result().catch(() => undefined);
  dead = task.id;
});
afterAll(() => site[Symbol.asyncDispose]());

const sum = { name: "sum", initial: 0, on: {} };
test.each<[string, () => Promise<unknown>]>([
  ["reads: [desk]", () => idle.tasks.list({ agent: "desk" })],
  ["deadLetters: [desk]", () => idle.tasks.deadLetters.list({ agent: "desk" })],
  ["deadLetters: [<the agent>]", () => idle.tasks.deadLetters.retry(dead)],
  ["deadLetters: [desk]", () => reader.tasks.deadLetters.discard(dead)],
  ['operates: ["inspect"]', () => idle.locks()],
  ["compacts: [ledger]", () => reader.journal(Ledger).compact({ before: { sequence: 1 } })],
  ["reads: [ledger]", () => idle.project(Ledger, sum)],
  [
    'follows: [{ source: ledger, name: "sum" }]',
    () => idle.project(Ledger, { ...sum, store: "bucket" }),
  ],
  ["runs: [refund]", () => remoteGraph(idle, "refund").watch("t").result],
  ["publishes: [done.{site}]", () => idle.publish(Done, { site: "b" })],
  ["subscribes: [done.{site}]", () => idle.subscribe(Done, () => undefined)],
  [
    'operates: ["tokens"]',
    async () =>
      (await site.join("inspector", "inspector")).tokens.issue({
        subject: "ada",
        scopes: ["call:desk.*"],
      }),
  ],
])("operation %# names %s", async (line, operation) => {
  await expect(operation()).rejects.toMatchObject({
    message: expect.stringContaining(line),
    details: { add: [line] },
  });
});

test("only an admin forgets, and a halt names the principal", async () => {
  await expect(reader.forget("ada")).rejects.toThrow("only an admin");
  expect(await site.admin.halt("other")).toMatchObject({ by: "admin" });
});

test("a list says if it is partial", async () => {
  const onPartial = vi.fn<(agents: readonly string[]) => void>();
  for (const { tasks } of [site.admin, reader]) {
    await tasks.list({ onPartial });
    await tasks.deadLetters.list({ onPartial });
  }
  expect(onPartial.mock.calls).toEqual([[["desk"]], [["desk"]]]);
  expect(await reader.agents.balance()).not.toHaveProperty("hidden");
});

test.each([
  ["load desk", "idle", "reads: [desk]"],
  ["dlq discard --all --yes", "reader", "deadLetters: [desk]"],
  ["workspace ls w", "idle", 'reads: ["workspaces"]'],
])("plexus %s as %s exits with 4", async (command, name, line) => {
  const login = ["--server", site.url, "--creds", site.authority.fileOf(name)];
  expect(await plexus([...command.split(" "), ...login])).toMatchObject({
    code: 4,
    stderr: expect.stringContaining(line),
  });
});

test("checking a role leaves one entry in the trail", async () => {
  const checker = await site.join("checker", "idle");
  await checkRole(checker, Idle, { others: ROLES });
  await checker.audit.flush();
  expect(await Array.fromAsync(site.admin.audit.read({ actor: "checker" }))).toMatchObject([
    { action: "auth.check" },
  ]);
});

test("a running process uses rights that it was refused before", async () => {
  const late = await site.join("late", "late");
  const [refused, elected] = [Promise.withResolvers<MeshError>(), Promise.withResolvers<unknown>()];
  const election = late.elect("boss", { onRefused: refused.resolve, onElected: elected.resolve });
  expect((await refused.promise).message).toContain('leases: ["boss"]');
  await expect(late.submit(Desk, "work", 1)).rejects.toThrow("submits: [desk]");
  await site.authority.setRoles([role("late", { submits: [Desk], leases: ["boss"] })]);
  await site.push();
  await elected.promise;
  await election.resign();
  await site.admin.halt(Desk);
  const task = await late.submit(Desk, "work", 2);
  const events = Array.fromAsync(task.events());
  await site.admin.resume(Desk);
  // Progress is not stored: it comes only by the subscription.
  expect(await events).toContainEqual(expect.objectContaining({ fraction: 0.5 }));
});
