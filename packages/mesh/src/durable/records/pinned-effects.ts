import { isMeshError, type EffectRecord, type Scope } from "@plexus/core";
import { EffectRecords } from "./effect-records.ts";
import type { OwnerRecords } from "./owner-records.ts";
import type { EffectAttempt } from "../../runtime/work-records.ts";
import { AttemptRecords } from "./attempt-records.ts";

/** A subscription's event, a stored command or a follower's event. */
interface OpenWork {
  /** Negative for a retried dead letter, which is a queued task and needs no pin. */
  readonly partition: number;
  readonly isStored: boolean;
  /** True if nothing counts the work's deliveries, so that any attempt may be a repeat. */
  readonly isUncounted: boolean;
  readonly isInherited?: boolean;
  /** True if the handler may have run for this work before. */
  readonly repeated: boolean;
  /** The task id under which the records are kept. */
  id(): Promise<string>;
  readonly ended: boolean;
}

/** Keeps the effects of work that is not a task in the task streams. Work without effects costs no request. */
export class PinnedEffects {
  isUsed = false;
  readonly records: OwnerRecords;
  readonly work: OpenWork;
  /** The results that the broker does not keep. They serve the later attempts in this process. */
  readonly unstored: EffectRecord[] = [];
  #pinning: Promise<number> | undefined;

  constructor(records: OwnerRecords, work: OpenWork) {
    this.records = records;
    this.work = work;
  }

  begin(scope: Scope, attempt: EffectAttempt): AttemptRecords {
    return new AttemptRecords(this, scope, attempt);
  }

  wasBegun(): Promise<boolean> | false {
    if (!this.work.isInherited || this.isUsed) return false;
    return this.hasRecords().catch(() => false); // the first effect reads again, and gets the error
  }

  async hasRecords(): Promise<boolean> {
    const { records, work } = this;
    if (this.isUsed || !work.isStored) return this.isUsed;
    const read = async () => records.read(await work.id());
    return (await records.look(read, () => work.ended))?.hasEffects === true;
  }

  /** Opens the records for one attempt. Resolves with undefined if none can be kept. */
  async open(attempt: EffectAttempt): Promise<EffectRecords | undefined> {
    const { records, work } = this;
    const { repeated } = work;
    this.isUsed = true;
    const isStored = work.isStored && records.keepsSecrets();
    const [id, canRecord] = await Promise.all([work.id(), isStored && records.open()]);
    if (!canRecord) return undefined;
    let key;
    try {
      key = await attempt.personalKey?.();
    } catch (error) {
      // A follower skips no event that it has read, so an error would stop it for ever.
      if (isMeshError(error, "FORGOTTEN")) return undefined;
      throw error;
    }
    this.pin();
    const recording = {
      ...attempt,
      submittedAt: 0, // no other work has this id, so no record is left over from any
      repeated,
      key,
      record: <T>(_stream: string, write: () => Promise<T>) => this.write(write),
    };
    return new EffectRecords(records.services, recording, { id });
  }

  /** Keeps the records until {@link unpin}. Nothing waits, because a sweep deletes only old ones. */
  pin(): void {
    const { records, work } = this;
    if (work.partition < 0 || this.#pinning) return;
    this.#pinning = this.write(async () => records.pin(work.partition, await work.id()));
    this.#pinning.catch(() => undefined);
  }

  get isPinned(): boolean {
    return this.#pinning !== undefined;
  }

  /** @param othersNeedPins true if earlier work of the partition is still open, and has records */
  unpin(othersNeedPins = false): void {
    if (this.#pinning === undefined) return;
    const { records, work } = this;
    const remove = async (sequence: number): Promise<void> => {
      if (othersNeedPins) await records.unpinOnly(work.partition, await work.id(), sequence);
      else records.unpin(work.partition, sequence);
    };
    this.#pinning.then(remove).catch(() => undefined);
  }

  /** Retries a write for as long as this process has the work. */
  write<T>(write: () => Promise<T>): Promise<T> {
    return this.records.write(write, () => this.work.ended);
  }
}
