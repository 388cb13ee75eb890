import type { Station } from "./station.ts";

/** Classifies an incoming event as new, replayed or duplicate. */
export type Turn =
  /** Handle the event and record its latency. */
  | "new"
  /** Handle the event again after a restart. The previous process has already recorded its latency. */
  | "known"
  /** Skip the event, which the broker has stored twice. */
  | "repeated";

/** Tracks the sequence numbers on the subjects of one input topic, to detect duplicates, gaps and the end of all subjects. */
export class Inflow {
  readonly #station: Pick<Station, "handled" | "duplicates" | "missing">;
  readonly #endsExpected: number;
  /** The next expected sequence number of each subject. */
  readonly #next = new Map<string, number>();
  #ends = 0;

  /** @param endsExpected the number of subjects, each of which sends one end marker */
  constructor(station: Pick<Station, "handled" | "duplicates" | "missing">, endsExpected: number) {
    this.#station = station;
    this.#endsExpected = endsExpected;
  }

  take(subject: string, { kind, number }: { kind: string; number: number }): Turn {
    const { handled, duplicates, missing } = this.#station;
    const next = this.nextOf(subject);
    if (number < next) {
      duplicates.value += 1;
      return "repeated";
    }
    missing.value += number - next;
    this.#next.set(subject, number + 1);
    if (kind === "end") this.#ends += 1;
    if (number < (handled.get(subject) ?? 0)) return "known";
    handled.set(subject, number + 1);
    return "new";
  }

  nextOf(subject: string): number {
    return this.#next.get(subject) ?? 0;
  }

  get ended(): boolean {
    return this.#ends >= this.#endsExpected;
  }
}
