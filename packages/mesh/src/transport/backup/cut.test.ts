import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { agent, sleep, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { plexus } from "../../../../../test/support/cli.ts";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import type { TopicLag } from "../stores/topic-status.ts";
import { eraseMesh } from "../streams/erase-mesh.ts";
import { backUpMesh } from "./back-up.ts";
import { BackupConnection } from "./backup-connection.ts";
import { Cut } from "./cut.ts";
import { restoreMesh } from "./restore.ts";

const t = useMeshes();
const PATIENT = { timeout: 30_000 };
let folder: string;
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), "plexus-cut-"));
  return () => rm(folder, { recursive: true });
});

const access = () => ({ servers: [t.broker.url], timeoutMs: 5_000 });
const backUp = () => backUpMesh(t.name, folder, access());
const restore = () => eraseMesh(t.name, access()).then(() => restoreMesh(folder, access()));
const streams = async () => (await jetstreamManager(await t.nats())).streams;

/** Does work just before and just after each instant that a backup tries. */
function aroundInstant(before: () => unknown, after: () => unknown): void {
  const now = Cut.now.bind(Cut);
  const spy = vi.spyOn(Cut, "now").mockImplementation(async (...given) => {
    await before();
    const cut = await now(...given);
    await after();
    return cut;
  });
  onTestFinished(() => spy.mockRestore());
}

test("a subscription and its topic go back to the instant, and keep their effects and ids up to then", async () => {
  const News = topic("news", { schema: z.string(), durable: { partitions: 1 } });
  const [paid, heard, mayEnd] = [[] as string[], [] as string[], gate()];
  const subscribe = async () => {
    const mesh = await t.join();
    await mesh.subscribe(
      News,
      async (text, context) => {
        await context.effect("pay", () => paid.push(text));
        heard.push(text);
        if (text === "open") await mayEnd.opened;
      },
      { name: "desk" },
    );
    return (...ids: string[]) =>
      inTurn(ids, (id) => mesh.publish(News, id, { id })).then(() => mesh);
  };
  const publish = await subscribe();
  const mesh = await publish("ended", "open");
  await expect.poll(() => heard, PATIENT).toContain("open");
  const spy = vi.spyOn(Cut.prototype, "endOf").mockImplementation(async function (this: Cut, log) {
    spy.mockRestore();
    mayEnd.open();
    await publish("late", "lost");
    await expect.poll(() => heard, PATIENT).toContain("lost");
    return this.endOf(await (await streams()).info(log.config.name));
  });
  await backUp();
  await mesh.close();
  await restore();
  paid.length = heard.length = 0;
  await (
    await subscribe()
  )("ended", "open", "late", "new");
  await expect.poll(() => heard, PATIENT).toEqual(["open", "late", "new"]);
  expect(paid).toEqual(["late", "new"]);
});

test("a restored listener counts no event as lost when the last one that it has read is deleted", async () => {
  const Rates = topic("rates", { schema: z.number(), durable: true });
  const Board = agent("board", { capabilities: { show: { on: Rates } } });
  const lag = (mesh: Mesh) => expect.poll(async () => (await mesh.topics.lag(Rates))[0], PATIENT);
  const shown: number[] = [];
  const show = async (mesh: Mesh, rate: number) => {
    await mesh.host(Board, { show: (one) => void shown.push(one) });
    await mesh.publish(Rates, rate);
    await expect.poll(() => shown, PATIENT).toContain(rate);
    await lag(mesh).toMatchObject({ pending: 0, ackPending: 0 });
    const [{ expired }] = (await mesh.topics.lag(Rates)) as [TopicLag];
    await mesh.close();
    return expired;
  };
  await show(await t.join(), 1);
  await backUp();
  await restore();
  await (await streams()).purge(`${t.name}-evt-rates`);
  expect(await show(await t.join(), 2)).toBe(0);
  expect(shown).toEqual([1, 2]);
});

