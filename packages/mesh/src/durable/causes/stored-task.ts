import { RECORDS, decodePayload, decodeRecorded, escapeKey } from "@plexus/core";
import { inWords } from "../../runtime/encrypted-task.ts";
import { SHARDS, parseShards } from "../../runtime/sends/question-shards.ts";
import type { LoggedSend } from "../../runtime/sends/send-log.ts";
import { LEDGER, TaskLedger, type LedgerState } from "../../runtime/sends/task-ledger.ts";
import { readEnvelope } from "../../runtime/stored-envelope.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { clearLetter, describeLetter, summarize } from "../dead-letters/dead-letter.ts";
import { findLetter } from "../dead-letters/dead-letters.ts";
import { assertWithinLimits } from "../tasks/search/capability-limits.ts";
import { storedEffects } from "../tasks/search/task-causes.ts";
import { ofLetter } from "../tasks/search/task-digest.ts";
import { findRun } from "../tasks/host-query.ts";
import { contentOf, effectOwner } from "../tasks/large-values.ts";
import { HISTORY, parseHistory, readResult } from "../tasks/message.ts";
import type { TaskServices } from "../tasks/services.ts";
import { clearStatus, endedStatus, queuedStatus, type TaskStatus } from "../tasks/status.ts";

/** A task's result, or else its queued message, or else its dead letter. */
export interface StoredTask {
  readonly services: TaskServices;
  readonly message: StoredMessage;
  readonly isResult: boolean;
  readonly status: TaskStatus;
  /** The task, call or event whose handler has submitted the task. */
  readonly parent: string | undefined;
}

export async function readTask(
  services: TaskServices,
  id: string,
): Promise<StoredTask | undefined> {
  const { store, runtime } = services;
  if (!/^\w{26}$/.test(id)) return undefined; // a header that anyone can write has named it
  // Read the queue first, so that a task that ends meanwhile is not missed.
  const queued = await store.queued(id);
  const result = await store.result(id);
  const message = result ?? queued ?? (await findLetter(services, id));
  if (message === undefined) return undefined;
  let status;
  if (result) status = endedStatus(result);
  else status = queued ? queuedStatus(queued, undefined) : ofLetter(summarize(message));
  assertWithinLimits(runtime, status);
  return {
    services,
    message,
    isResult: result !== undefined,
    status: await clearStatus(runtime.personalKeys, status),
    parent: (result ? readResult(result) : readEnvelope(message.data)).parents?.[0],
  };
}

/** The ledger in a task's own message. Undefined if it has none. */
export function ledgerOf({ message }: StoredTask): LedgerState | undefined {
  const header = message.header(LEDGER);
  return header ? new TaskLedger(header).state : undefined;
}

/** The inbox's shards with a task's questions. Undefined if they are not all known. */
export async function shardsOf({ services, message, status }: StoredTask) {
  if ((status.endedAt ?? status.dueAt) !== undefined) return parseShards(message.header(SHARDS));
  return parseShards((await findRun(services.runtime, status.id))?.shards);
}

/** Adds the copies on a task's effects, which are newer while the task runs or after a cancel. */
export async function latestLedgerOf({ services, message, status }: StoredTask) {
  const ledger = new TaskLedger(message.header(LEDGER));
  for (const one of await storedEffects(services, status.id, Infinity))
    ledger.merge(one.header(LEDGER));
  return ledger.state;
}

/** A task's failed attempts, and its input if its message still has that. */
export async function contentsOf({ services, message, status, isResult }: StoredTask) {
  if (!isResult) return clearLetter(services, describeLetter(message));
  const clear = parseHistory(message.header(HISTORY)).map((one) =>
    inWords(services.runtime.personalKeys, status.agent, one),
  );
  return { history: await Promise.all(clear), input: undefined };
}

/** A listener's sends, with the values that its log may keep. */
export async function sendsOf({ services, status: { id, agent } }: StoredTask) {
  const { js, store, runtime } = services;
  const { sendLog } = RECORDS;
  const record = await js.last(store.effects, runtime.subjects.effect(id, escapeKey(sendLog)));
  if (record === undefined) return [];
  const { payload } = readEnvelope(record.data);
  const log = decodeRecorded(await contentOf(services, agent, effectOwner(id, sendLog), payload));
  return (log as LoggedSend[]).map(({ name, target, value, answer }) => ({
    name: name.slice(name.indexOf(" ") + 1),
    key: target,
    input: typeof value === "string" ? undefined : decodePayload(value),
    id: answer && (decodePayload(answer) as { answer?: { id?: unknown } }).answer?.id,
  }));
}
