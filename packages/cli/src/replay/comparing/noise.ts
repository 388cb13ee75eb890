import { KINDS, isChange, type Aspect } from "./difference.ts";

/** How the two replies of a step differ from their references. `repeated`: the baseline is the candidate, compared with itself. */
export interface Pair<Kind = Aspect["kind"]> {
  readonly aspects: readonly Aspect<Kind>[];
  readonly baseline?: {
    readonly aspects: readonly Aspect<Kind>[];
    readonly by: "recorded" | "repeated";
  };
}

/** The steps in which the candidate, the baseline or both differ in one aspect. An empty `of` stands for all aspects of the kind. */
interface Tally<Step, Kind> extends Aspect<Kind> {
  candidate: number;
  baseline: number;
  both: number;
  /** The first steps in which only the candidate differs. */
  readonly suspects: Step[];
}

/** The counts and the confirmations may each raise a false alarm this often, which makes under 5 % of replays. */
const SIGNIFICANCE = 0.025;
/** The number of aspects of each kind whose steps are asked again. */
const MAX_DOUBTFUL = 3;
/** A confirmation is given up after this many pairs in a row in which both sides agree. */
const MAX_TIES = 8;
const MAX_SUSPECTS = 3;
/** Bounds the memory if a model invents the keys of an object. Further fields count only towards their kind. */
const MAX_ASPECTS = 300;

/** Tells changes from chance. Each aspect is tested against its own noise, so that one which always varies hides no other. */
export class Noise<Step, Kind extends string = Aspect["kind"]> {
  readonly #steps = { steps: 0, changed: 0, repeated: 0 };
  readonly #tallies = new Map<string, Tally<Step, Kind>>();
  #confirmed: { readonly tally: Tally<Step, Kind>; readonly chance: number } | undefined;
  readonly #kinds: readonly string[];

  constructor(kinds: readonly string[] = KINDS) {
    this.#kinds = kinds;
  }

  add(step: Step, { aspects, baseline }: Pair<Kind>): void {
    if (baseline === undefined) return;
    const [changed, varied] = [this.#talliesOf(aspects), this.#talliesOf(baseline.aspects)];
    this.#steps.steps++;
    this.#steps.changed += Number(varied.size > 0);
    this.#steps.repeated += Number(baseline.by === "repeated");
    for (const tally of varied) tally.baseline++;
    for (const tally of changed) {
      tally.candidate++;
      if (varied.has(tally)) tally.both++;
      else if (tally.suspects.length < MAX_SUSPECTS) tally.suspects.push(step);
    }
  }

  /**
   * Counts cannot tell a change in a few steps from a rare slip of the model. So if they prove nothing, this asks such steps again. A
   * change is confirmed if the candidate keeps making it, and the baseline never makes it alone.
   */
  async confirm(askAgain: (step: Step, round: number) => Promise<Pair<Kind>>): Promise<void> {
    if (this.summary()?.exceeded !== false) return;
    const ranked = [...this.#tallies.values()]
      .filter(({ of, candidate, baseline }) => of !== "" && candidate > baseline)
      .toSorted(
        (a, b) => b.candidate / (b.baseline ** 2 + 1) - a.candidate / (a.baseline ** 2 + 1),
      );
    const doubtful = this.#kinds.flatMap((kind) =>
      ranked.filter((one) => one.kind === kind).slice(0, MAX_DOUBTFUL),
    );
    let round = 0;
    for (const tally of doubtful) {
      for (let [wins, ties, at] = [0, 0, 0]; ties < MAX_TIES;) {
        const { aspects, baseline } = await askAgain(
          tally.suspects[at % tally.suspects.length]!,
          ++round,
        );
        // Without a recorded definition, the slip may be in the record. Only a candidate that never varies rules that out.
        if (baseline!.by === "repeated" && this.#hasVaried(tally)) break;
        const lead =
          Number(this.#talliesOf(aspects).has(tally)) -
          Number(this.#talliesOf(baseline!.aspects).has(tally));
        if (lead < 0) break;
        [wins, ties, at] = lead > 0 ? [wins + 1, 0, at] : [wins, ties + 1, at + 1];
        const chance = chanceOf(wins, 0) * doubtful.length;
        if (chance >= SIGNIFICANCE) continue;
        this.#confirmed = { tally, chance };
        return;
      }
    }
  }

  /** Null if no step has a baseline. `aspects` has the least likely first. */
  summary() {
    if (this.#steps.steps === 0) return null;
    const all = [...this.#tallies.values()].filter((one) => one.candidate + one.baseline > 0);
    // Bonferroni's correction, over the aspects that have enough steps to reach significance at all.
    const tests = all.filter(
      (one) => chanceOf(one.candidate + one.baseline - 2 * one.both, 0) < SIGNIFICANCE,
    );
    const aspects = all
      .map((tally) => {
        const { kind, of, candidate, baseline, both } = tally;
        const byCounts = chanceOf(candidate - both, baseline - both) * Math.max(1, tests.length);
        const chance = Math.min(
          byCounts,
          tally === this.#confirmed?.tally ? this.#confirmed.chance : 1,
        );
        return { kind, of, candidate, baseline, chance, exceeded: chance < SIGNIFICANCE };
      })
      .toSorted((a, b) => a.chance - b.chance);
    const { chance = 1, exceeded = false } = aspects[0] ?? {};
    return { ...this.#steps, chance, exceeded, aspects };
  }

  /** A model that varies in its choice of any tool may have slipped with this one. */
  #hasVaried(tally: Tally<Step, Kind>): boolean {
    return (tally.kind === "tools" ? this.#tallies.get("tools ")! : tally).baseline > 0;
  }

  #talliesOf(aspects: readonly Aspect<Kind>[]): Set<Tally<Step, Kind>> {
    const found = new Set<Tally<Step, Kind>>();
    for (const { kind, of } of aspects.filter((one) => isChange(one.kind))) {
      for (const part of [of, ""]) {
        const key = `${kind} ${part}`;
        const fits = part === "" || kind === "tools" || this.#tallies.size < MAX_ASPECTS;
        if (fits && !this.#tallies.has(key))
          this.#tallies.set(key, {
            kind,
            of: part,
            candidate: 0,
            baseline: 0,
            both: 0,
            suspects: [],
          });
        if (this.#tallies.has(key)) found.add(this.#tallies.get(key)!);
      }
    }
    return found;
  }
}

/**
 * McNemar's exact test, one-sided. If the candidate were no different from the baseline, a step that only one of them changes would be
 * the candidate's half of the time. Returns the probability of at least `onlyCandidate` such steps.
 */
export function chanceOf(onlyCandidate: number, onlyBaseline: number): number {
  const steps = onlyCandidate + onlyBaseline;
  // In logarithms, because 2 ** -steps is 0 beyond 1,074 steps.
  let logTerm = -steps * Math.LN2;
  let sum = 0;
  for (let count = 0; count <= onlyBaseline; count++) {
    sum += Math.exp(logTerm);
    logTerm += Math.log((steps - count) / (count + 1));
  }
  return Math.min(1, sum);
}
