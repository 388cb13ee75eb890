// The form in which work keeps the results of its handler's children. A copy stays encrypted as
// the result was, so it tells the readers of that work nothing, and `plexus forget` covers it.
import {
  KINDS,
  MeshError,
  noteId,
  type AwaitedResult,
  type AwaitedResults,
  type EffectRecord,
  type Envelope,
  type RunningStep,
  type Work,
} from "@plexus/core";
import { ifReadable, ignoring } from "../../base/expected-errors.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import { readBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import { keyOf } from "../../runtime/encrypted-task.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { Encrypted } from "../../runtime/trust.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { addressOf } from "../../transport/tasks/task-lane.ts";
import { resultOwner } from "./large-values.ts";
import { INPUT, finalState, readResult, resultFields } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { placeOfThread, wantResult, wantedResult } from "./wanted-results.ts";

/** The id that a submission's key leads to, and the fingerprint of its input. */
export interface KeyedSubmission {
  readonly id: string;
  readonly input: string | undefined;
}

interface Copy {
  readonly id: string;
  readonly agent: string;
  readonly input: string | undefined;
  readonly endedAt: number;
  readonly envelope: Uint8Array | Encrypted;
  /** True if the task had not ended. The envelope then has the error for a lost result. */
  readonly isPlaceholder?: boolean;
}

/** The longest time for which a result is lost with its waiter's process. */
const GRACE_MS = 10_000;
/** How long a running handler may ignore a child, before its work looks for the result. */
const UNAWAITED_MS = 600_000;

/** The awaited results of the running node and of the running handler. */
export function waitersOf(work: Work): readonly AwaitedResults[] {
  return [work.step?.results, work.execution?.awaited()].filter((one) => !!one);
}

/** A task, with the work that has submitted it or waits for it. */
export interface Child {
  readonly id: string;
  readonly submission: KeyedSubmission | undefined;
  readonly waiters: readonly AwaitedResults[];
  readonly services: TaskServices;
}

/** Gives a result, as it has come from the broker, to the work that has awaited it. */
export function keepResult(child: Child, result: Envelope): void {
  const graceMs = graceOf(child, GRACE_MS);
  for (const waiter of child.waiters) waiter.add(child.id, toKeep(child, result), graceMs);
}

/** Has the work look for a child's result if it is interrupted, or runs for long without that. */
export function expectResult({ step }: Work, child: Child, isAwaited: boolean): void {
  const graceMs = graceOf(child, isAwaited ? GRACE_MS : UNAWAITED_MS);
  for (const waiter of child.waiters) {
    const node = waiter === step?.results ? step.name : undefined;
    waiter.add(child.id, () => lookUp(child, waiter, node), graceMs);
  }
}

/**
 * For a task that has not ended, the work keeps a placeholder and asks for a copy of the result.
 * If nobody makes that copy, the placeholder keeps the task from running again.
 */
async function lookUp(child: Child, waiter: AwaitedResults, node: RunningStep | undefined) {
  const { id, services } = child;
  const found = await services.retryUntilDecided(() => services.store.find(id));
  if (found === undefined) return undefined;
  if ("result" in found) return toKeep(child, readResult(found.result));
  const home = node ? [placeOfThread(services.runtime, node)] : await waiter.home();
  if (home) {
    await services
      .retryUntilDecided(() => wantResult(services, id, home))
      .catch((err: unknown) =>
        services.runtime.log.warn(
          { err, task: id },
          "this task's result may expire before its parent reads it",
        ),
      );
    // The task may have ended, and its last host may have stopped, before the marker was stored.
    const result = await services.retryUntilDecided(() => services.store.result(id));
    if (result) return toKeep(child, readResult(result));
  }
  const { agent, capability } = addressOf(found.queued.subject);
  const name = `${agent}.${capability}`;
  const text = `Task ${id} of ${name} has ended, and its result was deleted before this work could read it. To run that task again, give it another key, or retry the dead letter of a task or a listener with --drop-failures.`;
  const error = new MeshError("NO_VALUE", text);
  const fields = resultFields({ id, client: "", name }, "", { error }, 1);
  // The next encoding overwrites the payload's buffer, and the copy is stored later.
  const lost = { ...fields, payload: Uint8Array.from(fields.payload) } as Envelope;
  return { ...toKeep(child, lost, true), version: 0, isFailure: false };
}

