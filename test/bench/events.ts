import { pickPort } from "@plexus/testing";
import { LATEST, buildRelease } from "../upgrade/support/releases.ts";
import type { BrokerSetup } from "./brokers.ts";
import { now, sleep } from "./clock.ts";
import { startRestate } from "./durable/restate-server.ts";
import { Server } from "./durable/server.ts";
import { canDelayFlushes } from "./flush-delay.ts";
import { cpuSeconds } from "./processes.ts";
import { Remote } from "./remote.ts";
import type { Engine, Events, Handled, Work } from "./roles/events.ts";
import type { Bench, Figure, Measurement, Site } from "./rounds.ts";
import { spread } from "./stats.ts";

const KEYS = 500;
const SETTLE_MS = 3_000;
const WARM_UP_MS = 3_000;
const [RATE, CPU, LATENCY] = ["events", "CPU for an event", "latency, p50"];
const SUSTAINED = "events, until the queue is empty";
const EMPTYING_MS = 120_000;

let seed = 7;
/** For each customer, how long the steps of its events take: 0.2 to 1.8 s, as calls of a model do. */
const WAITS = Array.from({ length: KEYS }, () =>
  Array.from({ length: 8 }, () => 200 + ((seed = (seed * 48_271) % 2_147_483_647) % 1_600)),
);

const sum = (values: number[]): number => values.reduce((a, b) => a + b);
/** The events a second that the customer with the most work allows. */
const LIMIT = (WAITS.flat().length * 1_000) / Math.max(...WAITS.map(sum));

// Restate does not limit a host's invocations, so the hosts of Plexus get a slot for every key.
const QUICK: Work = { events: 20_000, keys: KEYS, hosts: 2, slots: KEYS, longestMs: 40_000 };
const CHAIN: Work = { ...QUICK, events: 10_000, chain: true };
const STEADY: Work = { ...QUICK, events: 1_300, everyMs: 10 };
const SLOW: Work = { ...QUICK, events: WAITS.flat().length, waits: WAITS };
const FEW_SLOTS: Work = { ...SLOW, slots: 16, longestMs: 25_000 };
/** The loads of `--quick`. */
const SHORTER = new Map([
  [QUICK, { ...QUICK, events: 8_000 }],
  [STEADY, { ...STEADY, events: 600 }],
]);

const VOLUME: BrokerSetup = { flushMs: 4 };
const THREE_VOLUMES: BrokerSetup = { ...VOLUME, cluster: true };

type Setup = [Engine, Work, BrokerSetup?];
const SETUPS = {
  "plexus, quick": ["plexus", QUICK],
  "restate, quick": ["restate", QUICK],
  "nats, quick": ["nats", QUICK],
  "plexus, gather": ["plexus", { ...QUICK, gather: true }],
  "plexus, chain": ["plexus", CHAIN],
  "restate, chain": ["restate", CHAIN],
  "nats, chain": ["nats", CHAIN],
  "plexus, steady": ["plexus", STEADY],
  "restate, steady": ["restate", STEADY],
  "nats, steady": ["nats", STEADY],
  "plexus, slow": ["plexus", SLOW],
  "restate, slow": ["restate", SLOW],
  "one host": ["plexus", { ...FEW_SLOTS, hosts: 1 }],
  "four hosts": ["plexus", { ...FEW_SLOTS, hosts: 4 }],
  "plexus, quick, 1 ms": ["plexus", QUICK, { flushMs: 1 }],
  "restate, quick, 1 ms": ["restate", QUICK, { flushMs: 1 }],
  "plexus, quick, 4 ms": ["plexus", QUICK, VOLUME],
  "restate, quick, 4 ms": ["restate", QUICK, VOLUME],
  "plexus, slow, 4 ms": ["plexus", SLOW, VOLUME],
  "restate, slow, 4 ms": ["restate", SLOW, VOLUME],
  "plexus, steady, 4 ms": ["plexus", STEADY, VOLUME],
  "restate, steady, 4 ms": ["restate", STEADY, VOLUME],
  "three brokers, quick, 4 ms": ["plexus", QUICK, THREE_VOLUMES],
  "three brokers, slow, 4 ms": ["plexus", SLOW, THREE_VOLUMES],
  "three brokers, steady, 4 ms": ["plexus", STEADY, THREE_VOLUMES],
} satisfies Record<string, Setup>;
type Contender = keyof typeof SETUPS;
type Compared<Name = Contender> = Name extends `restate, ${infer Load}` ? Load : never;
const CONTENDERS = Object.keys(SETUPS) as Contender[];
const CLUSTERS = CONTENDERS.filter((one) => one.startsWith("three brokers"));

function toRestate(work: Compared, name: string): Figure<Contender> {
  return {
    name: `${work}: ${name} ÷ Restate`,
    of: (value) => value(`plexus, ${work}`, name) / value(`restate, ${work}`, name),
  };
}

