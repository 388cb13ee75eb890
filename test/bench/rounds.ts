import { type BrokerSetup, startBrokers } from "./brokers.ts";
import type { Place } from "./contenders/contender.ts";
import { installPeers } from "./install-peers.ts";
import { spread, type Spread } from "./stats.ts";

export interface Measurement {
  readonly name: string;
  readonly unit: string;
  readonly value: number;
}

/** Where one sample is taken: on a broker of its own, so that no process carries what another one has left behind. */
export interface Site extends Place {
  /** Of the first broker. */
  readonly brokerPid: number;
  readonly brokerPids: readonly number[];
  /** Of the first broker. */
  readonly monitorUrl: string;
  readonly quick: boolean;
}

/** A ratio or a difference, computed within each round. The median over the rounds is reported. */
export interface Figure<Contender extends string = string> {
  readonly name: string;
  of(this: void, value: (contender: Contender, name: string) => number): number;
}

/** A figure that must hold. */
export interface Bar<Contender extends string = string> extends Figure<Contender> {
  readonly is: "at least" | "at most";
  readonly bar: number;
  /** Judge the worst round instead of the median one. */
  readonly everyRound?: boolean;
}

/** A figure that is printed beside what is aimed at. A miss does not fail the run. */
export interface Target<Contender extends string = string> extends Figure<Contender> {
  readonly is: "at least" | "at most";
  readonly target: number;
}

export interface Bench<Contender extends string = string> {
  readonly contenders: readonly Contender[];
  /** What the contenders' names stand for, where they are not those of `contenders/`. */
  readonly legend?: Readonly<Record<string, string>>;
  /** A contender needs what the one before it has measured: their order does not rotate. */
  readonly inOrder?: boolean;
  readonly rounds: { readonly full: number; readonly quick: number };
  /** Contenders that take part only in the first round, to save time. */
  readonly once?: readonly Contender[];
  /** Like `once`, with the number of rounds in which a contender takes part. */
  readonly firstRounds?: Readonly<Partial<Record<Contender, number>>>;
  readonly bars: readonly (Bar<Contender> | Target<Contender> | Figure<Contender>)[];
  /** What a contender runs on. Default: one broker with nats-server's own flush interval. */
  brokers?(contender: Contender): BrokerSetup | undefined;
  /** Measures one contender once, with processes of its own, warmed up. */
  sample(contender: Contender, site: Site): Promise<readonly Measurement[]>;
}

export interface Case extends Spread {
  readonly name: string;
  readonly contender: string;
  readonly unit: string;
}

export interface Ratio {
  readonly name: string;
  /** Null when a contender that it needs is missing. */
  readonly value: number | null;
  /** Absent from a figure that is only reported. */
  readonly bar?: number;
  readonly target?: number;
  /** Whether the target is reached. */
  readonly met?: boolean;
  readonly ok: boolean;
}

export interface Outcome {
  readonly broker: string;
  /** Absent from older records. */
  readonly rounds?: number;
  /** The contenders that took part only in the first round. */
  readonly once?: readonly string[];
  readonly cases: readonly Case[];
  readonly ratios: readonly Ratio[];
  readonly missing: readonly { readonly contender: string; readonly reason: string }[];
}

/** Contenders whose packages are installed on demand. */
const PEERS = /^(moleculer|ai-sdk|restate|dbos)/;

/** One round's measurements: contender → case → measurement. */
type Round = Map<string, Map<string, Measurement>>;

/**
 * Takes every contender's sample once a round, in an order that rotates, so that whatever else the machine does
 * meets all of them alike. A contender that fails is left out from there on, and no bar that needs it holds.
 */
