// The form in which work keeps the results that its handler has awaited. A copy stays encrypted as
// the result was, so it tells the readers of that work nothing, and `plexus forget` covers it.
import {
  KINDS,
  runningNode,
  type AwaitedResults,
  type EffectRecord,
  type Envelope,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import { readBlob } from "../../data/blobs/blob.ts";
import { isReference } from "../../data/blobs/reference.ts";
import { keyOf } from "../../runtime/encrypted-task.ts";
import { currentScope } from "../../runtime/handler-context.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import type { Encrypted } from "../../runtime/trust.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { resultOwner } from "./large-values.ts";
import { INPUT, finalState, readResult } from "./message.ts";
import type { TaskServices } from "./services.ts";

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
}

/** The longest time for which a result is lost with its waiter's process. */
const GRACE_MS = 10_000;

/** The awaited results of the running node and of the running handler. */
export function runningWaiters(): AwaitedResults[] {
  return [runningNode.results(), currentScope()?.awaited()].filter((one) => !!one);
}

/** Gives a result, as it has come from the broker, to the work that has awaited it. */
export function keepResult(
  services: TaskServices,
  waiters: readonly AwaitedResults[],
  result: Envelope,
  submission: KeyedSubmission | undefined,
): void {
  const { id, sentAt: version } = result;
  const graceMs = Math.min(GRACE_MS, (services.store.resultsMs || Infinity) / 4);
  const ids = submission && submission.id !== id ? ([id, submission.id] as const) : ([id] as const);
  const copy = () => copyOf(services, result, submission?.input);
  const isFailure = result.kind !== KINDS.response;
  for (const waiter of waiters) waiter.add({ ids, version, isFailure, graceMs, copy });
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
export async function findCopy(id: string, waiters = runningWaiters()): Promise<Copy | undefined> {
  for (const waiter of waiters) {
    const copy = await waiter.find(id);
    if (copy) return copy as Copy;
  }
  return undefined;
}

/** Returns such a copy in the form of a stored result, with the id of its task. */
export async function keptResult(
  services: TaskServices,
  id: string,
  waiters?: AwaitedResults[],
): Promise<{ readonly id: string; readonly result: StoredMessage } | undefined> {
  const copy = await findCopy(id, waiters);
  return copy && asStored(services, copy);
}

/** The task whose failure the record of a copy holds. Undefined for any other result. */
export function failureIn(services: TaskServices, record: Pick<EffectRecord, "value">) {
  return ifReadable(() => {
    const kept = asStored(services, record.value() as Copy);
    return kept && hasFailed(kept.result)
      ? { ...kept, name: readResult(kept.result).name }
      : undefined;
  });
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
