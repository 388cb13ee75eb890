// A retried handler gets the failure of a task that it has awaited once more: from the task's stored
// result, and after that has expired from the copy among its own records. A retry drops both.
import {
  decodeRecorded,
  isAwaitedResult,
  isTopicAgent,
  mapConcurrently,
  needing,
} from "@plexus/core";
import { ignoring } from "../../../base/expected-errors.ts";
import { LEDGER, TaskLedger } from "../../../runtime/sends/task-ledger.ts";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { summarize } from "../../dead-letters/dead-letter.ts";
import { findLetter, noLetter } from "../../dead-letters/dead-letters.ts";
import { splitRecords } from "../../dead-letters/reruns.ts";
import { failureIn, hasFailed } from "../kept-results.ts";
import { contentOf, effectOwner } from "../large-values.ts";
import { INPUT } from "../message.ts";
import type { TaskServices } from "../services.ts";
import { storedRecords } from "./task-causes.ts";

/** A task whose failure a retried handler would get again. */
export interface KeptFailure {
  readonly id: string;
  /** As `agent.capability`. */
  readonly name: string;
  /** True if the handler has awaited the failure, and its retry arrives at the same task. */
  readonly isCertain: boolean;
}

/** A task that the work has awaited. `result` is the copy of its failure. */
interface Candidate {
  readonly id: string;
  readonly name: string;
  readonly result?: StoredMessage;
}

interface Tasks {
  services(agent: string): TaskServices;
  readonly deadLetters: { retry(id: string): Promise<unknown> };
}

const AT_ONCE = 16;

/** Lists the failures that decide the retry of the dead letter `id`, which is in `services`. */
export async function keptFailures(
  tasks: Tasks,
  services: TaskServices,
  id: string,
): Promise<KeptFailure[]> {
  const letter = await findLetter(services, id);
  if (letter === undefined) throw noLetter(id);
  const { sent = [] } = new TaskLedger(letter.header(LEDGER)).state;
  const hasSubmitted = sent.some(([kind]) => kind === "task");
  if (!hasSubmitted || !isOfTask(letter)) return [];
  const copies = await copiedFailures(services, letter).catch(ignoring("UNAUTHORIZED"));
  // A handler that has failed with a task's error has copied no failure, but the result may be stored.
  const awaited = sent.flatMap(([, name, task, isAwaited]) =>
    isAwaited ? { id: task!, name } : [],
  );
  const byId = new Map([...awaited, ...(copies ?? [])].map((one) => [one.id, one]));
  const candidates: readonly Candidate[] = [...byId.values()];
  const found = await mapConcurrently(candidates, AT_ONCE, async (task) => {
    const { store } = tasks.services(agentOf(task));
    const stored = await store.find(task.id).catch(ignoring("UNAUTHORIZED"));
    const isCopied = task.result !== undefined;
    const isCertain = isCopied && hasKey(task.result, letter);
    const failure = { id: task.id, name: task.name, isCertain };
    const mayBeCopied = isCopied || copies === undefined;
    if (stored === undefined) return mayBeCopied ? [failure] : [];
    const isStillFailed = "result" in stored && hasFailed(stored.result);
    if (!isStillFailed) return [];
    const reachesRetry = isCopied || hasKey(stored.result, letter);
    return reachesRetry ? [failure] : [];
  });
  return found.flat();
}

/**
 * Lets the failed tasks run again under their ids, and so with their idempotency keys. One that is
 * a dead letter is retried, so that it keeps its effects and cannot be retried a second time.
 * The marker of the retry that follows drops the copies.
 */
export async function reopenFailures(
  tasks: Tasks,
  services: TaskServices,
  id: string,
): Promise<void> {
  const letter = await findLetter(services, id);
  if (letter === undefined) throw noLetter(id);
  // The retry that follows refuses a letter whose work has completed or been canceled meanwhile.
  const outcome = await services.store.result(id);
  if (outcome && !hasFailed(outcome)) return;
  await mapConcurrently(await keptFailures(tasks, services, id), AT_ONCE, async (task) => {
    const name = agentOf(task);
    const own = tasks.services(name);
    const reopen = async () => {
      const dead = await findLetter(own, task.id).catch(ignoring("UNAUTHORIZED"));
      if (dead && hasKey(dead, letter)) return tasks.deadLetters.retry(task.id);
      const result = await own.store.result(task.id).catch(ignoring("UNAUTHORIZED"));
      if (result === undefined || !hasFailed(result)) return undefined;
      return own.js.purge(own.store.results, result.subject, result.sequence);
    };
    await reopen().catch(needing({ right: "deadLetters", kind: "agent", name }));
  });
}

async function copiedFailures(services: TaskServices, letter: StoredMessage) {
  const { id, agent } = summarize(letter);
  const { current, dropped } = splitRecords(await storedRecords(services, id, Infinity));
  // A later copy of a task's result replaces an earlier one.
  const latest = new Map<string | undefined, Awaited<ReturnType<typeof failureIn>>>();
  for (const record of current) {
    if (!isAwaitedResult(record.name) || dropped.has(record)) continue;
    const content = await contentOf(services, agent, effectOwner(id, record.name), record.payload);
    const copy = decodeRecorded(content) as { readonly id: string };
    latest.set(copy.id, await failureIn(services, { value: () => copy }));
  }
  return [...latest.values()].filter((one) => one !== undefined);
}

/** True if the parent's retry arrives at this task again. A listener gives each of its tasks a key. */
function hasKey(task: StoredMessage, parent: StoredMessage): boolean {
  return Boolean(task.header(INPUT)) || summarize(parent).handles !== undefined;
}

function isOfTask(letter: StoredMessage): boolean {
  const { about, agent } = summarize(letter);
  return about === undefined && !isTopicAgent(agent);
}

function agentOf({ name }: { readonly name: string }): string {
  return name.split(".")[0]!;
}
