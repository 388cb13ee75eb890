import { jetstream, jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { headers, type Msg } from "@nats-io/transport-node";
import { currentWork, packLineage, topic, type Topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import { eraseMesh } from "../../transport/streams/erase-mesh.ts";

const meshes = useMeshes();
const Order = z.object({
  region: z.string(),
  n: z.number(),
  at: z.date().optional(),
  id: z.bigint().optional(),
});

/** The first token of this test's subjects, and the name of its stream. */
const shop = () => `shop-${meshes.name}`;
const orders = (more: { durable?: true; stream?: string } = {}) =>
  topic("orders.{region}", { schema: Order, subject: `${shop()}.{region}.orders`, ...more });

async function existing(config: Partial<StreamConfig> = {}) {
  const nats = await meshes.nats();
  const { streams, consumers } = await jetstreamManager(nats);
  const made = await streams.add({ name: shop(), subjects: [`${shop()}.>`], ...config });
  return { streams, consumers, made, js: jetstream(nats), Orders: orders({ stream: shop() }) };
}

async function collect(mesh: Mesh, contract: Topic, options = {}): Promise<unknown[]> {
  const values: unknown[] = [];
  await (
    await mesh.subscribe(contract, (value) => values.push(value), options)
  ).caughtUp;
  return values;
}

describe.each([{}, { durable: true as const }])("a JSON topic with %o", (options) => {
  test("reaches a plain NATS client, one message for each event", async () => {
    const [mesh, nats, Orders] = [await meshes.join(), await meshes.nats(), orders(options)];
    const got: Msg[] = [];
    nats.subscribe(`${shop()}.>`, { callback: (_, message) => void got.push(message) });
    await nats.flush();
    await Promise.all([
      mesh.publish(Orders, { region: "zürich", n: 1, at: new Date(0) }),
      mesh.publish(Orders, { region: "a.b", n: 2 }),
    ]);
    await expect
      .poll(() => got.map((one) => [one.subject, one.string()]))
      .toEqual([
        [`${shop()}.zürich.orders`, '{"region":"zürich","n":1,"at":"1970-01-01T00:00:00.000Z"}'],
        [`${shop()}.a=2Eb.orders`, '{"region":"a.b","n":2}'],
      ]);
  });

  test("hands a subscriber only the valid events of a plain NATS client", async () => {
    const [mesh, nats] = [await meshes.join(), await meshes.nats()];
    const got = await collect(mesh, orders(options), { where: { region: "eu" } });
    nats.publish(`${shop()}.us.orders`, '{"n":0}');
    const good =
      '{"n":1,"at":"1970-01-01T00:00:00Z","id":9007199254740993,"ns":1700000000123456789}';
    for (const body of ["", "{", Uint8Array.of(0xff), '{"n":"1"}', '{"n":1,"region":"us"}', good])
      nats.publish(`${shop()}.eu.orders`, body);
    await expect
      .poll(() => got)
      .toEqual([{ region: "eu", n: 1, at: new Date(0), id: 9_007_199_254_740_993n }]);
  });

  test("passes on the trace and the budget, so that a loop ends", async () => {
    const [mesh, Orders] = [await meshes.join(), orders(options)];
    const traces: string[] = [];
    const stopped = Promise.withResolvers<unknown>();
    await mesh.subscribe(Orders, async (order, { traceId }) => {
      traces.push(traceId);
      await mesh.publish(Orders, order).catch(stopped.resolve);
    });
    await mesh.publish(Orders, { region: "eu", n: 1 }, { budget: { calls: 3 } });
    expect(await stopped.promise).toMatchObject({ code: "BUDGET_EXCEEDED" });
    expect(traces).toEqual(upTo(4).map(() => traces[0]));
  });
});

test("a publisher cannot name a tenant", async () => {
  const mesh = await meshes.join();
  const publish = async () => mesh.publish(orders(), { region: "eu", n: 1 }, { tenant: "acme" });
  await expect(publish()).rejects.toThrow("cannot carry a tenant");
});

test("a header cannot name a tenant", async () => {
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  const tenants: unknown[] = [];
  await mesh.subscribe(orders(), () => tenants.push(currentWork().tenant));
  const claim = headers();
  claim.set(
    "Plexus-Lineage",
    Buffer.from(packLineage({ hops: 1, trail: [], tenant: "acme" })).toString("base64"),
  );
  nats.publish(`${shop()}.eu.orders`, '{"n":1}', { headers: claim });
  await expect.poll(() => tenants).toEqual([undefined]);
});

test("a value that JSON cannot hold is refused when it is published", async () => {
  const Odd = topic("odd", { schema: z.nan(), subject: shop() });
  await expect((await meshes.join()).publish(Odd, Number.NaN)).rejects.toThrow(/as JSON/);
});

test.each(["its own", "an existing"])(
  "a topic on %s stream is stored once, and is found and operated by name",
  async (kind) => {
    const Orders = kind === "its own" ? orders({ durable: true }) : (await existing()).Orders;
    const [mesh, operator, nats] = [await meshes.join(), await meshes.join(), await meshes.nats()];
    const [live, named] = [
      await collect(mesh, Orders),
      await collect(mesh, Orders, { name: "billing" }),
    ];
    await Promise.all(
      [0, 0, 1].map((n) => mesh.publish(Orders, { region: "eu", n }, { id: `o-${n}` })),
    );
    await nats.request(`${shop()}.eu.orders`, '{"n":2}');
    const all = upTo(3).map((n) => ({ region: "eu", n }));
    await expect.poll(() => ({ live, named })).toEqual({ live: all, named: all });

    expect(await operator.topics.list()).toMatchObject([
      { topic: Orders.name, subject: Orders.subject, events: 3 },
    ]);
    const found = await operator.topics.get(Orders.name);
    expect(await collect(operator, found, { from: "all" })).toEqual(all);
    expect(await operator.topics.last(found)).toMatchObject({ value: all[2] });
    await expect
      .poll(() => operator.topics.lag(Orders.name))
      .toMatchObject([{ subscription: "billing", ackPending: 0 }]);
    await operator.topics.pause(Orders.name, "billing");
    await operator.topics.rewind(Orders.name, "billing", "all");
    expect(await operator.topics.lag(Orders.name)).toMatchObject([
      { paused: true, pending: 3, expired: 0 },
    ]);
    await operator.topics.resume(Orders.name, "billing");
    await expect.poll(() => named).toEqual([...all, ...all]);
  },
);

test("topics share an existing stream, whose settings and messages outlast the mesh", async () => {
  const { streams, made, js, Orders } = await existing({ max_msgs: 50 });
  const All = topic("all", { schema: z.unknown(), subject: `${shop()}.>`, stream: shop() });
  await js.publish(`${shop()}.eu.orders`, '{"n":1}');
  await js.publish(`${shop()}.eu.refunds`, "7");
  const mesh = await meshes.join();
  const options = { name: "billing", from: "all" };
  const got = [await collect(mesh, Orders, options), await collect(mesh, All, options)];
  await expect.poll(() => got).toEqual([[{ region: "eu", n: 1 }], [{ n: 1 }, 7]]);
  expect(await mesh.topics.lag(All)).toMatchObject([{ partitions: 1 }]);
  await expect(mesh.publish(All, 1)).rejects.toThrow(/can only be read/);
  await mesh.close();
  await eraseMesh(meshes.name, { servers: [meshes.broker.url], timeoutMs: 30_000 });
  expect(await streams.info(shop())).toMatchObject({ config: made.config, state: { messages: 2 } });
});

test.each<[Partial<StreamConfig>, RegExp]>([
  [{ retention: "workqueue" }, /reading would remove/],
  [{ retention: "interest" }, /reading would remove/],
  [{ subjects: ["elsewhere.>"] }, /stores elsewhere.>, and not/],
  [{ name: "OTHER" }, /does not exist/],
  [{ no_ack: true }, /confirms no event/],
])("a stream with %o is refused", async (config, reason) => {
  const { Orders } = await existing(config);
  await expect((await meshes.join()).publish(Orders, { region: "eu", n: 1 })).rejects.toThrow(
    reason,
  );
});

test("a subject that is taken, or that differs from the stored one, is refused", async () => {
  const { Orders } = await existing();
  const mesh = await meshes.join();
  await expect(mesh.topics.last(orders({ durable: true }))).rejects.toThrow(`stream: "${shop()}"`);
  await mesh.topics.last(Orders);
  const Inner = topic("orders.{region}", { schema: Order, durable: true });
  for (const one of [mesh, await meshes.join()])
    await expect(one.topics.last(Inner)).rejects.toThrow(/is stored as JSON on/);
  const Calls = topic("calls", { schema: z.unknown(), subject: `${meshes.name}.rpc.a.b` });
  await expect(mesh.publish(Calls, 1)).rejects.toThrow(/among the subjects of mesh/);
  await expect(collect(mesh, Calls)).rejects.toThrow(/among the subjects of mesh/);
});
