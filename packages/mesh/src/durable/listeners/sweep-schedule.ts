const SWEEP_MS = 2_000; // plus 1 ms for each key, because a sweep lists the whole queue
const IDLE_SWEEP_MS = 30_000; // without tasks, a sweep only finds a retry that was not announced
const SETTLE_MS = 200; // a key's retries may be queued in any order, so wait for the others

/** Decides when a task machine sweeps: at its start, periodically, and one sweep at a time. */
export class SweepSchedule {
  #isSweeping = false;
  #endedAt = -Infinity;
  #wantedAt = Infinity;

  /** Begins a sweep and returns true if one is due. */
  begin(now: number, tasks: number, keys: number): boolean {
    const pauseMs = tasks === 0 ? IDLE_SWEEP_MS : SWEEP_MS;
    const dueAt = Math.min(this.#endedAt + pauseMs, this.#wantedAt) + keys;
    if (this.#isSweeping || now < dueAt) return false;
    this.#isSweeping = true;
    this.#wantedAt = Infinity;
    return true;
  }

  end(now: number): void {
    this.#isSweeping = false;
    this.#endedAt = now;
  }

  /** Brings the next sweep forward, because there is a retry to find. */
  hurry(now: number): void {
    this.#wantedAt = Math.min(this.#wantedAt, now + SETTLE_MS);
  }
}