export async function runRounds(
  bench: Bench,
  options: { quick: boolean; rounds?: number | undefined; log: (line: string) => void },
): Promise<Outcome> {
  const { quick, log } = options;
  const { once = [] } = bench;
  const roundsOf = (contender: string): number =>
    once.includes(contender) ? 1 : (bench.firstRounds?.[contender] ?? Infinity);
  const missing = new Map<string, string>();
  const peers = bench.contenders.filter((contender) => PEERS.test(contender));
  const unavailable = peers.length === 0 ? undefined : installPeers(log);
  if (unavailable !== undefined) for (const peer of peers) missing.set(peer, unavailable);

  const rounds: Round[] = [];
  const count = options.rounds ?? (quick ? bench.rounds.quick : bench.rounds.full);
  const versions = new Set<string>();
  for (let index = 0; index < count; index += 1) {
    const round: Round = new Map();
    const order = rotated(bench.contenders, bench.inOrder ? 0 : index);
    for (const [place, contender] of order.entries()) {
      if (missing.has(contender) || index >= roundsOf(contender)) continue;
      log(`round ${index + 1} of ${count}: ${contender}`);
      // One after the other, or they would measure each other.
      await using brokers = await startBrokers(bench.brokers?.(contender));
      const { url: servers, version, pids: brokerPids } = brokers;
      versions.add(version);
      try {
        const measurements = await bench.sample(contender, {
          servers,
          namespace: `bench-${index}-${place}`,
          brokerPid: brokerPids[0]!,
          brokerPids,
          monitorUrl: brokers.monitorUrl,
          quick,
        });
        round.set(contender, new Map(measurements.map((one) => [one.name, one])));
      } catch (error) {
        missing.set(contender, error instanceof Error ? error.message : String(error));
        log(`${contender} failed and is left out: ${missing.get(contender)}`);
      }
    }
    rounds.push(round);
  }

  return {
    broker: [...versions].join(", "),
    rounds: count,
    ...(once.length > 0 && { once }),
    cases: bench.contenders.flatMap((contender) => casesOf(contender, rounds)),
    ratios: bench.bars.map((bar) => judge(bar, rounds, roundsOf)),
    missing: [...missing].map(([contender, reason]) => ({ contender, reason })),
  };
}

function rotated<T>(items: readonly T[], by: number): T[] {
  const shift = by % items.length;
  return [...items.slice(shift), ...items.slice(0, shift)];
}

function casesOf(contender: string, rounds: readonly Round[]): Case[] {
  const values = new Map<string, { unit: string; values: number[] }>();
  for (const round of rounds) {
    for (const { name, unit, value } of round.get(contender)?.values() ?? []) {
      const known = values.get(name) ?? { unit, values: [] };
      known.values.push(value);
      values.set(name, known);
    }
  }
  return [...values].map(([name, known]) =>
    Object.assign({ name, contender, unit: known.unit }, spread(known.values)),
  );
}

function judge(
  figure: Bar | Target | Figure,
  rounds: readonly Round[],
  roundsOf: (contender: string) => number,
): Ratio {
  const values = rounds.flatMap((round, index) => {
    const needed: string[] = [];
    const value = figure.of((contender, name) => {
      needed.push(contender);
      return round.get(contender)?.get(name)?.value ?? Number.NaN;
    });
    return needed.some((contender) => index >= roundsOf(contender)) ? [] : [value];
  });
  const measured = values.every((value) => Number.isFinite(value));
  const { median, min, max } = spread(values);
  if ("target" in figure) {
    const { name, is, target } = figure;
    const met = measured && (is === "at least" ? median >= target : median <= target);
    return { name: `${name} (${is})`, value: measured ? median : null, target, met, ok: measured };
  }
  if (!("bar" in figure))
    return { name: figure.name, value: measured ? median : null, ok: measured };
  const { is, bar, everyRound = false } = figure;
  const name = `${figure.name} (${is})`;
  if (!measured) return { name, value: null, bar, ok: false };
  const worst = is === "at least" ? min : max;
  const value = everyRound ? worst : median;
  return { name, value, bar, ok: is === "at least" ? value >= bar : value <= bar };
}
