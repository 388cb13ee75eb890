import { Remote } from "./remote.ts";
import type { Grower } from "./roles/tenfold.ts";
import type { Bench, Measurement, Site } from "./rounds.ts";

/** Ten times the size may take this many times as long. */
const BAR = 12;
/** Runs that one command makes. */
const PART = 1_000;

type Kind = "waiters" | "messages" | "items" | "runs" | "subjects";

/** The smaller size of each; the larger one is ten times that. */
const KINDS: Readonly<Record<Kind, { readonly what: string; readonly size: number }>> = {
  waiters: { what: "waiters for a lock", size: 100 },
  messages: { what: "messages of a conversation", size: 10_000 },
  items: { what: "items of a list in a graph's state", size: 100_000 },
  runs: { what: "runs on a thread", size: 1_000 },
  subjects: { what: "subjects published to", size: 100_000 },
};
const ALL = Object.keys(KINDS) as Kind[];

const nameOf = (kind: Kind, size: number): string =>
  `${size.toLocaleString("en")} ${KINDS[kind].what}`;

/** What grows: whether the thousandth costs as much as the hundredth. */
export const tenfold: Bench<"plexus"> = {
  contenders: ["plexus"],
  rounds: { full: 1, quick: 1 },
  bars: ALL.map((kind) => {
    const { what, size } = KINDS[kind];
    return {
      name: `${what}: time for ${(10 * size).toLocaleString("en")} ÷ ${size.toLocaleString("en")}`,
      is: "at most",
      bar: BAR,
      of: (value) =>
        (10 * value("plexus", nameOf(kind, 10 * size))) / value("plexus", nameOf(kind, size)),
    };
  }),
  sample,
};

async function sample(_: "plexus", { servers, namespace }: Site): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  for (const kind of ALL) {
    const { what, size } = KINDS[kind];
    await using grower = Remote.start<Grower>("tenfold");
    await grower.ask("open", { servers, namespace: `${namespace}-${kind}` });
    if (kind !== "runs") await grower.ask(kind, size / 10); // warm-up
    for (const count of [size, 10 * size]) {
      const seconds = await (kind === "runs" ? runs(grower, count) : grower.ask(kind, count));
      const each = (seconds / count) * 1e6;
      measurements.push({ name: nameOf(kind, count), unit: "µs each", value: each });
    }
    const memory = await grower.ask("memory");
    measurements.push({ name: `memory after ${what}`, unit: "MB", value: memory });
  }
  return measurements;
}

/** Until the thread has had so many. */
async function runs(grower: Remote<Grower>, upTo: number): Promise<number> {
  let seconds = 0;
  for (let from = 0; from < upTo; from += PART) {
    seconds += await grower.ask("runs", from, from + PART);
  }
  return seconds;
}
