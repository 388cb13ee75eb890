import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { agent, entity, topic } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent } from "../support/mesh.ts";
import { deployment } from "../support/models.ts";
import { scaled } from "../support/time.ts";

const Notes = topic("notes", { schema: z.string(), durable: true });
const Pad = entity("pad", {
  partitions: 1,
  state: z.number(),
  initial: 0,
  events: { noted: z.string() },
  fold: { noted: (state) => state + 1 },
  commands: { note: { input: z.number(), output: z.number() } },
});
const FULL = { code: "LIMIT_EXCEEDED", message: expect.stringContaining("max_bytes") };

async function site(max_file = 1e9) {
  const stack = new AsyncDisposableStack();
  const user = { user: "a", password: "a" };
  const accounts = { A: { users: [user], jetstream: { max_mem: 1e9, max_file } } };
  const { url: servers } = stack.use(await startBroker({ config: { accounts } }));
  const logged: string[] = [];
  const note = (_: object, text: string) => void logged.push(text);
  const log = { ...silent, warn: note, error: note, child: () => log };
  const mesh = stack.use(await connect({ servers, http: false, log, ...user }));
  const nats = stack.adopt(await connectNats({ servers, user: "a", pass: "a" }), (one) =>
    one.close(),
  );
  const { streams } = await jetstreamManager(nats);
  const fits = (size: number) =>
    mesh.publish(Notes, "x".repeat(size)).then(
      () => true,
      () => false,
    );
  return {
    mesh,
    logged,
    /** As an operator does by hand. */
    async leaveInJournal(bytes: number) {
      const { state } = await streams.info("plexus-journal");
      await streams.update("plexus-journal", { max_bytes: state.bytes + bytes });
    },
    emptyAccount: async () => streams.purge(await streams.find("plexus.evt.notes")),
    async fillAccount() {
      for (let size = 2 ** 15; size >= 1;) if (!(await fits(size))) size /= 2;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

test("a new owner that finds the journal full tells its callers, and begins once there is room", async () => {
  await using t = await site();
  const first = await t.mesh.host(Pad, { note: (n) => n });
  const pad = t.mesh.get(Pad, "a");
  await pad.note(1);
  await first.drain();
  await t.leaveInJournal(0);
  await t.mesh.host(Pad, { note: (n) => n });
  await expect(pad.note(2)).rejects.toMatchObject(FULL);
  await t.leaveInJournal(1e6);
  await expect.poll(() => pad.note(3)).toBe(3);
});

test("hosts whose leases a full account refuses say so to their log and to callers, and recover", async () => {
  await using t = await site(2 ** 21);
  const first = await t.mesh.host(Pad, { note: (n) => n });
  const pad = t.mesh.get(Pad, "a");
  await pad.note(1);
  await first.drain();
  await t.fillAccount();
  await t.mesh.host(Pad, { note: (n) => n });
  await expect(pad.note(2, { timeout: "10s" })).rejects.toMatchObject({
    code: "LIMIT_EXCEEDED",
    message: expect.stringMatching(/no host can take its partition.*max_file/),
  });
  expect(t.logged.filter((text) => text.includes("a lease cannot be written"))).toHaveLength(1);
  await t.emptyAccount();
  await expect.poll(() => pad.note(3)).toBe(3);
});

test.each([0, 2_000])(
  "a durable command that finds %i bytes of room waits for more, says so, and runs once",
  async (room) => {
    await using t = await site();
    const sizes: number[] = [];
    await t.mesh.host(Pad, {
      note(size, context) {
        context.emit("noted", "x".repeat(size));
        sizes.push(size);
        return context.state;
      },
    });
    const pad = t.mesh.get(Pad, "a");
    await pad.note(1);
    await t.leaveInJournal(room);
    const sent = await pad.note.send(9_000);
    await expect(sent.result()).rejects.toMatchObject(FULL);
    await t.leaveInJournal(1e6);
    await expect.poll(() => sent.result()).toBe(2);
    expect(sizes).toEqual([1, 9_000]);
  },
);

test("a full account is named by a lease that is lost, and a budget names the charges that it lacks", async () => {
  await using t = await site(100_000);
  await using server = await startModelServer();
  server.always({ kind: "reply", text: "Hi", usage: { inputTokens: 1, outputTokens: 99 } });
  const groups = { default: { deployments: [deployment(server)] } };
  const llm = await openModels({ fleet: t.mesh, groups, budgets: { mesh: { tokens: 1e7 } } });
  await llm.generate("a", "Hello", { confirm: true });
  const { signal } = await t.mesh.lease("door", { ttl: scaled(4_000) });
  await t.fillAccount();
  await llm.generate("a", "Hello");
  await llm[Symbol.asyncDispose]();
  expect(t.logged.join()).toContain("budget mesh may lack charges of 100 tokens");
  await expect.poll(() => String(signal.reason)).toContain("max_file");
  await expect.poll(() => t.logged.join()).toContain("is not released");
});

test("a schedule that a full account leaves without a leader names the limit", async () => {
  await using full = await site(600_000);
  const { mesh } = full;
  const Clock = agent("clock", {
    capabilities: { tick: { input: z.number(), output: z.number(), durable: true } },
  });
  await mesh.host(Clock, { tick: (n) => n });
  await mesh.schedules.set("daily", { every: "1d", agent: Clock, capability: "tick", input: 1 });
  const standing = () => mesh.schedules.get("daily");
  await expect.poll(standing).toMatchObject({ state: "active" });
  await full.fillAccount();
  await expect
    .poll(standing, { timeout: 30_000, interval: 200 })
    .toMatchObject({ state: "unattended", problem: expect.stringContaining("max_file") });
  await full.emptyAccount();
  await expect
    .poll(standing, { timeout: 30_000, interval: 200 })
    .toMatchObject({ state: "active" });
});