/** The part of {@link events} that compares disks. */
export const disks: Bench<Contender> = {
  contenders: [
    "plexus, quick",
    "restate, quick",
    ...CONTENDERS.filter((one) => one.endsWith(" ms")),
  ],
  once: CLUSTERS,
  legend: { "plexus, quick, 4 ms": "each flush of the server is delayed by 4 ms" },
  rounds: { full: 3, quick: 1 },
  bars: [
    { ...toRestate("quick", RATE), is: "at least", bar: 2.5 },
    { ...toRestate("quick, 1 ms", RATE), is: "at least", bar: 2.1 },
    { ...toRestate("quick, 4 ms", RATE), is: "at least", bar: 1.2 },
    {
      name: "the same, until the queue is empty",
      of: (value) => value("plexus, quick, 4 ms", SUSTAINED) / value("restate, quick, 4 ms", RATE),
    },
    { ...toRestate("slow, 4 ms", RATE), is: "at least", bar: 1 },
    { ...toRestate("steady, 4 ms", LATENCY), is: "at most", bar: 0.7 },
  ],
  brokers,
  sample: (contender, site) => sample(SETUPS[contender], site),
};

/** Events in order by key, each with one recorded step. Every engine flushes each write. */
export const events: Bench<Contender> = {
  contenders: CONTENDERS,
  once: ["nats, quick", "nats, chain", "nats, steady", "one host", "four hosts", ...CLUSTERS],
  legend: {
    ...disks.legend,
    "nats, quick": "raw nats.js, which stores the event and the step, and keeps no order",
    "plexus, gather": "quick events, with one step for all that a key has waiting",
    "plexus, chain": "two listeners, of which the first emits each event to the second",
    "plexus, steady": "100 events a second, timed from the publication to the end of the step",
    "one host": "slow handlers, with 16 slots a host",
    "four hosts": "the same",
  },
  rounds: { full: 3, quick: 1 },
  bars: [
    ...disks.bars,
    toRestate("quick", CPU),
    { ...toRestate("chain", RATE), is: "at least", bar: 2.2 },
    { ...toRestate("steady", LATENCY), is: "at most", bar: 0.7 },
    {
      name: "slow handlers ÷ the limit that the longest key sets",
      of: (value) => value("plexus, slow", RATE) / LIMIT,
      is: "at least",
      bar: 0.9,
    },
    { name: "the same for Restate", of: (value) => value("restate, slow", RATE) / LIMIT },
    {
      name: "four hosts ÷ one host",
      of: (value) => value("four hosts", RATE) / value("one host", RATE),
      is: "at least",
      target: 3.7,
    },
  ],
  brokers,
  sample: (contender, site) => sample(SETUPS[contender], site),
};

function brokers(contender: Contender): BrokerSetup {
  const [, , disk]: Setup = SETUPS[contender];
  return { flushed: true, ...(disk && canDelayFlushes() && disk) };
}

type Turn = `${"today" | "previous"}, ${"quick" | "chain"}`;

/** Today's listeners and those of the latest release, in turns. */
export const previous: Bench<Turn> = {
  contenders: ["today, quick", "previous, quick", "today, chain", "previous, chain"],
  legend: { "previous, quick": "the last release in test/upgrade/support/releases.ts" },
  rounds: { full: 5, quick: 1 },
  bars: (["quick", "chain"] as const).flatMap((work) => {
    const toPrevious = (name: string): Figure<Turn> => ({
      name: `${work}: ${name} ÷ the previous release`,
      of: (value) => value(`today, ${work}`, name) / value(`previous, ${work}`, name),
    });
    return [{ ...toPrevious(RATE), is: "at least" as const, bar: 0.97 }, toPrevious(CPU)];
  }),
  brokers: () => ({ flushed: true }),
  async sample(turn, site) {
    const contender = turn.endsWith("quick") ? "plexus, quick" : "plexus, chain";
    const release = turn.startsWith("previous") ? await buildRelease(LATEST) : undefined;
    return sample(SETUPS[contender], site, release);
  },
};

const FLOOD: Work = { ...QUICK, events: 8_000 };
const LOADS = {
  cheap: { ...FLOOD, cheap: true },
  "cheap, unflushed": { ...FLOOD, cheap: true },
  quick: FLOOD,
  steady: { ...STEADY, events: 500 },
} satisfies Record<string, Work>;
type LoadName = keyof typeof LOADS;
type Way = `${"listener" | "subscription"}: ${LoadName}`;
const loads = Object.keys(LOADS) as LoadName[];

