import { MeshError, ignoring, quote, toJson, type Duration } from "@plexus/core";
import type { TaskHandle } from "@plexus/mesh";
import { withId } from "../base/errors.ts";
import { revocation, type Authorizer } from "./authorizer.ts";
import { answerQuestion } from "./questions.ts";
import { TaskRecords, type TaskRecord } from "./task-records.ts";
import { viewOf, viewsOf, type TaskView } from "./task-view.ts";

export interface SubmitOptions {
  /** An idempotency key, scoped to the caller and the capability. Reusing it with another input fails with `CONFLICT`. */
  readonly key?: string | undefined;
  /** Data that a protocol stores with the task. It is stored unencrypted, and for longer than the task. */
  readonly meta?: Record<string, unknown> | undefined;
}

export interface ListOptions {
  /** The page size. Default 50, at most 200. */
  readonly limit?: number | undefined;
  /** The `next` of the previous page. */
  readonly cursor?: string | undefined;
  readonly matches?: (task: Omit<TaskRecord, "owner">) => boolean;
}

interface Abortable {
  readonly signal?: AbortSignal | undefined;
}

/** A task's record and, if the request has just submitted it, the handle from that submission. */
type Owned = readonly [record: TaskRecord, submitted?: TaskHandle];

const MAX_LISTED = 200;

/** The tasks of one caller, submitted through any gateway. Another caller's task gives `NO_TASK`. */
export class CallerTasks {
  readonly #authorizer: Authorizer;
  /** By the view that `submit` has returned. The first wait for that view uses the entry up. */
  readonly #submitted = new WeakMap<TaskView, Owned>();

  constructor(authorizer: Authorizer) {
    this.#authorizer = authorizer;
  }

  async submit(
    agent: string,
    capability: string,
    input: unknown,
    { key, meta = {} }: SubmitOptions = {},
  ): Promise<TaskView> {
    const authorizer = this.#authorizer;
    const { mesh } = authorizer.shared;
    const { tenant, budget } = authorizer.identity;
    authorizer.count();
    const { described, agent: target } = await authorizer.demand(agent, capability);
    if (!target || !described.capabilities[capability]!.durable) {
      throw new MeshError(
        "INVALID_INPUT",
        `${agent}.${capability} is not durable, so it takes no tasks. Call it.`,
      );
    }
    const handle = await target
      .submit(capability, input, {
        detached: true,
        ...(key !== undefined && { key: authorizer.ownKey(key) }),
        ...(tenant !== undefined && { tenant }),
        ...(budget && { budget }),
      })
      .catch((error: unknown) => {
        throw authorizer.inTermsOf(key, error);
      });
    const { id } = handle;
    authorizer.audit("submit", `${agent}.${capability}`, "ok", { id });
    const earlier = key === undefined ? undefined : await this.#find(id);
    if (earlier) return viewOf(authorizer, earlier.value);
    const known = { id, agent, capability, createdAt: Date.now(), meta };
    const record = { ...known, owner: authorizer.owner };
    await mesh.publish(TaskRecords, record);
    const view: TaskView = { ...known, state: "submitted" };
    if (!handle.found) this.#submitted.set(view, [record, handle]);
    return view;
  }

