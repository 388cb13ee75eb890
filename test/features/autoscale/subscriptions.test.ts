import { agent, role, topic } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { startSecured } from "../../../packages/cli/src/demo/secured.ts";
import { LeaderLoop } from "../../../packages/ops/src/scaling/leader-loop.ts";
import {
  planOf,
  policySchema,
  type ScalePolicy,
} from "../../../packages/ops/src/scaling/policy.ts";
import { gate, inTurn, silent, upTo } from "../../support/mesh.ts";

const schema = z.object({ account: z.string() });
const Fills = topic("fills.{account}", { schema, durable: { partitions: 4 } });
const Clerk = agent("clerk", { capabilities: { file: { on: { topic: Fills, from: "new" } } } });
const roles = [
  role("scaler", {
    operates: ["inspect", "observe"],
    reads: [Clerk],
    writes: [{ bucket: "autoscaler" }],
  }),
  role("books", { subscribes: [Fills] }),
];
const stack = new AsyncDisposableStack();
const complaints: unknown[] = [];
const complain = (...said: unknown[]) => void complaints.push(said);
let admin: Mesh, scaler: Mesh, books: Mesh;

beforeAll(async () => {
  const secured = stack.use(await startSecured(roles));
  const log = { ...silent, warn: complain, error: complain };
  const join = async (name: string) => {
    const creds = await secured.issue(name, name);
    await secured.push();
    return stack.use(await connect({ servers: secured.url, creds, http: false, log }));
  };
  [admin, scaler, books] = [secured.admin, await join("scaler"), await join("books")];
});
afterAll(() => stack.disposeAsync());

/** The decision of a new autoscaler that finds no replica. */
const deciding = (policy: Partial<ScalePolicy>) => async () => {
  const scale = policySchema.parse({ min: 0, max: 9, target: { backlog: 1 }, ...policy });
  const driver = { read: async () => ({ count: 0 }), set: async () => 0 };
  const loop = new LeaderLoop(scaler, driver, true, new AbortController().signal);
  return (await loop.round(planOf({ agents: { entry: { scale } } })))[0];
};

test("a named subscription scales by its partitions with open events, and its role may operate it", async () => {
  const decide = deciding({ subscriptions: ["ledger"] });
  expect(await decide()).toMatchObject({ to: 1 }); // that replica creates the subscription
  await (await books.subscribe(Fills, () => undefined, { name: "ledger" })).unsubscribe();
  expect(await decide()).toMatchObject({ to: 0, problem: undefined });
  await inTurn(upTo(30), () => admin.publish(Fills, { account: "acme" }));
  expect(await decide()).toMatchObject({ need: 1, to: 1 });
  await inTurn(upTo(30), (n) => admin.publish(Fills, { account: `a${n}` }));
  expect(await decide()).toMatchObject({ need: 4 });
  await books.topics.pause(Fills, "ledger");
  await books.topics.rewind(Fills, "ledger", "all");
  expect(await decide()).toMatchObject({ to: 0, problem: undefined });
  expect(complaints).toEqual([]);

  await expect(scaler.topics.resume(Fills, "ledger")).rejects.toThrow(
    "subscribes: [fills.{account}]",
  );
  await books.topics.remove(Fills, "ledger");
  await books.audit.flush();
  const actions = (await Array.fromAsync(admin.audit.read())).map(({ action }) => action);
  expect(actions.filter((one) => one.startsWith("subscription."))).toEqual([
    "subscription.pause",
    "subscription.rewind",
    "subscription.remove",
  ]);
});

test("an event wakes a listener from zero, and each busy key then counts once, until it waits for a person", async () => {
  const decide = deciding({ agents: ["clerk"] });
  await (await admin.host(Clerk, { file: () => undefined })).drain();
  await expect.poll(decide).toMatchObject({ to: 0, problem: undefined });
  await inTurn(upTo(30), (n) => admin.publish(Fills, { account: `a${n % 3}` }));
  expect(await decide()).toMatchObject({ to: 1 });
  const busy = gate();
  stack.defer(() => busy.open());
  await admin.host(
    Clerk,
    {
      file: (_, { signal }) => busy.opened.then(() => admin.questions.ask("File it?", { signal })),
    },
    { drainTimeout: 1 },
  );
  await expect.poll(decide).toMatchObject({ need: 3, loads: [{ ready: 1, running: 3 }] });
  busy.open();
  await expect.poll(decide).toMatchObject({ need: 0, to: 1 });
});

test("a policy for subscriptions needs a backlog as its target", async () => {
  await expect(deciding({ subscriptions: ["ledger"], target: {} })()).rejects.toThrow(
    "needs target.backlog",
  );
});
