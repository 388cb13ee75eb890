import { AckPolicy, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { sleep } from "@plexus/core";
import { startCluster, startProxy } from "@plexus/testing";
import { expect, test, vi } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { Feed } from "./pull-feed.ts";
import { Link } from "../connection/link.ts";
import { Streams } from "../streams/streams.ts";

const meshes = useMeshes();
const nothing = (): void => undefined;
const deaf = { lost: nothing, restored: nothing, error: nothing };

/** A feed behind a proxy, whose consumer has one message. */
async function openFeed(isUnlimited = false) {
  const stack = new AsyncDisposableStack();
  const stream = `${meshes.name}-work`;
  const nats = await meshes.nats();
  const manager = await jetstreamManager(nats);
  const retention = RetentionPolicy.Workqueue;
  await manager.streams.add({ name: stream, subjects: [`${meshes.name}.work`], retention });
  await manager.consumers.add(stream, { durable_name: "c", ack_policy: AckPolicy.Explicit });
  const proxy = stack.use(await startProxy({ target: meshes.broker.url }));
  const link = await Link.open({ servers: [proxy.url], name: "feed", timeoutMs: 5_000 }, deaf);
  stack.defer(() => link.close());
  const seen = { taken: 0, answered: 0 };
  const on = { take: () => seen.taken++, answered: () => seen.answered++, lost: nothing };
  const source = { stream, consumer: "c", filter: ">", weight: 1, isUnlimited };
  const feed = new Feed(link, "_INBOX.feed", source, 500, on);
  await link.settle();
  nats.publish(`${meshes.name}.work`, "one");
  // The broker stores it only after a flush has returned, and the request does not wait.
  await expect.poll(() => manager.consumers.info(stream, "c")).toMatchObject({ num_pending: 1 });
  return Object.assign(stack, { feed, proxy, seen });
}

test("a large request is not given up for the small one before it", async () => {
  await using site = await openFeed();
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  site.defer(() => void vi.useRealTimers());
  site.feed.ask(1);
  while (site.seen.taken === 0) await new Promise(setImmediate);
  site.feed.ask(100);
  vi.advanceTimersByTime(300);
  expect(site.feed.asked).toBe(100);
});

test.for([
  { isUnlimited: false, next: 8 },
  { isUnlimited: true, next: 100 },
])("after a message whose request was given up, $next more are requested", async (given) => {
  await using site = await openFeed(given.isUnlimited);
  const { feed, proxy, seen } = site;
  proxy.hold("toClient");
  feed.ask(1);
  await expect.poll(() => seen.answered).toBe(1); // it has given up
  expect(feed).toMatchObject({ asked: 0, hungry: false });
  await proxy.heal();
  await expect.poll(() => seen.taken).toBe(1);

  expect(feed).toMatchObject({ asked: 0, hungry: true });
  expect(feed.ask(100)).toBe(given.next);
});

test("in a cluster, the poll after a delivery expires before it is replaced", async () => {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const options = { servers: [cluster.urls[0]!], name: "feed", timeoutMs: 30_000 };
  const link = stack.adopt(await Link.open(options, deaf), (one) => one.close());
  const streams = new Streams(link);
  await streams.make({ name: "work", subjects: ["work"] });
  await streams.addConsumer("work", { durable_name: "c", ack_policy: AckPolicy.None });
  await link.connection.request("work", "one", { timeout: 30_000 });
  const seconds: number[] = [];
  function recordPolls(): void {
    link.connection.subscribe(feed.subject, {
      callback: (_, pull) => void seconds.push(pull.json<{ expires: number }>().expires / 1e9),
    });
  }
  const on = { take: recordPolls, answered: () => feed.poll(), lost: nothing };
  const source = { stream: "work", consumer: "c", filter: ">", weight: 1 };
  const feed: Feed = new Feed(link, "_INBOX.feed", source, 60_000, on);
  stack.defer(() => feed.stop());

  feed.poll();
  await expect.poll(() => seconds.length, { timeout: 30_000 }).toBeGreaterThan(1);
  await sleep(1_000);
  expect(seconds).toEqual([0.5, 60]);
}, 120_000);
