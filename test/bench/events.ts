import { pickPort } from "@plexus/testing";
import { now, sleep } from "./clock.ts";
import { startRestate } from "./durable/restate-server.ts";
import { Server } from "./durable/server.ts";
import { Remote } from "./remote.ts";
import type { Events } from "./roles/events.ts";
import type { Bench, Measurement, Site } from "./rounds.ts";

const [KEYS, EACH] = [500, 8];
const LONGEST_MS = 25_000;
const SETTLE_MS = 3_000;
const RATE = "events";

let seed = 7;
/** For each customer, how long the steps of its events take: 0.2 to 1.8 s, as calls of a model do. */
const SLOW = Array.from({ length: KEYS }, () =>
  Array.from({ length: EACH }, () => 200 + ((seed = (seed * 48_271) % 2_147_483_647) % 1_600)),
);
const QUICK = SLOW.map((chain) => chain.map(() => 0));
/** The events a second that the customer with the longest chain allows. */
const LIMIT = (KEYS * EACH * 1_000) / Math.max(...SLOW.map((one) => one.reduce((a, b) => a + b)));

// Restate does not limit a host's invocations, so the hosts of Plexus get a slot for every key.
const SETUPS = {
  "plexus, slow": { chains: SLOW, hosts: 2, slots: KEYS },
  "restate, slow": { chains: SLOW, hosts: 2, slots: undefined },
  "plexus, quick": { chains: QUICK, hosts: 2, slots: KEYS },
  "restate, quick": { chains: QUICK, hosts: 2, slots: undefined },
  "one host": { chains: SLOW, hosts: 1, slots: 16 },
  "four hosts": { chains: SLOW, hosts: 4, slots: 16 },
};
type Contender = keyof typeof SETUPS;

/** Events that keep their order by key, each with one recorded step, beside Restate's virtual objects. Both engines flush each write. */
export const events: Bench<Contender> = {
  contenders: Object.keys(SETUPS) as Contender[],
  legend: { "one host": "slow handlers, with 16 slots a host", "four hosts": "the same" },
  rounds: { full: 3, quick: 1 },
  bars: [
    {
      name: "slow handlers ÷ the limit that the longest key sets",
      of: (value) => value("plexus, slow", RATE) / LIMIT,
      is: "at least",
      target: 0.9,
    },
    { name: "the same for Restate", of: (value) => value("restate, slow", RATE) / LIMIT },
    {
      name: "quick handlers ÷ Restate",
      of: (value) => value("plexus, quick", RATE) / value("restate, quick", RATE),
      is: "at least",
      target: 2,
    },
    {
      name: "four hosts ÷ one host",
      of: (value) => value("four hosts", RATE) / value("one host", RATE),
      is: "at least",
      target: 3.7,
    },
  ],
  brokers: () => ({ flushed: true }),
  sample,
};

async function sample(contender: Contender, site: Site): Promise<Measurement[]> {
  const { chains, hosts: length, slots } = SETUPS[contender];
  await using stack = new AsyncDisposableStack();
  const env = { RESTATE_LOGGING: "ERROR" };
  const start = () => stack.use(Remote.start<Events>("events", { env }));
  const [publisher, hosts, port] = [start(), Array.from({ length }, start), pickPort()];
  await Promise.all(
    hosts.map((host) => (slots ? host.ask("plexus", site, slots) : host.ask("restate", port))),
  );
  const to = slots ? site : await startRestate(stack.use(new Server()), `http://127.0.0.1:${port}`);
  await sleep(SETTLE_MS);

  const beganMs = await publisher.ask("publish", to, chains);
  const handled: Awaited<ReturnType<Events["handled"]>> = [];
  while (handled.length < KEYS * EACH && now() < beganMs + LONGEST_MS) {
    await sleep(250);
    for (const host of hosts) handled.push(...(await host.ask("handled")));
  }
  const counted = handled
    .filter(({ atMs }) => atMs <= beganMs + LONGEST_MS)
    .toSorted((a, b) => a.atMs - b.atMs);
  for (const [customer, own] of Map.groupBy(counted, (one) => one.customer)) {
    if (own.some(({ n }, at) => n !== at))
      throw new Error(`an event of ${customer} was repeated, or was out of order`);
  }
  const tookMs = counted.length < KEYS * EACH ? LONGEST_MS : counted.at(-1)!.atMs - beganMs;
  return [{ name: RATE, unit: "1/s", value: (counted.length * 1_000) / tookMs }];
}
