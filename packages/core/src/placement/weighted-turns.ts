import type { Candidate, Picker } from "./candidate.ts";
import { effectiveWeight } from "./ring.ts";

interface Slot {
  readonly candidate: Candidate;
  readonly index: number;
  /** The offset of the candidate's round-robin credit, which is `base + picks × weight`. The candidate with the most credit is next. */
  base: number;
}

/** The candidates of one weight. They gain credit at the same rate, so the next in rotation always has the most. */
interface Row {
  readonly weight: number;
  readonly seats: Slot[];
  next: number;
}

/**
 * Smooth weighted round robin, as in nginx: heavy instances are spread out, never picked in bursts. A pick takes one step for
 * each different weight, however many instances have it.
 */
export function weightedTurns(): Picker {
  let members: readonly Candidate[] | undefined;
  let rows: Row[] = [];
  let total = 0;
  let picks = 0;

  const reseat = (candidates: readonly Candidate[]): void => {
    const credits = new Map<string, number>();
    for (const { weight, seats } of rows) {
      for (const { candidate, base } of seats) credits.set(candidate.id, base + picks * weight);
    }
    const all = candidates.map((candidate, index) => ({
      candidate,
      index,
      base: credits.get(candidate.id) ?? 0,
    }));
    rows = [...Map.groupBy(all, ({ candidate }) => effectiveWeight(candidate))].map(
      ([weight, seats]) => ({ weight, seats: seats.toSorted((a, b) => b.base - a.base), next: 0 }),
    );
    total = rows.reduce((sum, { weight, seats }) => sum + weight * seats.length, 0);
    picks = 0;
    members = candidates;
  };

  return (candidates) => {
    if (candidates !== members) reseat(candidates);
    picks++;
    let best = rows[0]!;
    let most = -Infinity;
    for (const row of rows) {
      const { base, index } = row.seats[row.next]!;
      const credit = base + picks * row.weight;
      if (credit > most || (credit === most && index < best.seats[best.next]!.index)) {
        best = row;
        most = credit;
      }
    }
    const seat = best.seats[best.next]!;
    seat.base -= total;
    best.next = (best.next + 1) % best.seats.length;
    return seat.candidate;
  };
}
