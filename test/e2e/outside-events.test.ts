import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, credsAuthenticator } from "@nats-io/transport-node";
import { agent, role, topic } from "@plexus/core";
import { gatewayRole, startGateway } from "@plexus/gateway";
import { eraseMesh } from "@plexus/mesh";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { plexus } from "../support/cli.ts";
import { silent, useMeshes } from "../support/mesh.ts";
import { startSecured } from "../support/secured.ts";
import { sized } from "../support/size.ts";

const meshes = useMeshes();
const schema = z.object({ region: z.string(), n: z.number() });
const POLL = { timeout: 30_000 };

test.each([{ durable: true as const }, { stream: "ORDERS" }])(
  "plain clients feed a secured mesh through %o, and bad events hold nothing up",
  async (storage) => {
    const Orders = topic("orders.{region}", { schema, subject: "webshop.{region}", ...storage });
    const Billing = agent("billing", { capabilities: { bill: { on: Orders } } });
    const options = { port: 0, publishes: [Orders] };
    await using secured = await startSecured([], { log: silent, cluster: sized(false, true) });
    const plainClient = async (name: string, of: string) => {
      const nats = await connect({
        servers: secured.url.split(","),
        authenticator: credsAuthenticator(await readFile(await secured.issue(name, of))),
        inboxPrefix: `_INBOX.plexus.${name}`,
      });
      onTestFinished(() => nats.close());
      return nats;
    };
    const { streams } = await jetstreamManager(await plainClient("owner", "admin"));
    if ("stream" in storage) await streams.add({ name: "ORDERS", subjects: ["webshop.>"] });
    await secured.authority.setRoles([
      role("webshop", { publishes: [Orders] }),
      role("billing", { hosts: [Billing] }),
      role("ledger", { subscribes: [Orders] }),
      gatewayRole("gateway", {}, options),
    ]);
    await secured.push();

    const [host, ledger] = [await secured.join("b", "billing"), await secured.join("l", "ledger")];
    const [billed, booked]: [unknown[], unknown[]] = [[], []];
    await host.host(Billing, { bill: ({ n }, { principal }) => void billed.push([n, principal]) });
    await ledger.subscribe(Orders, ({ n }, { principal }) => booked.push([n, principal]), {
      name: "ledger",
    });
    const shop = jetstream(await plainClient("shop-1", "webshop"));
    const bad = ["", "{oops", '{"n":"one"}'];
    for (const body of [...bad, '{"n":1}']) await shop.publish("webshop.eu", body);
    await using gateway = await startGateway(await secured.join("g", "gateway"), options);
    await fetch(`${gateway.address}/topics/orders/events`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: '{"region":"eu","n":2}',
    });
    const good = [1, 2].map((n) => [n, undefined]);
    await expect.poll(() => ({ billed, booked }), POLL).toEqual({ billed: good, booked: good });

    const {
      tasks: { deadLetters },
      topics,
    } = secured.admin;
    await expect.poll(() => deadLetters.list(), POLL).toHaveLength(2 * bad.length);
    const letters = await Promise.all(
      (await deadLetters.list()).map(({ id }) => deadLetters.get(id)),
    );
    const unreadable = { attempts: 1, message: expect.stringContaining("Not a JSON event") };
    expect(letters.filter((one) => Buffer.from(one.data).includes("{oops"))).toMatchObject([
      unreadable,
      unreadable,
    ]);
    const invalid = { attempts: 1, input: { n: "one" } };
    expect(letters.filter((one) => one.reason === "INVALID_INPUT")).toMatchObject([
      invalid,
      invalid,
    ]);
    const done = { pending: 0, givenUp: bad.length };
    await expect.poll(() => topics.lag(Orders.name), POLL).toMatchObject([done, done]);
    await expect(ledger.publish(Orders, { region: "eu", n: 3 })).rejects.toThrow(
      /may not publish on webshop.eu.*publishes: /,
    );
  },
);

test("a listener replaces only its own topic's subscription on a shared stream", async () => {
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  await (await jetstreamManager(nats)).streams.add({ name: "SHARED", subjects: ["shared.*"] });
  const [A, B] = ["a", "b"].map((name) =>
    topic(name, { schema: z.number(), subject: `shared.${name}`, stream: "SHARED" }),
  );
  for (const one of [A!, B!])
    await (await mesh.subscribe(one, () => undefined, { name: "old" })).unsubscribe();
  await mesh.publish(A!, 1, { key: "käse" });
  const keys: string[] = [];
  const Heir = agent("heir", { capabilities: { take: { on: { topic: A!, replaces: "old" } } } });
  await mesh.host(Heir, { take: (_, { event }) => void keys.push(event!.key) });
  await expect.poll(() => keys, POLL).toEqual(["käse"]);
  expect(await mesh.topics.lag(B!)).toMatchObject([{ subscription: "old", paused: false }]);
});

test("a restore brings back the stream that Plexus made, and leaves an existing one alone", async () => {
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  await (await jetstreamManager(nats)).streams.add({ name: "THEIRS", subjects: ["theirs"] });
  const both = [
    topic("ours", { schema: z.number(), subject: "ours", durable: true }),
    topic("theirs", { schema: z.number(), subject: "theirs", stream: "THEIRS" }),
  ];
  for (const one of both) await mesh.publish(one, 1);
  await mesh.close();
  const folder = await mkdtemp(join(tmpdir(), "plexus-outside-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const access = { servers: [meshes.broker.url], timeoutMs: 30_000 };
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  expect(await plexus(["backup", join(folder, "backup")], { env })).toMatchObject({ code: 0 });
  for (const { name } of both) await nats.request(name, "2");
  await eraseMesh(meshes.name, access);
  expect(await plexus(["restore", join(folder, "backup")], { env })).toMatchObject({ code: 0 });
  expect(await (await meshes.join()).topics.list()).toMatchObject([
    { topic: "ours", events: 1 },
    { topic: "theirs", events: 2 },
  ]);
});