/** The same handler in a listener and in a named subscription, in turns. */
export const subscriptions: Bench<Way> = {
  contenders: loads.flatMap((load): Way[] => [`listener: ${load}`, `subscription: ${load}`]),
  legend: {
    "listener: cheap": "a handler without a step",
    "subscription: cheap": "on a topic with 64 partitions",
    "listener: cheap, unflushed": "on a broker with nats-server's own flush interval",
  },
  rounds: { full: 5, quick: 1 },
  bars: loads.flatMap((load) =>
    [load === "steady" ? LATENCY : RATE, CPU].map((name): Figure<Way> => ({
      name: `${load}: ${name}, subscription ÷ listener`,
      of: (value) => value(`subscription: ${load}`, name) / value(`listener: ${load}`, name),
    })),
  ),
  brokers: (way) => ({ flushed: !way.endsWith("unflushed") }),
  sample(way, site) {
    const [handler, load] = way.split(": ") as [string, LoadName];
    return sample([handler === "listener" ? "plexus" : "subscription", LOADS[load]], site);
  },
};

/** @param release the folder of a released build, on which the processes then run */
async function sample(setup: Setup, site: Site, release?: string): Promise<Measurement[]> {
  const [engine, whole, disk] = setup;
  if (disk && !canDelayFlushes()) throw new Error("a slow disk needs a working strace");
  const work = site.quick ? (SHORTER.get(whole) ?? whole) : whole;
  await using stack = new AsyncDisposableStack();
  const env = { RESTATE_LOGGING: "ERROR" };
  const start = () => stack.use(Remote.start<Events>("events", { env, release }));
  const [publisher, hosts] = [start(), Array.from({ length: work.hosts }, start)];
  let { servers, brokerPids: serverPids } = site;
  if (engine === "restate") {
    const [server, port] = [stack.use(new Server()), pickPort()];
    await Promise.all(hosts.map((host) => host.ask("restate", port)));
    servers = await startRestate(server, `http://127.0.0.1:${port}`, disk?.flushMs);
    serverPids = [server.pid];
  } else await Promise.all(hosts.map((host) => host.ask(engine, site, work)));
  await publisher.ask("connect", engine, { ...site, servers });
  await sleep(site.quick ? SETTLE_MS / 2 : SETTLE_MS);

  const pids = await Promise.all([publisher, ...hosts].map((one) => one.ask("pid")));
  const cpuMs = () => 1_000 * sum([...serverPids, ...pids].map(cpuSeconds));
  const cpuBefore = cpuMs();
  const beganMs = await publisher.ask("publish", work);
  const { handled, endedMs } = await collect(hosts, work.events, beganMs + work.longestMs);
  const cpu = { name: CPU, unit: "ms", value: (cpuMs() - cpuBefore) / handled.length };
  if (engine !== "nats") checkOrder(handled);
  if (work.everyMs === undefined) {
    const rate = (name: string, untilMs: number): Measurement => ({
      name,
      unit: "1/s",
      value: (handled.length * 1_000) / (untilMs - beganMs),
    });
    if (engine !== "plexus" || handled.length < work.events) return [rate(RATE, endedMs), cpu];
    const emptiedMs = await publisher.ask("emptied", site, now() + EMPTYING_MS);
    for (const host of hosts) handled.push(...(await host.ask("handled")));
    checkOrder(handled); // a late acknowledgment must not repeat an event
    return [rate(RATE, endedMs), rate(SUSTAINED, emptiedMs), cpu];
  }

  if (handled.length < work.events) throw new Error(`only ${handled.length} events were handled`);
  const warm = handled.filter(({ sentMs }) => sentMs >= beganMs + WARM_UP_MS);
  const { median } = spread(warm.map(({ sentMs, atMs }) => atMs - sentMs));
  return [{ name: LATENCY, unit: "ms", value: median }, cpu];
}

/** Fetches the handled events from the hosts, until all have come or the deadline has passed. */
async function collect(hosts: Remote<Events>[], count: number, deadlineMs: number) {
  const handled: Handled[] = [];
  for (;;) {
    const askedMs = now();
    for (const host of hosts) handled.push(...(await host.ask("handled")));
    if (handled.length >= count)
      return { handled, endedMs: Math.max(...handled.map(({ atMs }) => atMs)) };
    // The hosts answer one after the other, so their lists are complete only up to `askedMs`.
    if (askedMs >= deadlineMs)
      return { handled: handled.filter(({ atMs }) => atMs <= askedMs), endedMs: askedMs };
    await sleep(250);
  }
}

function checkOrder(handled: Handled[]): void {
  const byTime = handled.toSorted((a, b) => a.atMs - b.atMs);
  for (const [customer, own] of Map.groupBy(byTime, (one) => one.customer)) {
    if (own.some(({ n }, at) => n !== at))
      throw new Error(`an event of ${customer} was repeated, or was out of order`);
  }
}
