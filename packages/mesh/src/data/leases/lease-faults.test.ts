import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { seededRandom, startBroker, startProxy, type Proxy } from "@plexus/testing";
import { describe, expect, test, vi } from "vitest";
import {
  fired,
  inTurn,
  metric,
  silent,
  upTo,
  useMeshes,
} from "../../../../../test/support/mesh.ts";
import { sized } from "../../../../../test/support/size.ts";
import { scaled } from "../../../../../test/support/time.ts";
import { connect } from "../../mesh.ts";
import type { Lease } from "./lease.ts";

const meshes = useMeshes();

const lost = expect.objectContaining({ code: "FENCED" });
const ttl = 3_000; // a holder outlasts a stall of two thirds of it

describe("a holder that is cut off from the broker", () => {
  test.each(["cut", "hold"] as const)(
    "(%s) gives up before any other process acquires",
    async (fault) => {
      await using proxy = await startProxy({ target: meshes.broker.url });
      const [holder, other] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
      const first = await holder.lease("one", { ttl });
      const waiting = other
        .lease("one", { ttl: "1m" }) // it waits for the holder's time to live, not its own
        .then((lease) => ({ lease, at: performance.now() }));
      const gaveUp = fired(first.signal).then((reason) => ({ reason, at: performance.now() }));
      await sleep(ttl / 2); // a renewal
      await proxy[fault]();
      const broken = performance.now();
      await sleep(ttl + 100); // timers fire in order, however late
      expect(first.signal.aborted).toBe(true);
      const [{ reason, at: gaveUpAt }, { lease: second, at: takenAt }] = await Promise.all([
        gaveUp,
        waiting,
      ]);
      expect(reason).toEqual(lost);
      expect(first.held).toBe(false);
      expect(gaveUpAt).toBeLessThan(takenAt);
      expect(takenAt - broken).toBeLessThan(ttl + sized(10_000, 1_000));
      expect(second.token).toBeGreaterThan(first.token);
      expect(await metric(holder, "plexus_lease_transitions_total", { event: "lost" })).toBe(1);
      // Back on the network it neither disturbs the new holder nor gets its lease back.
      await proxy.heal();
      await expect.poll(() => holder.connected).toBe(true);
      await sleep(ttl / 2);
      expect([first.held, second.held]).toEqual([false, true]);
    },
  );

  test("for less than the time to live keeps the lease", async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const [holder, other] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
    await using lease = await holder.lease("one", { ttl: scaled(6_000) });
    const waiting = other.lease("one", { wait: "7s" });
    await sleep(scaled(1_700)); // the first renewal is due after 2 s
    await proxy.cut();
    await sleep(scaled(500));
    await proxy.heal();
    await expect(waiting).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(lease.held).toBe(true);
  });

  test("keeps the lease when renewals arrived whose answers did not", async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const [holder, other] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
    await using lease = await holder.lease("one", { ttl: scaled(6_000) });
    const waiting = other.lease("one", { wait: "7s" });
    proxy.hold("toClient");
    await sleep(scaled(3_200)); // the first renewal is due after 2 s, and times out 1 s later
    await proxy.heal();
    await expect(waiting).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(lease.held).toBe(true);
    expect(lease.signal.aborted).toBe(false);
  });
});

test("who waits, and is cut off when the lease is released, gets it when the network is back", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [holder, other] = [await meshes.join(), await meshes.join({ servers: proxy.url })];
  const first = await holder.lease("one", { ttl: "1h" });
  const waiting = other.lease("one");
  await sleep(scaled(100));
  await proxy.cut();
  await expect.poll(() => other.connected).toBe(false);
  await first.release();
  await proxy.heal();
  await expect.poll(() => other.connected).toBe(true);
  await using lease = await waiting;
  expect(lease.token).toBeGreaterThan(first.token);
});

/** Waits for a lease whose holder has vanished, and gets no answers from the moment when it becomes free. */
async function waitUnheard(proxy: Proxy, wait: number) {
  await using gone = await startProxy({ target: meshes.broker.url });
  const [holder, waiter] = [
    await meshes.join({ servers: gone.url }),
    await meshes.join({ servers: proxy.url }),
  ];
  const { streams } = await jetstreamManager(await meshes.nats());
  await waiter.lease("first", { ttl: "1h" });
  await holder.lease("one", { ttl });
  await gone.cut();
  const waiting = waiter.lease("one", { ttl: "1h", wait }); // writes time out after 2 s
  const outcome = waiting.catch((error: unknown) => error);
  await waiter.lease("another", { ttl: "1h" }); // by now it follows the one
  proxy.hold("toClient");
  const bucket = `${meshes.name}-leases`;
  const stored = () => streams.getMessage(`KV_${bucket}`, { last_by_subj: `$KV.${bucket}.one` });
  await expect.poll(async () => (await stored())!.json()).toMatchObject({ holder: waiter.client });
  return { outcome, other: await meshes.join() };
}