function toKeep(child: Child, result: Envelope, isOpen = false): AwaitedResult {
  const { id, services, submission } = child;
  // A placeholder has ids of its own, so that the result can be stored beside it.
  const named = (one: string) => (isOpen ? noteId("open", one) : one);
  return {
    ids: submission && submission.id !== id ? [named(id), named(submission.id)] : [named(id)],
    version: result.sentAt,
    isFailure: result.kind !== KINDS.response,
    copy: async () => ({
      ...(await copyOf(services, result, submission?.input)),
      ...(isOpen && { isPlaceholder: true }),
    }),
  };
}

function graceOf({ services }: Child, mostMs: number): number {
  return Math.min(mostMs, (services.store.resultsMs || Infinity) / 4);
}

async function copyOf(services: TaskServices, result: Envelope, input?: string): Promise<Copy> {
  const { trust, subjects, personalKeys } = services.runtime;
  const { kind, id, sender, recipient, name, sentAt, seq } = result;
  const [agent = ""] = name.split(".");
  let { payload } = result;
  if (kind === KINDS.response) {
    // A large value is deleted with its result, so the copy holds the value itself.
    const key = isEncrypted(payload) ? await keyOf(personalKeys, agent, payload) : undefined;
    const clear = key?.decrypt(payload) ?? payload;
    if (isReference(clear)) {
      const content = await readBlob(services, resultOwner(id), clear);
      payload = key?.encrypt(content) ?? content;
    }
  }
  const bytes = envelopeBytes({ kind, id, sender, recipient, name, sentAt, seq, payload });
  const envelope = trust?.encryptLike(subjects.done(id), bytes) ?? bytes;
  return { id, agent, input, endedAt: Math.round(sentAt / 1_000), envelope };
}

/** Finds the copy that an earlier execution of the running work has stored. */
export async function findCopy(
  id: string,
  waiters: readonly AwaitedResults[],
): Promise<Copy | undefined> {
  for (const waiter of waiters) {
    const copy = await waiter.find(id);
    if (copy) return copy as Copy;
  }
  return undefined;
}

/** Returns such a copy, or the placeholder of a task that is gone, as a stored result. */
export async function keptResult(
  services: TaskServices,
  id: string,
  waiters: readonly AwaitedResults[],
): Promise<{ readonly id: string; readonly result: StoredMessage } | undefined> {
  const copy = await findCopy(id, waiters);
  if (copy) return asStored(services, copy);
  const placeholder = await findCopy(noteId("open", id), waiters);
  if (placeholder === undefined) return undefined;
  const found = await services.retryUntilDecided(() => services.store.find(placeholder.id));
  if (found) return undefined;
  const result = await services.retryUntilDecided(() => wantedResult(services, placeholder));
  return result ? { id: placeholder.id, result } : asStored(services, placeholder);
}

/** The task whose failure the record of a copy holds. Undefined for any other result. */
export async function failureIn(services: TaskServices, record: Pick<EffectRecord, "value">) {
  const copy = ifReadable(() => record.value() as Copy);
  const failure = ifReadable(() => {
    const kept = asStored(services, copy!);
    return kept && hasFailed(kept.result)
      ? { ...kept, name: readResult(kept.result).name }
      : undefined;
  });
  if (!failure || !copy?.isPlaceholder) return failure;
  const read = () => wantedResult(services, copy);
  const late = await services.retryUntilDecided(read).catch(ignoring("UNAUTHORIZED"));
  return late && !hasFailed(late) ? undefined : failure;
}

/** A cancellation is no failure here, because somebody has decided that the task shall not run. */
export function hasFailed(result: StoredMessage): boolean {
  return ["failed", "rejected"].includes(finalState(readResult(result)));
}

function asStored({ runtime: { trust, subjects } }: TaskServices, copy: Copy) {
  const { envelope, input, endedAt: storedAt } = copy;
  const data = envelope instanceof Uint8Array ? envelope : trust?.decrypt(envelope);
  const header = (name: string) => (name === INPUT ? input : undefined);
  const subject = subjects.done(copy.id);
  return (
    data && { id: copy.id, result: { subject, sequence: 0, time: "", storedAt, data, header } }
  );
}