test("the ids that a restore has put back count neither as open nor as lost events", async () => {
  const Parcels = topic("parcels", { schema: z.number(), durable: true });
  const Dock = agent("dock", { capabilities: { load: { on: Parcels } } });
  const loaded: number[] = [];
  const host = (mesh: Mesh) => mesh.host(Dock, { load: (one) => void loaded.push(one) });
  const lag = async (mesh: Mesh) => (await mesh.topics.lag(Parcels))[0];
  const before = await t.join();
  await host(before);
  for (const one of [1, 2, 3, 4]) await before.publish(Parcels, one, { id: `parcel-${one}` });
  await expect.poll(() => loaded, PATIENT).toHaveLength(4);
  await expect.poll(() => lag(before), PATIENT).toMatchObject({ pending: 0, ackPending: 0 });
  await before.close();
  await backUp();
  await restore();

  const mesh = await t.join();
  expect.soft(await lag(mesh)).toMatchObject({ pending: 0, runnable: 0 });
  await mesh.publish(Parcels, 5);
  expect.soft(await lag(mesh)).toMatchObject({ pending: 1, expired: 0 });
  await (await streams()).purge(`${t.name}-evt-parcels`, { seq: 5 });
  expect.soft(await lag(mesh)).toMatchObject({ pending: 1, expired: 0 });
  await host(mesh);
  await expect.poll(() => loaded, PATIENT).toEqual([1, 2, 3, 4, 5]);
  await expect.poll(() => lag(mesh), PATIENT).toMatchObject({ pending: 0, ackPending: 0 });
  expect(await lag(mesh)).toMatchObject({ expired: 0 });
});

test("a full topic gets its ids back without losing an event", async () => {
  const Full = topic("full", { schema: z.string(), durable: { maxBytes: 2 ** 20 } });
  const mesh = await t.join();
  await Promise.all(upTo(300).map((n) => mesh.publish(Full, "x".repeat(4_000), { id: `e${n}` })));
  await mesh.close();
  const info = async () => (await streams()).info(`${t.name}-evt-full`);
  const { first_seq, messages } = (await info()).state;
  await backUp();
  await restore();
  await (await t.join()).publish(Full, "again", { id: "e299" });
  expect(await info()).toMatchObject({
    config: { max_bytes: 2 ** 20 },
    state: { first_seq, messages },
  });
});

test("a task and a value that last only around the instant are restored, the value with its revision", async () => {
  const [mesh, nats, api] = [await t.join(), await t.nats(), await streams()];
  const [queue, subject] = [`${t.name}-tasks`, `${t.name}.task.desk.work.normal.default.quick`];
  await api.add({
    name: queue,
    subjects: [`${t.name}.task.>`],
    retention: "workqueue",
    allow_direct: true,
  });
  const put = (value: string) => mesh.bucket("b").put("hot", value);
  let revision = await put("first");
  aroundInstant(
    async () => {
      revision = await put("before");
      await nats.request(subject, String(revision));
    },
    () => Promise.all([put("after"), api.purge(queue)]),
  );
  expect((await backUp()).instant?.missedIn).toEqual([]);
  expect((await api.info(queue)).config.republish).toBeUndefined();
  await mesh.close();
  await restore();
  expect(await (await t.join()).bucket("b").get("hot")).toMatchObject({
    value: "before",
    revision,
  });
  expect((await api.getMessage(queue, { last_by_subj: subject }))?.string()).toBe(String(revision));
});

test("a backup that may not follow a busy stream is made all the same, and says so", async () => {
  const users = [
    { user: "ops", password: "x", permissions: { publish: { deny: ["$JS.API.STREAM.UPDATE.>"] } } },
  ];
  await using broker = await startBroker({
    config: { authorization: { users }, no_auth_user: "ops" },
  });
  await using nats = await connect({ servers: broker.url });
  const config = { name: "plexus-hot", subjects: ["plexus.hot"], max_msgs_per_subject: 1 };
  await (await jetstreamManager(nats)).streams.add(config);
  const write = () => nats.request("plexus.hot", "");
  aroundInstant(write, write);
  await backUpMesh("plexus", folder, { ...access(), servers: [broker.url] });
  const { stderr } = await plexus(["restore", folder, "--check"]);
  expect(stderr).toContain("could not follow the writes to plexus-hot");
});

test("a request is repeated until its subject has a listener, as on a cluster's slow route", async () => {
  await using connection = await BackupConnection.open(t.name, access());
  const nats = await t.nats();
  const listen = async () => {
    await connection.link.connection.flush().then(() => sleep(50));
    nats.subscribe(t.name, { callback: (_, request) => void request.respond("here") });
  };
  expect((await Promise.all([connection.request(t.name, ""), listen()]))[0]).toBe("here");
});