  async get(id: string): Promise<TaskView> {
    this.#authorizer.count();
    return viewOf(this.#authorizer, await this.#own(id));
  }

  /** Yields the task's current view, then each change until the task ends. The signal aborts the watch with `CANCELED`. */
  async *watch(
    which: string | TaskView,
    { signal }: Abortable = {},
  ): AsyncGenerator<TaskView, void, void> {
    const release = this.#authorizer.shared.quotas.hold(this.#authorizer.owner);
    try {
      const [record, submitted] = await this.#awaited(which);
      for await (const task of viewsOf(this.#authorizer, record, signal, submitted)) {
        await this.#assertSession();
        yield task;
      }
    } finally {
      release();
    }
  }

  /** Waits for a task's result. Rejects with the task's error, or with `TIMEOUT`, in which case the task keeps running. */
  async result(
    which: string | TaskView,
    { signal, timeout }: Abortable & { readonly timeout?: Duration | undefined } = {},
  ): Promise<unknown> {
    const { mesh, quotas, settings } = this.#authorizer.shared;
    const release = quotas.hold(this.#authorizer.owner);
    try {
      const [record, handle = mesh.tasks.get(record.id, record)] = await this.#awaited(which);
      const result = handle.result({
        timeout: timeout ?? settings.limits.call,
        ...(signal && { signal }),
      });
      await Promise.allSettled([result]);
      await this.#assertSession();
      // Log nothing here: the task's record has the whole error, and is erased with its person.
      return (
        toJson(await result.catch((error) => Promise.reject(withId(error, record.id)))) ?? null
      );
    } finally {
      release();
    }
  }

  /** Cancels a task. Resolves with false if the task had already ended. */
  async cancel(id: string): Promise<boolean> {
    this.#authorizer.count();
    const record = await this.#own(id);
    const canceled = await this.#authorizer.shared.mesh.tasks.get(id, record).cancel();
    if (canceled)
      this.#authorizer.audit("cancel", `${record.agent}.${record.capability}`, "ok", { id });
    return canceled;
  }

  /** Answers a question, by default the first. Rejects with `CONFLICT` if it is not open, `INVALID_INPUT` if the answer does not fit. */
  async answer(id: string, answer: unknown, question?: string): Promise<void> {
    const { mesh } = this.#authorizer.shared;
    this.#authorizer.count();
    const record = await this.#own(id);
    const status = await mesh.tasks.get(id, record).status();
    await answerQuestion(this.#authorizer, status, answer, question);
    this.#authorizer.audit("answer", `${record.agent}.${record.capability}`, "ok", { id });
  }

  /** Lists the caller's tasks, newest first. Tasks that the mesh no longer stores are left out, so a page may be short. */
  async list({ limit = 50, cursor, matches }: ListOptions = {}): Promise<{
    tasks: TaskView[];
    next: string | undefined;
  }> {
    if (!Number.isInteger(limit) || limit < 1 || limit > MAX_LISTED) {
      throw new MeshError("INVALID_INPUT", `A page has 1 to ${MAX_LISTED} tasks.`);
    }
    const authorizer = this.#authorizer;
    const release = authorizer.hold();
    try {
      const before = cursor === undefined ? undefined : await this.#find(cursor);
      if (cursor !== undefined && !before)
        throw new MeshError("INVALID_INPUT", `${quote(cursor)} names no page of your tasks.`);
      const records = await this.#newest(
        limit + 1,
        before?.sequence,
        (one) => authorizer.mayCall(one.agent, one.capability) && (matches?.(one) ?? true),
      );
      const views = records
        .slice(0, limit)
        .map((record) => viewOf(authorizer, record).catch(ignoring("NO_TASK", "FORGOTTEN")));
      return {
        tasks: (await Promise.all(views)).filter((view) => view !== undefined),
        next: records[limit] && records[limit - 1]!.id,
      };
    } finally {
      release();
    }
  }

  /** Two requests with the same key may each have stored a record of their task. Only the last counts, because a cursor leads to that one. */
  async #newest(
    limit: number,
    before: number | undefined,
    matches: (record: TaskRecord) => boolean,
  ): Promise<TaskRecord[]> {
    const { owner, shared } = this.#authorizer;
    const selection = { where: { owner }, before, limit, matches };
    const stored = await shared.mesh.topics.newest(TaskRecords, selection);
    const lasts = await Promise.all(stored.map(({ value }) => this.#find(value.id)));
    const records = stored
      .filter(({ sequence }, at) => sequence === lasts[at]?.sequence)
      .map(({ value }) => value);
    if (stored.length < limit || records.length === limit) return records;
    const older = await this.#newest(limit - records.length, stored.at(-1)!.sequence, matches);
    return [...records, ...older];
  }

  /** Throws if the token was revoked, so that a waiting caller learns nothing that happened after the revocation. */
  async #assertSession(): Promise<void> {
    if (await this.#authorizer.isRevoked()) throw revocation();
  }

  async #awaited(which: string | TaskView): Promise<Owned> {
    if (typeof which !== "object") return [await this.#own(which)];
    const submitted = this.#submitted.get(which);
    this.#submitted.delete(which);
    return submitted ?? [await this.#own(which.id)];
  }

  async #find(id: string) {
    // Validate the id, because the broker would match any task for a missing id.
    if (typeof id !== "string" || !/^[0-9A-Z]{26}$/.test(id)) return undefined;
    const { owner, shared } = this.#authorizer;
    return shared.mesh.topics.last(TaskRecords, { where: { owner, id } });
  }

  async #own(id: string): Promise<TaskRecord> {
    const record = (await this.#find(id))?.value;
    if (record && this.#authorizer.mayCall(record.agent, record.capability)) return record;
    throw new MeshError("NO_TASK", `You have no task ${quote(id)}.`);
  }
}
