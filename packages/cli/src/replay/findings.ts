import type { ReplayStep, StepPlace, UnaskedStep } from "@plexus/assistant";
import { risksOf, urgencyOf, type Decision, type Risk } from "./comparing/difference.ts";
import { excerptOf, type Line } from "./excerpt.ts";
import { LineFile, type Place } from "./line-file.ts";
import { Noise } from "./comparing/noise.ts";
import type { Trial } from "./trial.ts";

/** A model step whose replayed reply differs from the recorded reply. `--json` lists these. */
export interface Finding extends StepPlace, Trial, Pick<ReplayStep, "definition" | "feedback"> {
  readonly risks: readonly Risk[];
  readonly recorded: Decision & { readonly costUsd: number | null };
  /** The last messages that the model has read. */
  readonly before: readonly Line[];
  readonly caveats: readonly string[];
}

/** Counts by text, such as the steps for each reason. */
export type Counts = Record<string, number>;

/** Maximum number of distinct reasons that are counted, because every error may differ and the summary must stay short. */
const MAX_REASONS = 10;

/** Counts the steps of a replay, and keeps the changed steps in a temporary file. Memory holds only four numbers for each. */
export class Findings implements Disposable {
  readonly counts = {
    replayed: 0,
    same: 0,
    tools: 0,
    input: 0,
    output: 0,
    cut: 0,
    answer: 0,
    wording: 0,
    risky: 0,
    /** The steps with other words that no judge has read, whatever else differs in them. */
    unjudged: 0,
  };
  readonly noise = new Noise<ReplayStep>();
  readonly #file = LineFile.temporary();
  readonly #index: { urgency: number; order: number; place: Place }[] = [];
  readonly #reasons = { skipped: {} as Counts, failed: {} as Counts, caveats: {} as Counts };
  readonly #cost = { recordedUsd: 0, candidateUsd: 0 };
  readonly #refused = { recorded: 0, repeated: 0 };

  /** @param order the step's place among all steps, so that a report does not depend on which answer came first */
  add(step: ReplayStep, trial: Trial, order: number): void {
    const { conversation, turn, number, definition, feedback, caveats } = step;
    const { difference, candidate, aspects } = trial;
    const { text, calls, costUsd, unpriced, cutOff } = step.recorded;
    const recorded = { text, calls, costUsd: unpriced ? null : costUsd, ...(cutOff && { cutOff }) };
    this.counts.replayed++;
    this.counts[difference]++;
    this.#cost.recordedUsd += recorded.costUsd ?? NaN;
    this.#cost.candidateUsd += candidate.costUsd ?? NaN;
    for (const caveat of caveats) count(this.#reasons.caveats, caveat);
    const risks = risksOf(recorded, candidate);
    if (calls.some((one) => one.refused)) {
      this.#refused.recorded++;
      if (!risks.includes("was-refused")) this.#refused.repeated++;
    }
    if (aspects.some(({ kind }) => kind === "wording")) this.counts.unjudged++;
    this.noise.add(step, trial);
    if (difference === "same") return;
    if (risks.length > 0) this.counts.risky++;
    const before = excerptOf(step.candidate.ask);
    const about = { conversation, turn, number, definition, feedback, caveats };
    const finding: Finding = { ...about, ...trial, risks, recorded, before };
    const urgency = urgencyOf(difference, risks, feedback !== undefined);
    this.#index.push({ urgency, order, place: this.#file.add(finding) });
  }

  addUnasked({ is, why }: Pick<UnaskedStep, "is" | "why">): void {
    count(this.#reasons[is], why);
  }

  /** The figures so far. Null: unknown, or not measured. */
  summary() {
    const { replayed, same, wording } = this.counts;
    const { skipped, failed } = this.#reasons;
    const changed = replayed - same - wording;
    return {
      counts: { ...this.counts, changed, skipped: total(skipped), failed: total(failed) },
      reasons: this.#reasons,
      refused: this.#refused,
      recordedUsd: rounded(this.#cost.recordedUsd),
      candidateUsd: rounded(this.#cost.candidateUsd),
      noise: this.noise.summary(),
    };
  }

  /** Yields the steps whose replayed reply differs from the recorded one, riskiest first. */
  *sorted(most = Infinity): Generator<Finding, void> {
    this.#index.sort((a, b) => b.urgency - a.urgency || a.order - b.order);
    for (const { place } of this.#index.slice(0, most)) yield this.#file.read(place) as Finding;
  }

  [Symbol.dispose](): void {
    this.#file.close(false);
  }
}

/** Rounds a dollar sum to remove floating-point error. Returns null if a price is unknown. */
export function rounded(usd: number): number | null {
  return Number.isNaN(usd) ? null : Number(usd.toFixed(9));
}

export function count(counts: Counts, reason: string): void {
  const isListed = Object.hasOwn(counts, reason) || Object.keys(counts).length < MAX_REASONS;
  const key = isListed ? reason : "other reasons";
  counts[key] = (Object.hasOwn(counts, key) ? counts[key]! : 0) + 1;
}

export function total(counts: Counts): number {
  return Object.values(counts).reduce((sum, one) => sum + one, 0);
}
