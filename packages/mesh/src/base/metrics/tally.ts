/** The period that figures cover: the last 60 to 70 seconds, or the whole lifetime of each instance. */
export type FigurePeriod = "minute" | "lifetime";

/** Work counts and timings in the form that is sent to other processes. `timed` excludes work that was refused before it started. */
export type Counts = [
  count: number,
  errors: number,
  timed: number,
  sumMs: number,
  maxMs: number,
  bytesIn: number,
  bytesOut: number,
];

export const SLOT_MS = 10_000;
/** The number of completed 10 s counting intervals that are kept, in addition to the current interval. */
export const SLOTS = 6;
const MAX_MS = 4;

export const noCounts = (): Counts => [0, 0, 0, 0, 0, 0, 0];

export function addCounts(sum: Counts, more: Counts): Counts {
  for (let i = 0; i < sum.length; i++)
    sum[i] = i === MAX_MS ? Math.max(sum[i], more[i]) : sum[i]! + more[i]!;
  return sum;
}

/** Counts one kind of work in time slots. Counting reads no clock and allocates nothing, because a timer rotates the slots. */
export class Tally {
  #count = 0;
  #errors = 0;
  #timed = 0;
  #sumMs = 0;
  #maxMs = 0;
  #bytesIn = 0;
  bytesOut = 0;
  readonly #slots: (Counts | undefined)[] = [];
  readonly #earlier = noCounts();

  /** @param ms the duration, or undefined for refused work, which must not affect the timing statistics */
  add(ms: number | undefined, failed: boolean, bytesIn: number): void {
    this.#count++;
    this.#bytesIn += bytesIn;
    if (failed) this.#errors++;
    if (ms === undefined) return;
    this.#timed++;
    this.#sumMs += ms;
    if (ms > this.#maxMs) this.#maxMs = ms;
  }

  /** How much work has ended in the current 10 s counting interval, and how much of it has failed. */
  get latest(): readonly [count: number, errors: number] {
    return [this.#count, this.#errors];
  }

  turn(): void {
    this.#slots.push(this.#count + this.bytesOut > 0 ? this.#filling() : undefined);
    this.#count = this.#errors = this.#timed = this.#sumMs = this.#maxMs = 0;
    this.#bytesIn = this.bytesOut = 0;
    const oldest = this.#slots.length > SLOTS && this.#slots.shift();
    if (oldest) addCounts(this.#earlier, oldest);
  }

  over(period: FigurePeriod): Counts {
    const sum = this.#filling();
    for (const slot of this.#slots) if (slot) addCounts(sum, slot);
    return period === "lifetime" ? addCounts(sum, this.#earlier) : sum;
  }

  #filling(): Counts {
    return [
      this.#count,
      this.#errors,
      this.#timed,
      this.#sumMs,
      this.#maxMs,
      this.#bytesIn,
      this.bytesOut,
    ];
  }
}
