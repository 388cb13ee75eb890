import {
  decodeRecorded,
  isListed,
  readFrame,
  traceIdOf,
  ulidToHex,
  type Envelope,
  type RecordOrigin,
} from "@plexus/core";
import { isTraceparent } from "../../../base/traceparent.ts";
import { readEnvelope } from "../../../runtime/stored-envelope.ts";
import { assertTaskWithinLimits, limitsOf } from "./capability-limits.ts";
import { splitRecords } from "../../dead-letters/reruns.ts";
import { NOTE } from "../negative-ack.ts";
import { readResult } from "../message.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import type { TaskServices } from "../services.ts";
import { inWrittenOrder } from "../values/moved-effects.ts";
import { contentOf, effectOwner } from "../large-values.ts";

/** The trace and parent of a task. Available even if the trace was not sampled. */
export interface TaskOrigin {
  /** The id of the task's trace, as it appears in logs. */
  readonly trace: string;
  /** The task, call or event whose handler submitted the task. */
  readonly parent?: string | undefined;
}

/** A result that a task's handler has recorded with `effect()`. */
export interface RecordedEffect {
  readonly name: string;
  /** When the effect was recorded, in milliseconds since the epoch. */
  readonly at: number;
  readonly value: unknown;
  /** Set if `plexus dlq retry --run` has replaced the record, so that no execution gets it. */
  readonly replaced?: true;
}

const MAX_EFFECTS = 200;

/** Returns a task's trace and parent, or undefined if the task is not queued and has no stored result. */
export async function originOf(
  services: TaskServices,
  id: string,
): Promise<TaskOrigin | undefined> {
  if (limitsOf(services.runtime).size > 0) await assertTaskWithinLimits(services, id);
  const found = await services.store.find(id);
  if (found === undefined) return undefined;
  const { trace, parents } =
    "result" in found ? readResult(found.result) : readEnvelope(found.queued.data);
  return { trace: isTraceparent(trace) ? traceIdOf(trace) : ulidToHex(id), parent: parents?.[0] };
}

/** Returns a task's first 200 effects in recorded order. Rejects with `FORGOTTEN` if their key was destroyed. */
export async function effectsOf(
  services: TaskServices,
  agent: string,
  id: string,
): Promise<RecordedEffect[]> {
  const records = await storedRecords(services, id, MAX_EFFECTS);
  const replaced = new Set(splitRecords(records).retries.flatMap((one) => one.replaced));
  return Promise.all(
    records
      .filter(({ name }) => isListed(name))
      .map(async (record): Promise<RecordedEffect> => {
        const { name, payload, at } = record;
        const clear = await contentOf(services, agent, effectOwner(id, name), payload);
        const value = decodeRecorded(clear);
        return replaced.has(record) ? { name, at, value, replaced: true } : { name, at, value };
      }),
  );
}

/** Reads the names and origins of a task's first records, and leaves their values encoded. */
export async function storedRecords(services: TaskServices, id: string, most: number) {
  const notes = services.runtime.subjects.effect(id, NOTE); // delivery markers, which are no effects
  const stored = await storedEffects(services, id, most);
  return stored
    .filter(({ subject }) => !subject.startsWith(notes))
    .map(({ data, storedAt: at }) => {
      const envelopes: Envelope[] = [];
      readFrame(data, (envelope) => void envelopes.push(envelope));
      const { name, payload } = envelopes[0] ?? readEnvelope(data);
      return { name, payload, at, origin: envelopes[1]?.value as RecordOrigin | undefined };
    });
}

/**
 * Reads a task's first records in the stream of effects. It lists their subjects first, because the
 * broker answers a read by wildcard by scanning the records of all other tasks.
 */
export async function storedEffects(services: TaskServices, id: string, most: number) {
  const { js, store, runtime } = services;
  const subjects = await js.subjects(store.effects, runtime.subjects.effect(id, "*"));
  let stored: StoredMessage[] = [];
  for await (const page of js.lastPages(store.effects, subjects))
    stored = inWrittenOrder([...stored, ...page]).slice(0, most);
  return stored;
}
