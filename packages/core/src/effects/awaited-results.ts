import { mapConcurrently } from "../resilience/concurrently.ts";
import type { EffectRecord } from "./record.ts";
import { failureFacts } from "../outages/failure-facts.ts";
import { readName, writeName } from "./record-name.ts";

export type RecordPlace = readonly [stream: string, subject: string];

/** The records of the work whose handler awaits tasks. */
export interface ResultRecords {
  earlier(): readonly EffectRecord[] | Promise<readonly EffectRecord[]>;
  /** Adds the records of the running execution, if `earlier` lacks them. */
  reread?(): Promise<readonly EffectRecord[]>;
  /** Stores a record, unless there is one of this name. */
  keepFirst(name: string, value: unknown): Promise<unknown>;
  warn(text: string): void;
  /** The places in which the broker stores the work while it is open, if it does. */
  home?(): Promise<readonly RecordPlace[] | undefined>;
}

/** A task's result that the handler has received. */
export interface AwaitedResult {
  /** The task's id, followed by any other id under which a submission looks for the task. */
  readonly ids: readonly [task: string, ...others: string[]];
  /** Tells the results of one task apart. A task gets another when its dead letter is retried. */
  readonly version: number;
  readonly isFailure: boolean;
  /** Builds the value of the record. */
  copy(): Promise<unknown>;
}

/** Reads what is to be kept of a task whose result the handler has not received. */
type Lookup = () => Promise<AwaitedResult | undefined>;

const MAX_CAUSES = 16;
const LOOKUPS_AT_ONCE = 32;

/**
 * Copies the results of the children of one execution into the records of its work, which outlive a
 * wait and a dead letter. Otherwise a later execution would find a result expired, and submit its
 * task again. A handler that succeeds within the grace period writes nothing.
 */
export class AwaitedResults {
  readonly #records: ResultRecords;
  readonly #uncopied = new Map<string, AwaitedResult | Lookup>();
  readonly #writes = new Map<string, Promise<unknown>>();
  #copying: Promise<unknown> | undefined;
  #state: "running" | "returned" | "interrupted" = "running";
  /** False once the handler has failed because a task has. */
  #keepsFailures = true;
  #timer: NodeJS.Timeout | undefined;
  #graceMs = Infinity;
  #earlier: Promise<Map<string, EffectRecord>> | undefined;
  #hasNewCopies = false;

  constructor(records: ResultRecords) {
    this.#records = records;
  }

  async home(): Promise<readonly RecordPlace[] | undefined> {
    return this.#records.home?.();
  }

  /** @param graceMs how long a running handler may leave the result uncopied. Default: no limit. */
  add(task: string, result: AwaitedResult | Lookup, graceMs = Infinity): void {
    if (typeof result === "object" || !this.#uncopied.has(task)) this.#uncopied.set(task, result);
    if (this.#state === "interrupted") this.#copyAll();
    if (this.#state !== "running" || graceMs >= this.#graceMs) return;
    clearTimeout(this.#timer);
    this.#graceMs = graceMs;
    this.#timer = setTimeout(() => this.#copyAll(), graceMs).unref();
  }

  /** Lets {@link find} see the copies that this execution has stored, too. */
  reread(): void {
    if (!this.#hasNewCopies) return;
    this.#hasNewCopies = false;
    this.#earlier = byId(this.#records.reread?.() ?? this.#records.earlier());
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
      if (failureFacts(link).failedTask) this.#keepsFailures = false;
      link = link.cause;
    }
    this.#copyAll();
    await this.#copying;
  }

  #copyAll(): void {
    clearTimeout(this.#timer);
    this.#graceMs = Infinity;
    const all = [...this.#uncopied];
    this.#uncopied.clear();
    const lookups = all.filter(([, one]) => typeof one === "function");
    this.#copying = Promise.all([
      this.#copying,
      ...all.filter(([, one]) => typeof one === "object").map((one) => this.#copy(...one)),
      mapConcurrently(lookups, LOOKUPS_AT_ONCE, (one) => this.#copy(...one)),
    ]);
  }

  async #copy(task: string, given: AwaitedResult | Lookup): Promise<void> {
    try {
      const result = typeof given === "function" ? await given() : given;
      if (result === undefined || (result.isFailure && !this.#keepsFailures)) return;
      const name = writeName({ kind: "result", version: result.version, ids: result.ids });
      await this.#writes.getOrInsertComputed(name, async () => {
        if ((await this.#index()).get(result.ids[0])?.name === name) return;
        await this.#records.keepFirst(name, await result.copy());
        this.#hasNewCopies = true;
      });
    } catch (error) {
      const text = `The result of task ${task} is not kept for this work, which may submit the task again once that result has expired. ${String(error)}`;
      this.#records.warn(text);
    }
  }

  #index(): Promise<Map<string, EffectRecord>> {
    return (this.#earlier ??= byId(this.#records.earlier()));
  }
}

async function byId(records: ReturnType<ResultRecords["earlier"]>) {
  const copies = new Map<string, EffectRecord>();
  for (const record of await records) {
    const name = readName(record.name);
    if (name.kind === "result") for (const id of name.ids) copies.set(id, record);
  }
  return copies;
}
