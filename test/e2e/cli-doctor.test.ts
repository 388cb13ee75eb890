import { writeFileSync } from "node:fs";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { MeshError, agent, role, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { startBroker, startCluster, startProxy, type Broker } from "@plexus/testing";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { z } from "zod";
import { createAuthority } from "../support/certificates.ts";
import { plexus } from "../support/cli.ts";
import { silent } from "../support/mesh.ts";
import { createOperator } from "../support/operator.ts";
import { startSecured } from "../support/secured.ts";

interface Check {
  readonly check: string;
  readonly status: string;
  readonly detail: string;
  readonly remedy?: string;
}

const CALLER = {
  publish: [
    "plexus.rpc.desk.>",
    "$SYS.REQ.USER.INFO",
    "$JS.API.INFO",
    "$JS.API.STREAM.INFO.KV_plexus-registry",
    "$JS.API.CONSUMER.CREATE.KV_plexus-registry.>",
  ],
  subscribe: "_INBOX.plexus.>",
};
const USERS = [
  { user: "admin", password: "a" },
  { user: "caller", password: "c", permissions: CALLER },
  { user: "stranger", password: "s", permissions: { ...CALLER, publish: "plexus.>" } },
];
let broker: Broker;

beforeAll(async () => {
  const jetstream = { sync_interval: "always" };
  broker = await startBroker({ config: { jetstream, authorization: { users: USERS } } });
});
afterAll(() => broker[Symbol.asyncDispose]());

/** What the doctor finds, by the name of the check. */
async function examine(
  { url, monitorUrl }: Pick<Broker, "url" | "monitorUrl">,
  ...access: string[]
): Promise<{ code: number | null; checks: Record<string, Check>; text: string }> {
  const args = ["doctor", "--json", "--server", url, "--monitor", monitorUrl, ...access];
  const { code, stdout, stderr } = await plexus(args);
  expect(stderr).toBe("");
  const { ok, checks } = JSON.parse(stdout) as { ok: boolean; checks: Check[] };
  expect(ok).toBe(code === 0);
  return { code, checks: Object.fromEntries(checks.map((one) => [one.check, one])), text: stdout };
}

const login = (user: string, password: string): string[] => [
  "--user",
  user,
  "--password",
  password,
];

test("a good broker is found good, and stays as it is", async () => {
  await using mesh = await connect({
    servers: broker.url,
    user: "admin",
    password: "a",
    http: false,
    log: silent,
  });
  await mesh.bucket("cache").put("k", 1);
  await (await mesh.lease("one")).release();
  const observer = await connectNats({ servers: broker.url, user: "admin", pass: "a" });
  const manager = await jetstreamManager(observer);
  const streams = async (): Promise<unknown[]> =>
    (await Array.fromAsync(manager.streams.list())).map(({ config, state }) => [
      config.name,
      state.last_seq,
      state.consumer_count,
    ]);
  const before = await streams();
  const { code, checks } = await examine(broker, ...login("admin", "a"));
  expect(code).toBe(0);
  const all = Object.values(checks).filter(
    ({ check }) => !/^(?:Node|build|open|proc|round trip|durability)/.test(check),
  ); // these depend on the machine, or on the version of its broker
  expect(all.filter(({ status }) => status !== "ok")).toEqual([]);
  expect(checks).toMatchObject({
    user: { detail: "admin, of account $G" },
    durability: { detail: expect.stringMatching(/^tier dev \(.*sync_interval always\)/) },
  });
  expect(await streams()).toEqual(before);
  await observer.close();
});

test("who may not make the registry of a new mesh has a problem", async () => {
  await using fresh = await startBroker({ config: { authorization: { users: USERS } } });
  const { code, checks } = await examine(fresh, ...login("caller", "c"));
  expect(code).toBe(1);
  expect(checks["join"]).toMatchObject({
    status: "fail",
    detail: expect.stringContaining("no registry yet"),
    remedy: expect.stringContaining("publish on $JS.API.STREAM.CREATE.KV_plexus-registry"),
  });
});

test("what a user may not do is a warning with what to allow, unless it cannot even join", async () => {
  const admin = { servers: broker.url, user: "admin", password: "a" };
  await (await connect({ ...admin, http: false, log: silent })).close(); // makes the registry
  const caller = await examine(broker, ...login("caller", "c"));
  expect(caller.code).toBe(0);
  expect(caller.checks).toMatchObject({
    permissions: { status: "ok", detail: "to join" },
    "call agents": { status: "warn", detail: "the user may not, except for plexus.rpc.desk.>" },
    "host agents": { status: "warn", remedy: expect.stringContaining("subscribe to plexus.rpc.>") },
    "submit tasks": { status: "warn", remedy: expect.stringContaining("publish on plexus.task.>") },
  });
  const stranger = await examine(broker, ...login("stranger", "s"));
  expect(stranger.code).toBe(1);
  expect(stranger.checks).toMatchObject({
    user: { status: "unknown" },
    join: { status: "fail", remedy: expect.stringContaining("publish on $JS.API.INFO") },
    JetStream: { status: "fail", detail: expect.stringContaining("may not use JetStream") },
  });
});

test("subjects that are denied, and what the broker refuses a running host, are named", async () => {
  const permissions = {
    publish: { deny: ["_INBOX.clerk.>"] },
    subscribe: { deny: ["plexus.evt.prices.SPX"] },
  };
  const users = [
    { user: "host", password: "p", permissions },
    { user: "clerk", password: "p" },
  ];
  await using own = await startBroker({ config: { authorization: { users } } });
  const common = { servers: own.url, password: "p", http: false, log: silent } as const;
  const Desk = agent("desk", {
    capabilities: { quote: { input: z.number(), output: z.number() } },
  });
  await using host = await connect({ ...common, user: "host" });
  await host.host(Desk, { quote: (n) => n });
  await using clerk = await connect({ ...common, user: "clerk", inboxPrefix: "_INBOX.clerk" });
  // Ends before the connection does, whose `get` would then throw in a timer.
  using _ = setInterval(
    () =>
      void clerk
        .get(Desk)
        .quote(1)
        .catch(() => undefined),
    200,
  );
  await vi.waitFor(async () => {
    const { code, checks } = await examine(own, ...login("host", "p"));
    expect(code).toBe(1);
    expect(checks).toMatchObject({
      "denied subjects": {
        status: "warn",
        detail: expect.stringContaining("plexus.evt.prices.SPX"),
      },
      "running host": {
        status: "fail",
        detail: expect.stringContaining("publish on _INBOX.clerk.>"),
      },
    });
  }, 60_000);
});

test("limits of a managed account are told against what a mesh needs", async () => {
  using authority = createAuthority();
  const { cert, key } = authority.issue("server", "IP:127.0.0.1", 90);
  const limits = { streams: 5, disk_storage: 10_485_760, consumer: 20, subs: 25, payload: 65_536 };
  const operator = createOperator(limits);
  const tls = { cert_file: cert, key_file: key };
  await using managed = await startBroker({ config: { ...operator.config, tls } });
  const creds = join(authority.folder, "alice.creds");
  writeFileSync(creds, operator.user("alice", { expiresInS: 86_400 }));
  const { code, checks } = await examine(managed, "--creds", creds, "--tlsca", authority.ca);
  expect(code).toBe(0);
  expect(checks).toMatchObject({
    TLS: { status: "ok", detail: expect.stringMatching(/^TLSv1\.3, certificate valid until 20/) },
    user: { status: "warn", detail: expect.stringMatching(/of account APP, until 20/) },
    streams: { status: "warn", detail: expect.stringMatching(/^5 of 5 are free, .* tasks 4/) },
    storage: { status: "warn", detail: "10 MiB are free" },
    consumers: { status: "warn" },
    subscriptions: { status: "warn", detail: expect.stringMatching(/^about 2\d per connection/) },
    max_payload: { status: "warn", detail: "messages of up to 65536 bytes" },
  });
});

test("an account without memory is told that the registry is kept on disk", async () => {
  const A = { users: [{ user: "a", password: "a" }], jetstream: { max_mem: 0, max_file: 1e9 } };
  await using lean = await startBroker({ config: { accounts: { A } } });
  const { checks } = await examine(lean, ...login("a", "a"));
  expect(checks["memory"]?.detail).toContain("the registry is kept on disk");
});

test("storage that streams have reserved is not called full", async () => {
  const jetstream = { max_mem: 1e9, max_file: 20 * 1024 * 1024 };
  const A = { users: [{ user: "a", password: "a" }], jetstream };
  const SYS = { users: [{ user: "s", password: "s" }] };
  const config = { accounts: { A, SYS }, system_account: "SYS" };
  await using small = await startBroker({ config });
  const admin = await connectNats({ servers: small.url, user: "a", pass: "a" });
  const { streams } = await jetstreamManager(admin);
  await streams.add({ name: "orders", subjects: ["orders"], max_bytes: 20 * 1024 * 1024 });
  await admin.close();
  const { code, checks } = await examine(small, ...login("a", "a"));
  expect(code).toBe(0);
  expect(checks["storage"]).toMatchObject({
    status: "warn",
    detail: "0 KiB are free; streams have reserved 20 MiB",
    remedy: expect.stringContaining("max_file of the account before further streams"),
  });
});

test("a wrong password is a problem with the way to log in, and is not repeated", async () => {
  const { code, checks, text } = await examine(broker, ...login("admin", "s3cret"));
  expect(code).toBe(4);
  expect(checks["broker"]).toMatchObject({
    status: "fail",
    detail: expect.stringContaining("user admin"),
    remedy: expect.stringContaining("--creds"),
  });
  expect(text).not.toContain("s3cret");
});

test("a server without JetStream is a problem for a person, too", async () => {
  await using plain = await startBroker({ jetstream: false });
  const args = ["doctor", "--server", plain.url, "--monitor", plain.monitorUrl];
  const { code, stdout } = await plexus(args);
  expect(code).toBe(1);
  expect(stdout).toMatch(/^ok +broker +nats-server \d/m);
  expect(stdout).toMatch(
    /^problem +JetStream +the server runs without JetStream\n +→ Start nats-server with -js/m,
  );
});

test("a broker that is gone, or never says a word, is a problem soon", async () => {
  const gone = await startBroker();
  await gone.stop();
  const absent = await examine(gone);
  expect(absent.code).toBe(4);
  expect(absent.checks).toMatchObject({
    broker: { status: "fail", detail: expect.stringMatching(/^No NATS server answers/) },
    "embedded broker": { detail: expect.stringMatching(/^nats-server \d+\.\d+\.\d+ from \w+: \//) },
  });
  const mute = createServer((socket) => socket.on("error", () => undefined)).listen(0, "127.0.0.1");
  await once(mute, "listening");
  const url = `nats://127.0.0.1:${(mute.address() as AddressInfo).port}`;
  const { code, checks } = await examine({ url, monitorUrl: url.replace("nats", "http") });
  mute.close();
  expect(code).toBe(4);
  expect(checks["broker"]?.detail).toContain("says nothing");
});

test("a broker that stops answering in between is a problem as well", async () => {
  await using proxy = await startProxy({ target: broker.url });
  proxy.delay(150); // the login takes a second, what follows some more
  const { url } = proxy;
  const examining = examine({ url, monitorUrl: broker.monitorUrl }, ...login("admin", "a"));
  await vi.waitUntil(() => proxy.connections.total > 0, 30_000);
  await setTimeout(1_500);
  proxy.hold();
  const { code, checks } = await examining;
  expect(code).toBe(4);
  expect(checks["broker"]?.status).toBe("fail");
  expect(checks["broker"]?.remedy).toContain("Check the load");
});

test("options that cannot be used are a mistake in the command line", async () => {
  const { code, stderr } = await plexus(["doctor", "--server", broker.url, "--creds", "/no.creds"]);
  expect(code).toBe(2);
  expect(stderr).toContain("there is no such file");
});

test("a single server that flushes every two minutes gets a warning", async () => {
  await using lazy = await startBroker();
  const { code, checks } = await examine(lazy);
  expect(code).toBe(0);
  expect(checks["durability"]).toMatchObject({
    status: "warn",
    detail: expect.stringMatching(/sync_interval 120 s.*may lose confirmed writes/) as string,
    remedy: expect.stringContaining("sync_interval: always") as string,
  });
});

test("a single server whose settings cannot be read is not called durable", async () => {
  await using lazy = await startBroker();
  // The monitoring endpoint of another broker says nothing about this one.
  const { checks } = await examine({ url: lazy.url, monitorUrl: broker.monitorUrl });
  expect(checks["durability"]).toMatchObject({
    status: "unknown",
    remedy: expect.stringMatching(/--monitor.*sync_interval: always/) as string,
  });
});

test("of a cluster, any server's monitoring endpoint tells how it writes to disk", async () => {
  await using cluster = await startCluster();
  const [one, two] = cluster.brokers as [Broker, Broker];
  const { checks } = await examine({ url: one.url, monitorUrl: two.monitorUrl });
  expect(checks["durability"]).toMatchObject({
    status: "warn",
    detail: expect.stringMatching(
      /tier standard.*sync_interval 120 s.*even of one server/,
    ) as string,
  });
});

test("dead letters are a warning, with their causes and the command that retries them", async () => {
  await using own = await startBroker();
  await using mesh = await connect({ servers: own.url, log: silent });
  const retried: number[] = [];
  const letters = mesh.tasks.failedWork<number>({
    kind: "turn",
    owner: "clerk",
    retry: async (n) => retried.push(n),
  });
  const error = new MeshError("MODEL_FAILED", "The key is wrong.");
  for (const ref of [1, 2])
    await letters.store({
      key: `c${ref}`,
      name: "turn",
      about: `conversation c${ref}`,
      ref,
      error,
      attempts: 1,
    });
  const { status, detail, remedy } = (await examine(own)).checks["dead letters"]!;
  expect([status, detail]).toEqual([
    "warn",
    "Work has failed for good: 2 of assistant-clerk.turn (MODEL_FAILED)",
  ]);
  expect((await plexus(["dlq", "ls", "--server", own.url])).stdout).toContain("conversation c2: ");
  await plexus([...remedy!.split("run: plexus ")[1]!.split(" "), "--server", own.url]);
  await expect.poll(() => retried.toSorted((a, b) => a - b)).toEqual([1, 2]);
});

test("under a role, it runs the checks that the role allows, names the others, and violates nothing", async () => {
  const Claims = topic("claims", { schema: z.string(), durable: true });
  const Adjuster = agent("adjuster", { capabilities: { settle: { on: Claims } } });
  await using secured = await startSecured(
    [
      role("adjuster", { hosts: [Adjuster] }),
      role("operator", { operates: ["inspect"], reads: [Adjuster] }),
      role("clerk", { publishes: [Claims] }),
    ],
    { log: silent },
  );
  await (await secured.admin.host(Adjuster, { settle() {} })).drain();
  await secured.admin.publish(Claims, "hail");
  const as = async (name: string) =>
    (await examine(secured.brokers[0]!, "--creds", await secured.issue(name, name))).checks;
  const unchecked = { status: "unknown", detail: expect.stringMatching(/^Not checked\./) };
  expect(await as("operator")).toMatchObject({
    store: { status: "ok" },
    listeners: { status: "warn", detail: expect.stringContaining("adjuster.settle has 1 open") },
    "other agents": unchecked,
  });
  expect(await as("clerk")).toMatchObject({
    store: unchecked,
    listeners: unchecked,
    "dead letters, listeners": unchecked,
  });
  expect(secured.brokers[0]!.log(1_000)).not.toMatch(/violation/i);
  const entries = await Array.fromAsync(secured.admin.audit.read());
  expect(entries.filter(({ action }) => action.startsWith("broker."))).toEqual([]);
});
