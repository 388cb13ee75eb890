import { now, sleep } from "./clock.ts";
import { cpuSeconds } from "./processes.ts";
import { Remote } from "./remote.ts";
import type { Listeners } from "./roles/listeners.ts";
import type { Bench, Figure, Measurement, Site } from "./rounds.ts";
import { capCpu } from "./scale-out/cpu-cap.ts";
import { SCALE_OUT } from "./scale-out/figures.ts";

const LISTENERS = 12;
const KEYS = 64;
const KEYS_OF_ONE = 1_000;
/** Nine brokers at this share of a core leave more than one of two cores to the hosts. */
const CAP = 0.1;
const WARM_MS = 2_000;

const SETUPS = {
  "3, isolated": { brokers: 3, isolated: true },
  "6, isolated": { brokers: 6, isolated: true },
  "9, isolated": { brokers: 9, isolated: true },
  "3, shared": { brokers: 3, isolated: false },
  "6, shared": { brokers: 6, isolated: false },
  "one listener": { brokers: 3, isolated: false },
};
type Contender = keyof typeof SETUPS;

const ratio = (name: string, a: Contender, b: Contender): Figure<Contender> => ({
  name: `${name}: ${a} ÷ ${b}`,
  of: (value) => value(a, name) / value(b, name),
});

/** Listeners on clusters whose brokers are capped, so that they are the limit on a small machine. */
export const scaleOut: Bench<Contender> = {
  contenders: Object.keys(SETUPS) as Contender[],
  legend: {
    "3, isolated": `${LISTENERS} isolated listeners on 3 brokers with ${CAP} cores each`,
    "one listener": "on 3 brokers without a cap",
  },
  rounds: { full: 3, quick: 1 },
  once: ["6, shared"],
  bars: [
    { ...ratio(SCALE_OUT.rate, "6, isolated", "3, isolated"), is: "at least", bar: 1.6 },
    {
      name: "the brokers are the limit: % of their caps that 3 and 6 use, isolated",
      of: (value) =>
        Math.min(value("3, isolated", SCALE_OUT.used), value("6, isolated", SCALE_OUT.used)),
      is: "at least",
      bar: 90,
    },
    ratio(SCALE_OUT.rate, "9, isolated", "3, isolated"),
    ratio(SCALE_OUT.rate, "6, shared", "3, shared"),
    ratio(SCALE_OUT.rate, "3, isolated", "3, shared"),
    ratio(SCALE_OUT.brokerCpu, "3, isolated", "3, shared"),
  ],
  brokers: (contender) => ({ cluster: true, size: SETUPS[contender].brokers }),
  sample: (contender, site) =>
    contender === "one listener" ? oneListener(site) : capped(site, SETUPS[contender].isolated),
};

async function capped(site: Site, isolated: boolean): Promise<Measurement[]> {
  await using host = Remote.start<Listeners>("listeners");
  await host.ask("host", site, LISTENERS, isolated, KEYS);
  await host.ask("begin", KEYS);
  await sleep(WARM_MS); // the host's code is compiled sooner without the caps
  using caps = new DisposableStack();
  for (const pid of site.brokerPids) caps.use(capCpu(pid, CAP));
  const { figures, rates, brokerCores } = await measure(site, [host]);
  const used = brokerCores.map((cores) => (100 * cores) / CAP);
  return [
    ...figures,
    { name: SCALE_OUT.slowest, unit: "1/s", value: Math.min(...rates) },
    { name: SCALE_OUT.used, unit: "%", value: sum(used) / used.length },
    { name: SCALE_OUT.busiest, unit: "%", value: Math.max(...used) },
    { name: SCALE_OUT.idlest, unit: "%", value: Math.min(...used) },
  ];
}

/** A hash of the instances' random ids chooses the dispatcher, so half of all pairs of hosts fit. */
async function oneListener(site: Site): Promise<Measurement[]> {
  for (let pair = 0; ; pair++) {
    const figures = await pairOfHosts({ ...site, namespace: `${site.namespace}-${pair}` });
    if (figures) return figures;
  }
}

/** The first host must dispatch. It has one slot, so that the second runs nearly all handlers. */
async function pairOfHosts(site: Site): Promise<Measurement[] | undefined> {
  await using dispatcher = Remote.start<Listeners>("listeners");
  await using worker = Remote.start<Listeners>("listeners");
  await dispatcher.ask("host", site, 1, false, 1);
  await dispatcher.ask("begin", 4);
  await worker.ask("host", site, 1, false, 256);
  await worker.ask("handle", 20);
  if (await worker.ask("isDispatching")) return undefined;
  await worker.ask("begin", KEYS_OF_ONE);
  await sleep(WARM_MS);
  const { figures, rates, hostCores } = await measure(site, [dispatcher, worker]);
  const value = (1_000 * hostCores[0]!) / sum(rates);
  return [...figures, { name: SCALE_OUT.dispatcherCpu, unit: "ms", value }];
}

async function measure(site: Site, hosts: readonly Remote<Listeners>[]) {
  const read = async () => {
    const totals = await Promise.all(hosts.map((host) => host.ask("totals")));
    return {
      atMs: now(),
      handled: totals.flatMap(({ handled }) => handled),
      hosts: totals.map(({ cpuMs }) => cpuMs / 1_000),
      brokers: site.brokerPids.map(cpuSeconds),
    };
  };
  await sleep(WARM_MS);
  const before = await read();
  await sleep(site.quick ? 5_000 : 12_000);
  const after = await read();
  const seconds = (after.atMs - before.atMs) / 1_000;
  const perSecond = (of: "handled" | "hosts" | "brokers") =>
    after[of].map((total, at) => (total - before[of][at]!) / seconds);
  const rates = perSecond("handled");
  const hostCores = perSecond("hosts");
  const brokerCores = perSecond("brokers");
  const figures = [
    { name: SCALE_OUT.rate, unit: "1/s", value: sum(rates) },
    { name: SCALE_OUT.brokerCpu, unit: "ms", value: (1_000 * sum(brokerCores)) / sum(rates) },
    { name: SCALE_OUT.hostCpu, unit: "ms", value: (1_000 * sum(hostCores)) / sum(rates) },
    { name: SCALE_OUT.hostLoad, unit: "cores", value: sum(hostCores) },
  ];
  return { figures, rates, hostCores, brokerCores };
}

function sum(values: readonly number[]): number {
  return values.reduce((a, b) => a + b, 0);
}
