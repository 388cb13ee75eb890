import { Remote } from "./remote.ts";
import type { Caller } from "./roles/caller.ts";
import type { Responder } from "./roles/responder.ts";
import type { Bar, Bench } from "./rounds.ts";

/** A built checkout of a commit without tracing. Without one, the bar for "off" is left out. */
const BEFORE = process.env["PLEXUS_BENCH_BEFORE"];
const SETUPS = [
  ...(BEFORE ? [{ name: "before", share: "0", checkout: BEFORE }] : []),
  { name: "off", share: "0" },
  { name: "1 % sampled", share: "0.01" },
];
const OUTSTANDING = 64;
const SLICE_SECONDS = 0.25;

function bar(name: string, least: number): Bar {
  const base = SETUPS[0]!.name;
  return {
    name: `calls/s at ${OUTSTANDING}: ${name} ÷ ${base}`,
    is: "at least",
    bar: least,
    of: (value) => value("plexus", name) / value("plexus", base),
  };
}

/** The load of `rpc`. The pairs of processes take short turns, as the differences are smaller than a machine's drift. */
export const tracing: Bench = {
  contenders: ["plexus"],
  rounds: { full: 7, quick: 1 },
  bars: [...(BEFORE ? [bar("off", 0.98)] : []), bar("1 % sampled", 0.95)],
  async sample(_contender, site) {
    await using processes = new AsyncDisposableStack();
    const pairs = [];
    for (const [index, { name, share, ...where }] of SETUPS.entries()) {
      const options = { ...where, env: { PLEXUS_TRACES: share } };
      const place = { ...site, namespace: `${site.namespace}-${index}` };
      const responder = processes.use(Remote.start<Responder>("responder", options));
      const caller = processes.use(Remote.start<Caller>("caller", options));
      await responder.ask("respond", "plexus", place, { kind: "echo", ms: 0 }, 1024);
      await caller.ask("connect", "plexus", place, { replicas: 1 });
      await caller.ask("closed", OUTSTANDING, 2.5);
      pairs.push({ name, caller, sum: 0 });
    }
    const turns = 10;
    for (let turn = 0; turn < turns; turn++) {
      for (const pair of turn % 2 === 0 ? pairs : pairs.toReversed()) {
        pair.sum += (await pair.caller.ask("closed", OUTSTANDING, SLICE_SECONDS)).perSecond;
      }
    }
    return pairs.map(({ name, sum }) => ({ name, unit: "1/s", value: sum / turns }));
  },
};
