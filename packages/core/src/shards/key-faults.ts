/** When {@link KeyFaults} finds that an owner fails a command, and that it works again. Times in ms. */
const FAILED_KEYS = 3;
const FAILED_SHARE = 0.3;
const MEMORY = 16; // outcomes that the share looks back on
const FOR_MS = 300; // so that keys that work have their say, too
const SOUND_STREAK = 10;
const CALM_MS = 5_000; // without a failure, where few commands come
const TRIAL_KEYS = 2;
const BRIEF_CALM_MS = 300; // a busy owner that fails every other command has ten successes in a row each second
const MAX_KEYS = 1_000;

/** Where a command was executed. */
export interface CommandPlace {
  readonly key: string;
  readonly partition: number;
  /** The partition has come from an owner that fails the command, too, and it has not succeeded here since. */
  readonly suspect: boolean;
}

/**
 * Judges by what becomes of one command of an entity whether its owner fails it, or single keys do. Pure: told the time, in ms. A key
 * that fails again and again counts once, and so does whatever is wrong with one partition: it would fail elsewhere, too.
 */
export class KeyFaults {
  /** How many partitions the owner has. */
  readonly #owned: () => number;
  /** Keys whose last command has failed. */
  readonly #failed = new Map<string, CommandPlace>();
  #open = false;
  #trying = false;
  /** Of the last outcomes that were failures. */
  #share = 0;
  #outcomes = 0;
  /** Successes since a key failed that had not before. */
  #streak = 0;
  #streakMs = 0;
  #firstMs: number | undefined;
  #heardMs = -Infinity;
  /** What began before says nothing about what is now. */
  #changedMs = -Infinity;

  constructor(owned: () => number) {
    this.#owned = owned;
  }

  /** The owner fails the command. */
  get open(): boolean {
    return this.#open;
  }

  /** More fails here than what has failed at the owner before, too. */
  get isOwn(): boolean {
    return this.#isSpread(FAILED_KEYS, true);
  }

  /** Nothing that it remembers matters any more. */
  get sound(): boolean {
    return !this.#open && this.#failed.size === 0 && this.#streak >= MEMORY;
  }

  /** When a command last ended. */
  get heardMs(): number {
    return this.#heardMs;
  }

  /** In a trial, it has failed again. */
  get failsAgain(): boolean {
    return this.#trying && this.#isSpread(TRIAL_KEYS);
  }

  /**
   * Takes note of a command that has ended.
   * @returns true if that has changed the verdict
   */
  note(failed: boolean, startedMs: number, nowMs: number, place: CommandPlace): boolean {
    if (startedMs < this.#changedMs) return false;
    this.#heardMs = nowMs;
    if (!failed || !this.#failed.has(place.key)) this.#count(failed, nowMs, place);
    else if (!this.#trying) this.#streak = 0;
    if (this.#open) {
      if (!this.#works(nowMs)) return false;
      this.close(nowMs);
      return true;
    }
    if (!failed || nowMs - this.#firstMs! < FOR_MS) return false;
    if (this.#share < FAILED_SHARE || !this.#isSpread(FAILED_KEYS)) return false;
    this.#open = true;
    this.#streak = 0;
    return true;
  }

  /** Forgets what was, to find out whether the owner still fails. */
  try(nowMs: number): void {
    this.#begin(nowMs);
    this.#trying = true;
  }

  /** The owner counts as one that works. */
  close(nowMs: number): void {
    this.#begin(nowMs);
    this.#open = false;
  }

  #begin(nowMs: number): void {
    this.#failed.clear();
    this.#trying = false;
    this.#share = 0;
    this.#outcomes = 0;
    this.#streak = 0;
    this.#firstMs = undefined;
    this.#changedMs = nowMs;
  }

  #count(failed: boolean, nowMs: number, place: CommandPlace): void {
    this.#firstMs ??= nowMs;
    this.#outcomes++;
    this.#share += ((failed ? 1 : 0) - this.#share) / Math.min(this.#outcomes, MEMORY);
    if (!failed) {
      this.#failed.delete(place.key);
      if (this.#streak++ === 0) this.#streakMs = nowMs;
      return;
    }
    this.#streak = 0;
    if (this.#failed.size < MAX_KEYS) this.#failed.set(place.key, place);
  }

  #works(nowMs: number): boolean {
    const calmMs = this.#trying || this.#streak >= SOUND_STREAK ? BRIEF_CALM_MS : CALM_MS;
    return this.#streak > 1 && nowMs - this.#streakMs >= calmMs;
  }

  /** So many keys fail, in more than one partition if the owner has more. */
  #isSpread(keys: number, own = false): boolean {
    if (this.#failed.size < keys) return false;
    const places = [...this.#failed.values()].filter(({ suspect }) => !own || !suspect);
    const partitions = new Set(places.map(({ partition }) => partition));
    return places.length >= keys && (this.#owned() < 2 || partitions.size > 1);
  }
}
