import { BoundedMap, isMeshError, toMs, isTransient } from "@plexus/core";
import type { Session } from "../../session.ts";
import type { Asker } from "./askers.ts";
import { close } from "./closing.ts";
import { detach, removeDependent } from "./dependents.ts";
import type { Note } from "./notes.ts";
import { finalState, readResult } from "../tasks/message.ts";
import type { QuestionReader } from "./reader.ts";
import { markOf, type Thread } from "./known-threads.ts";
import { ruleFor } from "./rules.ts";
import { closedOf, expiryOf, type Sources } from "./view.ts";
import { isFinal } from "../threads/record.ts";

const MAX_REFUSED = 10_000;
/** How often a sweep looks for tasks that have ended without closing their questions. */
const TASK_CHECK_MS = 60_000;
/** Each costs a request, so a large inbox is checked in turns. An answer checks its own question. */
const CHECKS_AT_A_TIME = 1_000;

/** Expires overdue questions. Any number of processes may do this concurrently. */
export class Expiry {
  readonly #session: Session;
  readonly #reader: QuestionReader;
  /** When the oldest open question of a thread was asked. */
  readonly #oldest = new WeakMap<Thread, number>();
  /** For each question whose schema refused its expiry answer, the time of that expiry, so that it is not retried. */
  readonly #refused = new BoundedMap<string, number>(MAX_REFUSED);
  #tasksCheckedAt = 0;
  /** The id of the question after which the next check of tasks continues. */
  #checkedUpTo = "";

  constructor(session: Session, reader: QuestionReader) {
    this.#session = session;
    this.#reader = reader;
  }

  /** Expires a question if it is overdue. Returns true if the question was overdue and is now closed. */
  async apply(sources: Sources): Promise<boolean> {
    const { id } = sources.run ?? sources.note!;
    const expiry = closedOf(sources) ? undefined : expiryOf(sources);
    if (!expiry || expiry.at > Date.now() || this.#refused.get(id) === expiry.at) return false;
    try {
      await close(this.#reader, sources, { state: "expired", answer: expiry.otherwise });
      this.#session.audit?.record({ action: "question.expired", target: id });
      return true;
    } catch (err) {
      if (isMeshError(err, "CONFLICT")) return true;
      if (!isMeshError(err, "INVALID_INPUT")) throw err;
      this.#refused.set(id, expiry.at);
      this.#session.log.warn(
        { err, question: id },
        "a question does not take the answer with which it was to expire",
      );
      return false;
    }
  }

  /**
   * Withdraws a question if its tasks have ended. The process that has ended a task may have died
   * since, lack the right to the inbox, or not know what an earlier execution has asked.
   * A question that the successful attempt has asked stays open.
   */
  async checkTasks(note: Note): Promise<Note> {
    const reader = this.#reader;
    for (const { work, agent, attempt, nonce } of note.dependents ?? []) {
      if (note.closed || agent === undefined || !reader.mayRead(`agent:${agent}`)) break;
      const { store } = this.#session.tasks.of(agent).services;
      const result = await store.result(work).catch((error: unknown) => {
        if (isTransient(error)) throw error;
      });
      if (!result) break;
      const ending = readResult(result);
      const state = finalState(ending);
      if (state === "completed" && ending.seq === attempt) return detach(reader.notes, note.id);
      const how = state === "canceled" ? "was canceled" : "has ended";
      note = await removeDependent(reader.notes, note.id, (one) => one.nonce === nonce, how);
    }
    return note;
  }

  /** Expires all overdue questions, and resolves with their number. If one graph fails, handles the others before throwing. */
  async sweep(signal: AbortSignal | undefined): Promise<number> {
    const { notes, runs } = this.#reader;
    await notes.refresh();
    const { rules, all } = notes;
    let expired = 0;
    for (const note of all) if (note.asked && (await this.apply({ note, rules }))) expired++;
    if (Date.now() - this.#tasksCheckedAt >= TASK_CHECK_MS) {
      this.#tasksCheckedAt = Date.now();
      const turn = all
        .filter(({ id, dependents, closed }) => dependents && !closed && id > this.#checkedUpTo)
        .toSorted((a, b) => (a.id < b.id ? -1 : 1));
      this.#checkedUpTo = turn.length > CHECKS_AT_A_TIME ? turn[CHECKS_AT_A_TIME - 1]!.id : "";
      for (const note of turn.slice(0, CHECKS_AT_A_TIME)) await this.checkTasks(note);
    }
    const overdue = all.filter(
      ({ asked, closed, expiry }) => !asked && !closed && expiry && expiry.at <= Date.now(),
    );
    if (overdue.length === 0 && rules.every(({ expires }) => expires === undefined)) return expired;
    const marks = new Set(overdue.map(({ id }) => markOf(id)));
    const unreached = new Set<Asker>();
    let failure: Error | undefined;
    for (const thread of await this.#reader.threads({ signal })) {
      signal?.throwIfAborted();
      if (isFinal(thread.state) || thread.lacks || unreached.has(thread.asker)) continue;
      const { expires } = ruleFor(rules, thread.asker.name) ?? {};
      const isDue =
        expires !== undefined && (this.#oldest.get(thread) ?? 0) + toMs(expires) <= Date.now();
      if (!isDue && !marks.has(thread.mark)) continue;
      try {
        const open = (await runs.recall(thread, false)).filter(({ closed }) => !closed);
        this.#oldest.set(thread, Math.min(...open.map(({ askedAt }) => askedAt)));
        for (const run of open) if (await this.apply(this.#reader.sources(run.id, run))) expired++;
      } catch (error) {
        failure ??= error as Error;
        if (isMeshError(error) && (error.retryable || error.code === "UNAUTHORIZED"))
          unreached.add(thread.asker);
      }
    }
    if (failure) throw failure;
    return expired;
  }
}