describe("the process that does not hear that its write has arrived", () => {
  test("takes it back when it gives up", async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const { outcome, other } = await waitUnheard(proxy, 2 * ttl);
    expect(await outcome).toMatchObject({ code: "TIMEOUT" });
    await proxy.heal();
    await using lease = await other.lease("one");
    expect(lease.held).toBe(true);
  });

  test("has the lease as soon as it can be told", async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const { outcome } = await waitUnheard(proxy, 30_000);
    await sleep(scaled(2_300));
    await proxy.heal();
    expect(await outcome).toMatchObject({ held: true });
  });
});

test("after a long outage, neither a write that arrives late nor a release that failed keeps others waiting", async () => {
  await using slow = await startProxy({ target: meshes.broker.url });
  await using broken = await startProxy({ target: meshes.broker.url });
  const writer = await meshes.join({ servers: slow.url });
  const [holder, other] = [await meshes.join({ servers: broken.url }), await meshes.join()];
  const held = await holder.lease("released", { ttl: "1h" });
  const first = await other.lease("late");
  const waiting = writer.lease("late", { ttl: "1h", wait: "1s" }).catch(() => "gave up");
  await writer.lease("another"); // by now it follows the first one
  slow.hold("toTarget"); // as a cluster without a majority holds a write
  await broken.cut();
  await Promise.all([first.release(), held.release(), sleep(scaled(5_000))]);
  expect(await waiting).toBe("gave up");
  await Promise.all([slow.heal(), broken.heal()]);
  await writer.lease("behind the write");
  for (const name of ["late", "released"]) {
    expect((await other.lease(name, { wait: "10s" })).held).toBe(true);
  }
});

test("who tries now and then without waiting takes over from a dead holder, too", async () => {
  await using proxy = await startProxy({ target: meshes.broker.url });
  const [holder, other] = [await meshes.join({ servers: proxy.url }), await meshes.join()];
  const first = await holder.lease("one", { ttl });
  await proxy.cut();
  const cut = performance.now();
  const attempt = () => other.lease("one", { wait: 0 }).catch(() => undefined);
  expect(await attempt()).toBeUndefined();
  const due = sleep(ttl + 500).then(() => true);
  let [taken, last] = [false, false];
  while (!taken && !last) {
    last = await Promise.race([due, sleep(100, false)]);
    taken = (await attempt()) !== undefined;
  }
  expect(taken).toBe(true);
  expect(performance.now() - cut).toBeGreaterThan(ttl);
  expect(first.held).toBe(false);
});

describe("a broker that restarts", () => {
  test.concurrent.for(["SIGTERM", "SIGKILL"] as const)(
    "(%s) leaves leases with their holders, and tokens go on rising",
    async (signal, context) => {
      await using broker = await startBroker();
      const options = { servers: broker.url, http: false, log: silent } as const;
      await using one = await connect(options);
      await using two = await connect(options);
      // Right after the bucket was made, and later.
      const tokens: number[] = [];
      await inTurn([1, 2], async () => {
        const lease = await one.lease("one", { ttl: scaled(6_000) });
        const waiting = two.lease("one", { ttl: scaled(6_000) });
        await sleep(50);
        await broker.restart({ signal, downMs: 200 });
        await context.expect.poll(() => one.connected && two.connected).toBe(true);
        await sleep(scaled(6_300)); // the waiting one would have taken over
        expect(lease.held).toBe(true);
        expect(lease.signal.aborted).toBe(false);
        await lease.release();
        const next = await waiting;
        tokens.push(lease.token, next.token);
        await next.release();
      });
      expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
    },
  );
});

describe("the bucket", () => {
  test("is on disk, without a time to live, and read from its leader", async () => {
    const mesh = await meshes.join();
    await using lease = await mesh.lease("one");
    const manager = await jetstreamManager(await meshes.nats());
    const { config } = await manager.streams.info(`KV_${meshes.name}-leases`);
    expect(config).toMatchObject({
      storage: "file",
      max_msgs_per_subject: 1,
      max_age: 0,
      allow_direct: false,
      deny_delete: true,
      deny_purge: true,
    });
    expect(config.allow_msg_ttl ?? false).toBe(false);
    expect(lease.held).toBe(true);
  });

  test("that is lost takes all leases with it, but tokens go on rising", async () => {
    const [one, two] = [await meshes.join(), await meshes.join()];
    const first = await one.lease("one", { ttl });
    const manager = await jetstreamManager(await meshes.nats());
    await manager.streams.delete(`KV_${meshes.name}-leases`);
    expect(await fired(first.signal)).toEqual(lost);
    const second = await one.lease("one", { wait: "5s" }); // the process that comes first makes it again
    await second.release();
    await using third = await two.lease("one");
    expect(second.token).toBeGreaterThan(first.token);
    expect(third.token).toBeGreaterThan(second.token);
  });

  test("holds what no process can read: that counts as held, not as free", async () => {
    const mesh = await meshes.join();
    await (await mesh.lease("one")).release();
    const nats = await meshes.nats();
    await inTurn(["not json", "null", '{"holder":1}', "[]"], async (value) => {
      await nats.request(`$KV.${meshes.name}-leases.one`, value);
      await expect(mesh.lease("one", { wait: 0 })).rejects.toMatchObject({
        code: "CONFLICT",
        details: { holder: "unknown" },
      });
    });
    await nats.request(`$KV.${meshes.name}-leases.one`, ""); // as an operator would free it
    await using lease = await mesh.lease("one", { wait: 0 });
    expect(lease.held).toBe(true);
  });

  test("is one for each mesh: leases of different meshes have nothing to do with each other", async () => {
    const [here, there] = [await meshes.join(), await meshes.join({ mesh: `${meshes.name}-2` })];
    await using one = await here.lease("one", { wait: 0 });
    await using two = await there.lease("one", { wait: 0 });
    expect([one.held, two.held]).toEqual([true, true]);
  });

  test("a record that an operator removes is a lease lost", async () => {
    const mesh = await meshes.join();
    const lease = await mesh.lease("one", { ttl: scaled(3_000) });
    const nats = await meshes.nats();
    await nats.request(`$KV.${meshes.name}-leases.one`, "");
    expect(await fired(lease.signal)).toEqual(lost);
    await using next = await mesh.lease("one", { wait: 0 });
    expect(next.token).toBeGreaterThan(lease.token);
  });
});

