import { Effects, asRecorded } from "@plexus/core";
import type { EffectKey, EffectOptions, EffectRecord, NewEffect, RecordOrigin } from "@plexus/core";

export type Effect = <T>(
  key: EffectKey | string,
  run: (key: string) => T | Promise<T>,
  options?: EffectOptions,
) => Promise<T>;

/** One piece of work, whose executions share their records. */
export class Work {
  readonly records: EffectRecord[] = [];
  /** The idempotency keys of the functions that have run. */
  readonly ran: string[] = [];

  keep(name: string, value: unknown, origin?: RecordOrigin): unknown {
    const kept = asRecorded(value);
    this.records.push({ name, origin, value: () => asRecorded(kept) });
    return asRecorded(kept);
  }

  async execute<T>(handler: (effect: Effect) => Promise<T>): Promise<T> {
    const earlier = [...this.records];
    const write = async (name: string, value: unknown) => this.keep(name, value);
    const effects = new Effects({ earlier: () => earlier, copy: asRecorded, write });
    const carryOut = async (one: NewEffect) => {
      await one.prepare?.();
      const value = await one.run(one.id);
      return this.keep(one.id, value, one.finished!());
    };
    const effect: Effect = (key, run, options) =>
      effects.effect(key, (id) => (this.ran.push(id), run(id)), carryOut, options);
    const [outcome] = await Promise.allSettled([handler(effect)]);
    if (effects.broken) throw effects.broken;
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
  }
}
