import type { Cascade, Checkpointer, StoredRecord, StoredThread } from "@plexus/core";
import type { Answerer } from "../model/event.ts";
import { questionKey } from "../model/interrupt.ts";
import { tenantOf, type Task } from "../model/run.ts";
import { locate, waitingTasks } from "../model/task-lookup.ts";
import { decodeEvents, type Recorded } from "../storage/record.ts";
import type { ThreadReader } from "../storage/thread.ts";
import { sourcelessReader } from "./sourceless.ts";

/** A question of a thread, with its outcome if it is closed. */
export interface ThreadQuestion {
  readonly key: string;
  readonly tenant: string | undefined;
  /** The id of the run that asked. Like `node` and `interrupt`, it is absent if an assistant's conversation asked the question. */
  readonly run?: string;
  readonly node?: string;
  readonly interrupt?: string;
  /** The cascade of the run or the turn that asked, if a listener has led to it. */
  readonly cascade?: Cascade | undefined;
  readonly value: unknown;
  readonly schema: unknown;
  readonly askedAt: number;
  readonly until?: number | undefined;
  /** The position of the record that last opened the question. */
  readonly position: number;
  /** Why the last answer was rejected. `refused` is the id (`ticket`) with which that answer was submitted. */
  readonly problem?: string | undefined;
  readonly refused?: string | undefined;
  closed?: Answerer & {
    readonly state: "answered" | "expired" | "withdrawn";
    readonly at: number;
    readonly answer?: unknown;
  };
}

/** The questions in the records that have been read of a thread. */
export interface ThreadQuestions {
  readonly all: ThreadQuestion[];
  /** True if `all` has something from records that the thread's owner is about to erase. */
  readonly holdsDeleted?: boolean;
  /** Applies the thread's next records. */
  add(records: readonly StoredRecord[]): void;
}

/** Events after which any task may have started or stopped waiting. */
const SWEEPING = new Set(["graph", "start", "cancel", "failed", "retry"]);

/**
 * Reads the questions of a thread from its records, without the graph.
 * @param whole also returns the questions that were closed before the last snapshot
 */
export async function readQuestions(
  store: Pick<Checkpointer, "read">,
  thread: string,
  whole: boolean,
): Promise<ThreadQuestions> {
  const stored = await store.read(thread, { whole });
  const found = new QuestionReader(stored);
  const begin = stored.snapshot?.position ?? 0;
  // A snapshot does not say when its questions were asked, so read the whole thread if it has any.
  const isCut = !whole && begin > 0 && found.all.some(({ position }) => position === begin);
  return isCut ? readQuestions(store, thread, true) : found;
}

class QuestionReader implements ThreadQuestions {
  readonly #reader: ThreadReader;
  #byKey = new Map<string, ThreadQuestion>();
  /** The key of the open question of each waiting task. */
  #open = new Map<string, string>();

  constructor(stored: StoredThread) {
    this.#reader = sourcelessReader(stored);
    this.#sweep();
    this.add(stored.records);
  }

  /** Sweeps copies, so that later results do not depend on when this one was asked for. */
  get all(): ThreadQuestion[] {
    const [byKey, open] = [this.#byKey, this.#open];
    [this.#byKey, this.#open] = [new Map(byKey), new Map(open)];
    this.#sweep();
    const all = [...this.#byKey.values()];
    [this.#byKey, this.#open] = [byKey, open];
    return all;
  }

  add(records: readonly StoredRecord[]): void {
    for (const recorded of decodeEvents(records)) this.#take(recorded);
  }

  #take(recorded: Recorded): void {
    const { event, at } = recorded;
    const reader = this.#reader;
    reader.apply(recorded);
    if (event.type === "waits") {
      this.#waits(event.task, locate(reader.plan, reader.run, event.task)!.task);
    } else if (event.type === "answer") {
      const { by, via, ticket, value: answer } = event;
      const state = event.expired ? "expired" : "answered";
      this.#close(event.task, { state, at, answer, by, via, ticket });
    } else if (event.type === "due") this.#close(event.task, { state: "expired", at });
    else if (SWEEPING.has(event.type)) this.#sweep();
  }

  #sweep(): void {
    const gone = new Set(this.#open.keys());
    for (const { id, task } of waitingTasks(this.#reader.run)) {
      if (!gone.delete(id)) this.#waits(id, task);
      else if (task.state.is === "waiting") this.#change(id, { until: task.state.wait.until });
    }
    for (const id of gone) this.#close(id, { state: "withdrawn", at: this.#reader.at });
  }

  #waits(interrupt: string, { state, node }: Task): void {
    if (state.is !== "waiting" || state.wait.kind !== "interrupt") return;
    const { run, at, position } = this.#reader;
    const { value, takes: schema = {}, until, problem } = state.wait;
    const key = questionKey(run, interrupt, state.wait);
    const { askedAt = at, closed } = this.#byKey.get(key) ?? {};
    const place = { key, run: run.run, tenant: tenantOf(run), node, interrupt, position };
    const question = { ...place, value, schema, askedAt, until, problem, refused: closed?.ticket };
    if (run.spending?.run === run.run && run.spending.cascade)
      Object.assign(question, { cascade: run.spending.cascade });
    this.#byKey.set(key, question);
    this.#open.set(interrupt, key);
  }

  #close(interrupt: string, closed: NonNullable<ThreadQuestion["closed"]>): void {
    this.#change(interrupt, { closed });
    this.#open.delete(interrupt);
  }

  #change(interrupt: string, change: Partial<ThreadQuestion>): void {
    const key = this.#open.get(interrupt);
    if (key !== undefined) this.#byKey.set(key, { ...this.#byKey.get(key)!, ...change });
  }
}
