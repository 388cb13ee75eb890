import {
  RECORDS,
  Work,
  decodePayload,
  encodePayload,
  isMeshError,
  readLineage,
  readName,
  writeName,
  type EffectRecord,
  type Scope,
} from "@plexus/core";
import type { Emitted, EmittedEvent, EmittedEvents } from "../../../runtime/sends/emitted-event.ts";
import { packEvents, unpackEvents } from "../../../runtime/sends/packed-events.ts";
import type { EffectRecords } from "../../records/effect-records.ts";

/** The last record of an execution whose handler has succeeded and has emitted events. */
interface Success extends Emitted {
  readonly output: Uint8Array;
  /** The events after their publication. `events` is then empty, so no release publishes any. */
  readonly packed?: Uint8Array;
}

/** The events that a task has emitted. */
export function emittedIn(records: readonly EffectRecord[]): readonly EmittedEvent[] | undefined {
  const outbox = records.find(({ name }) => name === RECORDS.outbox);
  return (outbox?.value() as Success | undefined)?.events;
}

/** Restores a packed outbox. Returns any other record as it is. @param input the task's event */
export function unpacked(record: EffectRecord, input: Uint8Array | undefined): EffectRecord {
  if (record.name !== RECORDS.outbox) return record;
  const { packed, ...success } = record.value() as Success;
  if (packed === undefined) return record;
  const events = unpackEvents(packed, input);
  return { ...record, value: () => ({ ...success, events }) };
}

/**
 * The transactional outbox of a task. The handler's output and events are stored in one record, and only then are the events published.
 * An execution that finds the record skips the handler, so every execution publishes the same events under the same ids.
 */
export class TaskOutbox {
  readonly #records: EffectRecords;
  readonly #success: Success;

  private constructor(records: EffectRecords, success: unknown) {
    this.#records = records;
    this.#success = success as Success;
  }

  /** Returns the outbox that an earlier execution has stored, if there is one. */
  static find(records: EffectRecords): TaskOutbox | undefined {
    const found = records.loaded?.find(({ name }) => name === RECORDS.outbox);
    return found && new TaskOutbox(records, found.value());
  }

  /** Stores an outbox. If another execution was faster, resolves with the outbox of that one. */
  static async store(
    records: EffectRecords,
    prefix: string,
    value: unknown,
    events: readonly EmittedEvent[],
  ): Promise<TaskOutbox> {
    const output = new Uint8Array(encodePayload(value));
    const own: Success = { prefix, at: Date.now(), events, output };
    return new TaskOutbox(records, await records.keepFirst(RECORDS.outbox, own));
  }

  /** Publishes the events, and resolves with the handler's output. A timeout or cancel comes too late to stop that. */
  async publish(publisher: EmittedEvents, scope: Scope): Promise<unknown> {
    const { events } = this.#success;
    const counts = this.#publishedBefore();
    const wasAdmitted = counts.length > 0;
    const work = new Work(scope);
    const lineages = await work.run(() => publisher.admit(work, events, wasAdmitted));
    const hasBudget = typeof scope.lineage === "object" && readLineage(scope.lineage).limits;
    // Record the admission, or a budget could refuse the rest of the events after a crash.
    if (!wasAdmitted && hasBudget) await this.#notePublished(0);
    const from = Math.max(0, ...counts);
    let published = from;
    try {
      await work.run(async () => {
        for await (published of publisher.publish(work, this.#success, lineages, from))
          if (isMeshError(scope.canceled, "FORGOTTEN")) throw scope.canceled;
      });
    } catch (error) {
      // A dead letter may be retried when the topics have forgotten the ids or the events, so record how far this execution came.
      if (published > from) await this.#notePublished(published);
      throw error;
    }
    return decodePayload(this.#success.output);
  }

  /** Shrinks the record once its events are published, because only a replay reads them then. */
  pack(input: Uint8Array): void {
    const { events, output } = this.#success;
    const packed = packEvents(events, input, output.length);
    if (packed) this.#records.replace(RECORDS.outbox, { events: [], output, packed });
  }

  #notePublished(count: number): Promise<unknown> {
    return this.#records.keepFirst(writeName({ kind: "published", id: String(count) }), count);
  }

  #publishedBefore(): number[] {
    const counts = this.#records.loaded?.filter(({ name }) => readName(name).kind === "published");
    return counts?.map((record) => record.value() as number) ?? [];
  }
}
