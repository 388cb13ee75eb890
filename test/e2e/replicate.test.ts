import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MeshError, decodePayload, encodePayload, role, stateMachine } from "@plexus/core";
import {
  replicaKey,
  replicate,
  type MachineClientOptions,
  type ReplicateOptions,
} from "@plexus/mesh";
import { spawnNode, startBroker } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { Disk } from "../../packages/mesh/src/replication/disk.ts";
import { silent, upTo, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";

const meshes = useMeshes();

const Notes = stateMachine("notes", {
  initial: {},
  command: z.tuple([z.string(), z.string()]),
  apply(notes: Record<string, string>, [key, more], { client }) {
    if (key === "locked") throw new MeshError("UNAUTHORIZED", `Not for ${client}.`);
    const text = (Object.hasOwn(notes, key) ? notes[key]! : "") + more;
    return { state: { ...notes, [key]: text }, result: text };
  },
});

const keys = Object.fromEntries(["a", "b", "c", "d", "ann"].map((name) => [name, replicaKey()]));
const named = (...names: string[]) =>
  Object.fromEntries(names.map((name) => [name, keys[name]!.publicKey]));
const four = named("a", "b", "c", "d");

function site(
  options: Partial<ReplicateOptions> = {},
  via: MachineClientOptions["via"] = meshes.broker.url,
) {
  const folder = mkdtempSync(join(tmpdir(), "plexus-replicate-"));
  const stack = new AsyncDisposableStack();
  stack.defer(() => rmSync(folder, { recursive: true }));
  onTestFinished(() => stack.disposeAsync());
  const all = {
    replicas: four,
    clients: named("ann"),
    viewTimeout: 200,
    checkpointEvery: 4,
    ...options,
  };
  const as = (name: string) => ({
    key: keys[name]!.secret,
    via,
    log: silent,
    directory: join(folder, name),
  });
  const host = async (name: string, own = {}, machine = Notes) =>
    stack.use(await replicate(machine, all).host({ ...as(name), ...own }));
  return {
    folder,
    host,
    hosts: (names = Object.keys(all.replicas)) => Promise.all(names.map((name) => host(name))),
    client: async (own = {}) =>
      stack.use(await replicate(Notes, all).client({ ...as("ann"), ...own })),
  };
}

test("commands run once and in order, in few batches, and outlast a restart of all replicas", async () => {
  const group = site();
  const replicas = await group.hosts();
  const client = await group.client();
  const results = await Promise.all(upTo(600).map(() => client.execute(["k", "x"])));
  expect(results.map(({ length }) => length - 1)).toEqual(upTo(600));
  expect(replicas[0]!.status().executed).toBeLessThan(20);
  for (const n of upTo(5)) await client.execute(["n", String(n)]);
  await Promise.all(replicas.map((one) => one.close()));
  await group.hosts();
  expect(await client.execute(["n", "!"])).toBe("01234!");
});

test.each([
  { mode: "byzantine", replicas: four },
  { mode: "crash", replicas: named("a", "b", "c") },
] as const)(
  "in mode $mode a group replaces its primary, and waits when one more is gone",
  async (options) => {
    const group = site(options);
    const [a, b, c] = await group.hosts();
    const client = await group.client();
    await client.execute(["k", "1"]);
    await a!.close();
    expect(await client.execute(["k", "2"])).toBe("12");
    expect(c!.status().view).toBeGreaterThan(0);
    await b!.close();
    await expect(client.execute(["other", "3"], { timeout: 300 })).rejects.toMatchObject({
      code: "TIMEOUT",
    });
    await group.host("a");
    expect(await client.execute(["k", "4"])).toBe("124");
  },
);

test("a replica without data fetches a state of many messages, and then is needed", async () => {
  await using broker = await startBroker({ maxPayload: 32 * 1024 });
  const group = site({}, broker.url);
  const [, , c] = await group.hosts(["a", "b", "c"]);
  const client = await group.client();
  for (const n of upTo(9)) await client.execute([`k${n}`, randomBytes(70_000).toString("hex")]);
  const late = await group.host("d");
  await expect.poll(() => Object.keys(late.state).length).toBe(9);
  await c!.close();
  expect(await client.execute(["k0", ""])).toBe(late.state["k0"]);
});

test("of two brokers, one may die", async () => {
  await using other = await startBroker();
  const group = site({}, [other.url, await meshes.join()]);
  await group.hosts();
  const client = await group.client();
  await client.execute(["k", "1"]);
  await other.kill();
  expect(await client.execute(["k", "2"])).toBe("12");
  expect(await (await group.client()).execute(["k", "3"])).toBe("123");
});

test("what a broker changes, repeats or invents does not count", async () => {
  const group = site();
  const replicas = await group.hosts();
  const client = await group.client();
  const nats = await meshes.nats();
  nats.subscribe("plexus.pbft.>", {
    callback(_, { subject, data, reply }) {
      if (reply) return;
      const message = decodePayload(data) as object;
      const forged = Buffer.from(
        encodePayload({ ...message, session: "other", from: "b", view: 9 }),
      );
      for (const bytes of [forged, data, data.subarray(3)])
        nats.publish(subject, bytes, { reply: "forged" });
    },
  });
  await nats.flush();
  for (const n of upTo(6)) await client.execute(["k", String(n)]);
  await expect
    .poll(() => replicas.map(({ state }) => state["k"]))
    .toEqual(upTo(4).map(() => "012345"));
  expect(replicas[0]!.status().rejected).toBeGreaterThan(0);
});

test("a replica with another machine is outvoted, and logs that it differs", async () => {
  const group = site();
  const errors: string[] = [];
  const log = {
    ...silent,
    child: () => ({ ...silent, error: (_: object, text: string) => errors.push(text) }),
  };
  await group.host("a", { log }, { ...Notes, apply: () => ({ state: {}, result: "lie" }) });
  await group.hosts(["b", "c", "d"]);
  const client = await group.client();
  for (const n of upTo(12)) expect(await client.execute([`k${n}`, "true"])).toBe("true");
  await expect.poll(() => errors.join()).toContain("the state differs");
});

test("a replica that cannot store its vote stops without sending it", async () => {
  const group = site();
  const primary = await group.host("a");
  const write = vi.spyOn(Disk.prototype, "write").mockImplementation((facts) => {
    if (facts.length > 0) throw new Error("disk is full");
  });
  onTestFinished(() => write.mockRestore());
  const nats = await meshes.nats();
  const seen = new Set<string>();
  nats.subscribe("plexus.pbft.>", {
    callback: (_, { data }) => void seen.add((decodePayload(data) as { type: string }).type),
  });
  await nats.flush();
  const giveUp = new AbortController();
  const call = (await group.client()).execute(["k", "1"], { signal: giveUp.signal });
  expect((await primary.closed)?.message).toContain("disk is full");
  giveUp.abort();
  await expect(call).rejects.toMatchObject({ code: "CANCELED" });
  await nats.flush();
  expect([...seen].filter((type) => type !== "status")).toEqual(["request"]);
});

test("a refused command changes nothing, and does not harm its batch or the next checkpoint", async () => {
  const group = site({ checkpointEvery: 1 });
  const [a] = await group.hosts();
  const client = await group.client();
  const commands = [
    ["locked", ""],
    ["__proto__", "x"],
    [1],
    ["k", "x".repeat(300_000)],
    ["k", "fine"],
  ];
  expect(
    await Promise.all(
      commands.map((one) => client.execute(one as never).catch((error: unknown) => error)),
    ),
  ).toMatchObject([
    { code: "UNAUTHORIZED", message: "Not for ann." },
    { code: "UNENCODABLE" },
    { code: "INVALID_INPUT" },
    { code: "MESSAGE_TOO_LARGE" },
    "fine",
  ]);
  await expect.poll(() => a!.state).toEqual({ k: "fine" });
});

test.each([
  [{ replicas: named("a", "b", "c") }, "takes 4 replicas"],
  [{ replicas: four, faults: 2, mode: "crash" }, "takes 5 replicas"],
  [{ replicas: { ...four, e: four["a"] } }, "the same key"],
  [{ replicas: { ...four, a: keys["a"]!.secret } }, "no public key"],
  [{ replicas: 4 }, "names and public keys"],
  [{ replicas: four, fault: 1 }, "no option"],
])("a group that cannot work is refused (%#)", (options, text) => {
  expect(() => replicate(Notes, options as never)).toThrow(text);
});

test("a replica needs a replica's key, a route, and a directory of its own", async () => {
  const group = site();
  await (await group.host("a")).close();
  await expect(group.host("b", { directory: join(group.folder, "a") })).rejects.toThrow(
    "belongs to another",
  );
  await expect(group.host("a", { via: undefined })).rejects.toThrow("via is");
  await group.host("a");
  await expect(group.host("a")).rejects.toMatchObject({ code: "CONFLICT" });
  await expect(group.host("ann")).rejects.toThrow("not a replica");
  await expect(group.host("b", { key: replicaKey().secret })).rejects.toThrow("No member");
  await expect(group.host("b", { key: four["b"] })).rejects.toMatchObject({
    code: "INVALID_INPUT",
  });
});

test("under roles it takes the right replicates, and ends with its mesh", async () => {
  await using secured = await startSecured(
    [role("member", { replicates: [Notes] }), role("other", {})],
    { log: silent },
  );
  const mesh = await secured.join("one", "member");
  const group = site({}, mesh);
  const [a] = await group.hosts();
  expect(await (await group.client()).execute(["k", "1"])).toBe("1");
  await expect(group.client({ via: await secured.join("two", "other") })).rejects.toThrow(
    "replicates: [notes]",
  );
  await mesh.close();
  expect(await a!.closed).toMatchObject({ code: "NOT_CONNECTED" });
});

test("plexus auth keygen writes a private key that works, and never over another", async () => {
  const key = join(site().folder, "a.key");
  const keygen = () =>
    spawnNode(new URL("../../packages/cli/src/main.ts", import.meta.url), {
      args: ["auth", "keygen", key],
    });
  const group = site({ replicas: { a: await keygen().waitForLine(/./) }, faults: 0 });
  expect((await keygen().exited).code).not.toBe(0);
  expect(statSync(key).mode & 0o777).toBe(0o600);
  await group.host("a", { key });
  expect(await (await group.client({ key })).execute(["k", "1"])).toBe("1");
});

test("a restricted user is told the subjects of the one machine", async () => {
  const login = { user: "clerk", password: "c" };
  const users = [{ ...login, permissions: { subscribe: "_INBOX.>" } }];
  await using broker = await startBroker({ config: { authorization: { users } } });
  await expect(site({}, { servers: broker.url, ...login }).host("a")).rejects.toThrow(
    "may not take part in machine notes. Allow it to subscribe to plexus.pbft.notes.>.",
  );
});
