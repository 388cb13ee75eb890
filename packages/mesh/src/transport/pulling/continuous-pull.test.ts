import { AckPolicy, jetstreamManager } from "@nats-io/jetstream";
import { startProxy } from "@plexus/testing";
import { afterEach, expect, test, vi } from "vitest";
import { inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { Link } from "../connection/link.ts";
import type { Delivery } from "./delivery.ts";
import { ContinuousPull, type ContinuousPullOptions } from "./continuous-pull.ts";

const meshes = useMeshes();
const nothing = (): void => undefined;
const deaf = { lost: nothing, restored: nothing, error: nothing };
const SILENCE_MS = 20_000; // longer than any consumer may be silent

afterEach(() => void vi.useRealTimers());

/** A pull from a consumer of a new stream, what it has taken and why it has failed. */
async function reading(options: ContinuousPullOptions, servers = meshes.broker.url) {
  const nats = await meshes.nats();
  const manager = await jetstreamManager(nats);
  const stream = `${meshes.name}-work`;
  await manager.streams.add({ name: stream, subjects: [`${meshes.name}.work`] });
  await manager.consumers.add(stream, { durable_name: "c", ack_policy: AckPolicy.None });
  const link = await Link.open({ servers: [servers], name: "pull", timeoutMs: 5_000 }, deaf);
  const taken: Delivery[] = [];
  const failures: string[] = [];
  const pull = new ContinuousPull(
    link,
    "_INBOX.pull",
    { stream, consumer: "c", filter: ">" },
    options,
    {
      take: (delivery) => void taken.push(delivery),
      failed: (why) => void failures.push(why),
    },
  );
  await link.settle(); // the broker has the request
  return {
    pull,
    failures,
    sequences: () => taken.map(({ sequence }) => sequence),
    release: () => {
      for (const delivery of taken.splice(0)) pull.release(delivery);
    },
    store: (count: number) =>
      inTurn(upTo(count), () => nats.request(`${meshes.name}.work`, "something")),
    takeElsewhere: () =>
      nats.request(`$JS.API.CONSUMER.MSG.NEXT.${stream}.c`, '{"batch":1}', {
        timeout: 5_000,
        noMux: true, // the answer has the subject of the message
      }),
    forget: () => manager.consumers.delete(stream, "c"),
    [Symbol.asyncDispose]: async () => {
      pull.end();
      await link.close();
    },
  };
}

test("a continuous pull has no more in hand than its window", async () => {
  await using at = await reading({ window: 4 });
  await at.store(6);
  await expect.poll(at.sequences).toEqual([1, 2, 3, 4]);
  at.release();
  await expect.poll(at.sequences).toEqual([5, 6]);
});

test("a continuous pull tells once that its consumer is gone", async () => {
  await using at = await reading({ window: 4 });
  await at.forget();
  await expect.poll(() => at.failures).toHaveLength(1);
  at.pull.resume(); // too early
  await expect.poll(() => at.failures).toHaveLength(2);
});

test.each([{ exclusive: true }, { exclusive: false }])(
  "a continuous pull (%o) tells once that the broker is silent, and continues when it is told to",
  async ({ exclusive }) => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
    await using at = await reading({ window: 4, exclusive }, proxy.url);
    await at.store(1);
    await expect.poll(at.sequences).toEqual([1]);
    proxy.hold("toClient");
    vi.advanceTimersByTime(SILENCE_MS);
    expect(at.failures).toEqual(["it is silent"]);
    await proxy.heal();
    at.pull.resume();
    await at.store(1);
    await expect.poll(at.sequences).toEqual([1, 2]);
  },
);

test("an exclusive pull notices that the last delivery has not come", async () => {
  await using at = await reading({ window: 4, exclusive: true });
  await at.store(4);
  await expect.poll(at.sequences).toEqual([1, 2, 3, 4]); // what it asked for: nothing is under way
  await at.store(1);
  await at.takeElsewhere();
  at.release();
  await expect.poll(() => at.failures).toEqual(["a delivery is missing"]);
});
