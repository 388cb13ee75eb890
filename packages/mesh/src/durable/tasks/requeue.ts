import { MeshError, allowedUntil, ruleOf } from "@plexus/core";
import { unlessConflict } from "../../base/expected-errors.ts";
import { nowMs } from "../../base/clock.ts";
import { brokerTime } from "../../transport/jetstream/broker-time.ts";
import { isDecidedConflict } from "../../transport/jetstream/error.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { COPY_OF, RECHECK, carriedHeaders, finalState, readResult, headersOf } from "./message.ts";
import type { TaskServices } from "./services.ts";
import { awaitsInput } from "./status.ts";
import { addressOf, poolAt, taskId } from "../../transport/tasks/task-lane.ts";

const WAKE_MS = 30_000;

/**
 * Moves a queued task to another lane. The copy is stored first, so the task is never lost. Rejects with `CONFLICT` if another
 * process has canceled the task or queued it elsewhere.
 */
export async function moveQueued(
  services: TaskServices,
  queued: Pick<StoredMessage, "subject" | "sequence" | "data" | "header">,
  subject: string,
): Promise<void> {
  const { js, store, runtime } = services;
  const id = taskId(queued);
  const headers = { ...carriedHeaders(queued), [RECHECK]: "1" };
  const anywhere = runtime.subjects.task("*", "*", "*", "*", id);
  const options = { headers, expect: { sequence: queued.sequence, subject: anywhere } };
  let writes = 0;
  try {
    await services.retryUntilDecided(() => (writes++, js.publish(subject, queued.data, options)));
  } catch (error) {
    // A repeated write may conflict with its own copy, which a host may have retried or finished since. The original must go then,
    // or the task would run from both messages.
    const found = await services.retryUntilDecided(() => store.find(id));
    if (found === undefined) throw error;
    const isReplaced =
      "result" in found
        ? writes > 1 && finalState(readResult(found.result)) !== "canceled"
        : found.queued.sequence > queued.sequence &&
          (writes > 1 || found.queued.subject === subject);
    if (!isReplaced) throw error;
  }
  await services.retryUntilDecided(() => js.purge(store.tasks, queued.subject, queued.sequence));
}

/**
 * Stores the message that replaces a delivered message, unless the task has since been requeued or has ended. Safe to repeat.
 * @returns `queued` if this or a later message is stored, `ended` if the task has a result, `full` if the queue has no room
 */
export async function supersede(
  services: TaskServices,
  delivered: Pick<StoredMessage, "subject" | "sequence">,
  next: Parameters<TaskServices["store"]["requeue"]>[0],
): Promise<"queued" | "ended" | "full"> {
  const { store, runtime } = services;
  const id = taskId(delivered);
  const subject = runtime.subjects.task("*", "*", "*", "*", id);
  try {
    const expect = { sequence: delivered.sequence, subject };
    return (await store.requeue({ ...next, expect })) ? "queued" : "full";
  } catch (error) {
    if (!isDecidedConflict(error)) throw error;
    const found = await store.find(id);
    if (found && "result" in found) return "ended";
    // A pool's copy that waits for this delivery is the same attempt, so the next attempt replaces both.
    if (found?.queued.header(COPY_OF) === String(delivered.sequence) && !poolAt(next.subject))
      return supersede(services, found.queued, next);
    if (found && found.queued.sequence > delivered.sequence) return "queued";
    throw error;
  }
}

/** Makes a postponed task due now, by default one in state `input_required`. Returns false for any other. */
export async function wake(
  services: TaskServices,
  id: string,
  isMeant = awaitsInput,
): Promise<boolean> {
  const { js, store, runtime } = services;
  const patience = { untilMs: nowMs() + WAKE_MS };
  const queued = await services.retryUntilDecided(() => store.queued(id), patience);
  if (queued === undefined || !isMeant(queued)) return false;
  assertCanServe(runtime, addressOf(queued.subject).agent);
  // Use the message's storage time, which is in the past for the broker regardless of this process's clock.
  const due = brokerTime(queued.storedAt);
  const headers = {
    ...carriedHeaders(queued),
    "Nats-Schedule": `@at ${due}`,
    ...headersOf(queued, "Nats-Schedule-Target", RECHECK),
  };
  const options = { headers, expect: { sequence: queued.sequence } };
  const write = (): Promise<number> => js.publish(queued.subject, queued.data, options);
  await unlessConflict(services.retryUntilDecided(write, patience)); // a conflict means that the task is already woken or due
  return true;
}

/** Throws unless this role may serve the agent. Hosts would refuse a task re-signed by another role, and make it a dead letter. */
function assertCanServe({ trust }: Runtime, agent: string): void {
  const scope = `agent:${agent}`;
  if (trust === undefined || ruleOf(trust.directory, scope).protection === "none") return;
  const { role } = trust.principal;
  if (Date.now() < allowedUntil(trust.directory, role, scope, "serve")) return;
  const text = `Role "${role}" may not wake tasks of ${agent}. It needs that agent in \`hosts\` or \`deadLetters\`.`;
  throw new MeshError("UNAUTHORIZED", text);
}