describe("a new process that does not wait for a whole time to live", () => {
  test("takes over what a holder left long ago", async () => {
    await using proxy = await startProxy({ target: meshes.broker.url });
    const holder = await meshes.join({ servers: proxy.url });
    await holder.lease("one", { ttl });
    await holder.lock("two", { ttl, intent: "die" });
    await proxy.cut();
    await sleep(ttl + 2_300);
    const other = await meshes.join();
    expect((await other.lease("one", { wait: ttl })).held).toBe(true);
    expect((await other.lock("two", { wait: 0, intent: "go on" })).held).toBe(true);
  });

  test("takes nothing from a living holder because its own clock is ahead", async () => {
    const [holder, other] = [await meshes.join(), await meshes.join()];
    await holder.lease("one");
    using _ = vi.spyOn(Date, "now").mockReturnValue(new Date().getTime() + 3_600_000);
    await expect(other.lease("one", { wait: 0 })).rejects.toMatchObject({ code: "CONFLICT" });
  });
});

// The tests above try these faults one by one: a cut, silence, lost answers, late writes and a killed broker.
describe.each(sized([], ["at full size"]))("mixed faults %s", () => {
  const TTL_MS = scaled(500);
  const SECONDS = 8;

  test("whatever happens to the network and the broker, no two hold a lease at the same time", async () => {
    await using stack = new AsyncDisposableStack();
    const seed = Date.now() % 2 ** 31;
    const random = seededRandom(seed);
    const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
    const proxies: Proxy[] = await Promise.all(
      upTo(4).map(async () => stack.use(await startProxy({ target: meshes.broker.url }))),
    );
    const joined = await Promise.all(proxies.map(({ url }) => meshes.join({ servers: url })));

    const leases: Lease[] = [];
    let mostHolders = 0;
    const look = (): void => {
      const holders = leases.filter((lease) => lease.held).length;
      mostHolders = Math.max(mostHolders, holders);
    };
    const ended = new AbortController();
    const { signal } = ended;
    const contend = async (mesh: (typeof joined)[number]): Promise<void> => {
      while (!signal.aborted) {
        try {
          await using lease = await mesh.lease("one", { ttl: TTL_MS, wait: "3s", signal });
          leases.push(lease);
          const untilMs = performance.now() + random() * 2 * TTL_MS;
          while (lease.held && performance.now() < untilMs) {
            look();
            await sleep(1);
          }
        } catch {
          // Others had it, or the network was broken: the next one.
        }
      }
    };
    const contending = joined.flatMap((mesh) => [contend(mesh), contend(mesh)]);

    const endMs = performance.now() + SECONDS * 1_000;
    for (let n = 1; performance.now() < endMs; n++) {
      const proxy = pick(proxies);
      const faults = [
        () => proxy.cut(),
        () => proxy.hold(),
        () => proxy.hold("toClient"),
        () => proxy.hold("toTarget"),
        () => proxy.delay(random() * 150, random() * 50),
      ];
      await (n % 15 === 0 ? meshes.broker.restart({ signal: "SIGKILL" }) : pick(faults)());
      await sleep(random() * 300);
      await pick(proxies).heal();
    }
    await Promise.all(proxies.map((proxy) => proxy.heal()));
    ended.abort();
    await Promise.all(contending);

    const tokens = leases.map(({ token }) => token);
    expect({ seed, mostHolders }).toEqual({ seed, mostHolders: 1 });
    expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
    expect(tokens.length).toBeGreaterThan(5);
    await expect.poll(() => joined[0]!.connected).toBe(true);
    await using last = await joined[0]!.lease("one", { ttl: TTL_MS, wait: "10s" });
    expect(last.held).toBe(true);
  });
});
