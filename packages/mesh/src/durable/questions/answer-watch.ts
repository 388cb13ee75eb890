import { mapConcurrently } from "@plexus/core";
import { logBackgroundFailure } from "../../runtime/retry-until-decided.ts";
import { wake } from "../tasks/requeue.ts";
import type { TaskServices } from "../tasks/services.ts";
import { awaitedQuestions, waiting } from "../tasks/status.ts";
import type { Notes } from "./notes.ts";

const AT_ONCE = 32;

/**
 * Wakes the tasks of one listener that wait at the broker, once a question of theirs has closed.
 * The dispatcher does this, because a process that answers may have no right to the tasks.
 */
export class AnswerWatch {
  readonly #tasks: TaskServices;
  readonly #notes: () => Notes;
  /** The questions of each task that waits for an answer. */
  readonly #awaited = new Map<string, readonly string[]>();
  /** When each of the other postponed tasks is due. It cannot ask before then. */
  readonly #resting = new Map<string, number>();
  /** The postponed tasks whose messages must be read to learn their questions. */
  readonly #unread = new Set<string>();
  /** When the rules expire each awaited question. Working that out may validate a rule's answer. */
  #expiries = new Map<string, number>();
  #rules: unknown;
  #isBusy = false;

  constructor(tasks: TaskServices, notes: () => Notes) {
    this.#tasks = tasks;
    this.#notes = notes;
  }

  asks(id: string): void {
    this.#unread.add(id);
  }

  rests(id: string, delayMs: number): void {
    this.#resting.set(id, Date.now() + delayMs);
  }

  /** Takes all postponed tasks that a sweep has found, which makes up for lost notifications. */
  listed(postponed: ReadonlySet<string>): void {
    for (const [id, dueAt] of this.#resting)
      if (dueAt <= Date.now() || !postponed.has(id)) this.#resting.delete(id);
    // The list may be older than a postponement, so a task that it lacks is read again.
    for (const id of this.#awaited.keys()) if (!postponed.has(id)) this.#unread.add(id);
    for (const id of postponed)
      if (!this.#awaited.has(id) && !this.#resting.has(id)) this.#unread.add(id);
  }

  /** Reads the inbox only if a task waits for it. Never rejects. */
  async tick(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      await this.#each([...this.#unread], (id) => this.#read(id));
      await this.#each(await this.#due(), async (id) => void (await wake(this.#tasks, id)));
    } catch (err) {
      this.#failed(err);
    } finally {
      this.#isBusy = false;
    }
  }

  /** Forgets each task before it acts, so that the next sweep repeats an action that fails. */
  async #each(ids: readonly string[], act: (id: string) => Promise<void>): Promise<void> {
    await mapConcurrently(ids, AT_ONCE, (id) => {
      this.#unread.delete(id);
      this.#awaited.delete(id);
      return act(id).catch((err: unknown) => this.#failed(err));
    });
  }

  async #read(id: string): Promise<void> {
    const queued = await this.#tasks.store.queued(id);
    if (queued === undefined) return;
    const questions = awaitedQuestions(queued);
    if (questions.length > 0) this.#awaited.set(id, questions);
    else this.#resting.set(id, waiting(queued).dueAt ?? 0);
  }

  async #due(): Promise<string[]> {
    if (this.#awaited.size === 0) return [];
    const { expiryByRule } = await import("./rules.ts"); // loads the validator of JSON Schema
    const notes = this.#notes();
    await notes.refresh();
    const { rules } = notes;
    const known = rules === this.#rules ? this.#expiries : new Map<string, number>();
    [this.#rules, this.#expiries] = [rules, new Map()];
    const hasClosed = (id: string): boolean => {
      const note = notes.of(id);
      if (note?.asked === undefined || note.closed) return true;
      if (note.expiry) return note.expiry.at <= Date.now();
      const key = `${id} ${note.asked.askedAt}`;
      const expiresAt = known.get(key) ?? expiryByRule(rules, note.asked)?.at ?? Infinity;
      this.#expiries.set(key, expiresAt);
      return expiresAt <= Date.now();
    };
    return [...this.#awaited]
      .filter(([, questions]) => questions.some(hasClosed))
      .map(([id]) => id);
  }

  #failed(err: unknown): void {
    const text = "tasks that wait for an answer are woken after the next sweep";
    logBackgroundFailure(this.#tasks.runtime.log, { err }, text);
  }
}
