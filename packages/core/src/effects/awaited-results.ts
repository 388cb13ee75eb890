import { failedTasks } from "../base/caller-stack.ts";
import { getOrInsert } from "../base/objects.ts";
import { FOLLOW_UP } from "./follow-up-records.ts";
import type { EffectRecord } from "./record.ts";

/** The records of the work whose handler awaits tasks. */
export interface ResultRecords {
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]>;
  /** Stores a record, unless there is one of this name. */
  keepFirst(name: string, value: unknown): Promise<unknown>;
  warn(text: string): void;
}

/** A task's result that the handler has received. */
interface AwaitedResult {
  /** The task's id, followed by any other id under which a submission looks for the task. */
  readonly ids: readonly [task: string, ...others: string[]];
  /** Tells the results of one task apart. A task gets another when its dead letter is retried. */
  readonly version: number;
  readonly isFailure: boolean;
  /** How long a running handler may leave the result uncopied. */
  readonly graceMs: number;
  /** Builds the value of the record. */
  copy(): Promise<unknown>;
}

export const RESULT = `${FOLLOW_UP}result `;
const MAX_CAUSES = 16;

/** True if a record with this name is the copy of a task's result, and so no effect. */
export function isAwaitedResult(name: string): boolean {
  return name.startsWith(RESULT);
}

function idsOf({ name }: EffectRecord): string[] {
  const [_version, ...ids] = name.slice(RESULT.length).split(" ");
  return ids;
}

/**
 * Copies the results that one execution has awaited into the records of its work, which outlive a
 * wait and a dead letter. Otherwise a later execution would find a result expired, and submit its
 * task again. A handler that succeeds within the grace period writes nothing.
 */
export class AwaitedResults {
  readonly #records: ResultRecords;
  readonly #uncopied = new Map<string, AwaitedResult>();
  readonly #writes = new Map<string, Promise<unknown>>();
  #state: "running" | "returned" | "interrupted" = "running";
  /** False once the handler has failed because a task has. */
  #keepsFailures = true;
  #timer: NodeJS.Timeout | undefined;
  #earlier: Promise<Map<string, EffectRecord>> | undefined;

  constructor(records: ResultRecords) {
    this.#records = records;
  }

  add(result: AwaitedResult): void {
    this.#uncopied.set(result.ids[0], result);
    if (this.#state === "interrupted") this.#copyAll();
    else if (this.#state === "running")
      this.#timer ??= setTimeout(() => this.#copyAll(), result.graceMs).unref();
  }

  /** Resolves with the latest copy that an earlier execution has stored under this id. */
  async find(id: string): Promise<unknown> {
    return (await this.#index()).get(id)?.value();
  }

  returned(): void {
    this.#state = "returned";
    clearTimeout(this.#timer);
  }

  /**
   * Copies the results now, because the handler may run again. Never rejects.
   * @param thrown if a task's failure is among its causes, no failure is copied, so that a retry
   *   can mend them all
   */
  async interrupted(thrown?: unknown): Promise<void> {
    this.#state = "interrupted";
    for (let link = thrown, depth = 0; link instanceof Error && depth < MAX_CAUSES; depth++) {
      if (failedTasks.has(link)) this.#keepsFailures = false;
      link = link.cause;
    }
    this.#copyAll();
    await Promise.all(this.#writes.values());
  }

  #copyAll(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const result of this.#uncopied.values()) {
      if (result.isFailure && !this.#keepsFailures) continue;
      const name = RESULT + [result.version, ...result.ids].join(" ");
      void getOrInsert(this.#writes, name, () => this.#write(name, result));
    }
    this.#uncopied.clear();
  }

  async #write(name: string, result: AwaitedResult): Promise<void> {
    const [task] = result.ids;
    try {
      if ((await this.#index()).get(task)?.name === name) return;
      await this.#records.keepFirst(name, await result.copy());
    } catch (error) {
      const text = `The result of task ${task} is not kept for this work, which may submit the task again once that result has expired. ${String(error)}`;
      this.#records.warn(text);
    }
  }

  #index(): Promise<Map<string, EffectRecord>> {
    const read = async () => {
      const copies = (await this.#records.earlier()).filter(({ name }) => isAwaitedResult(name));
      return new Map(copies.flatMap((record) => idsOf(record).map((id) => [id, record] as const)));
    };
    return (this.#earlier ??= read());
  }
}
