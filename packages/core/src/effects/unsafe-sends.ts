import { randomUUID } from "node:crypto";
import { toMeshError } from "../base/errors.ts";
import { outageOf } from "../outages/outage.ts";
import { RESULT, type ResultRecords } from "./awaited-results.ts";
import { enclosingEffects } from "./enclosing-effect.ts";

/** A piece of work that may be executed several times. */
export interface RepeatableWork {
  /** The agent, entity, subscription, follower or graph. */
  readonly owner: string;
  /** Names the handler in a warning. */
  readonly handler: string;
  /** `lost` if an earlier execution has ended without a record of its sends, as in a crash. */
  readonly past: "none" | "recorded" | "lost";
}

/** A send that an earlier execution has made too, or may have. */
export interface RepeatedSend {
  /** How that execution has ended. Undefined if it was lost. */
  readonly after: string | undefined;
  /** False if an execution of this work has reported this name before. */
  readonly isNew: boolean;
}

/** The value of a record, and the sum of all records. */
interface Sent {
  readonly after: string | undefined;
  readonly counts: Map<string, number>;
}

/** Named like the copy of a result, which every release knows to be no effect. */
const RECORD = `${RESULT}0 @sends-`;
/** Two kinds of entries among the counts are flags. */
const [LOST, REPORTED] = ["@lost", "@reported "];

/** True if a record with this name only counts sends, so that no later execution depends on it. */
export function isSendCount(name: string): boolean {
  return name.startsWith(RECORD);
}

/**
 * Counts the sends of one execution that are unsafe to repeat, by their name and their effect, and
 * compares them with those of earlier executions. Only an execution that is cut short writes a record.
 */
export class UnsafeSends {
  readonly work: RepeatableWork;
  readonly #records: () => ResultRecords;
  /** Includes the sends that are under way. */
  readonly #begun = new Map<string, number>();
  readonly #acted = new Map<string, number>();
  readonly #stored = new Map<string, number>();
  #earlier: Promise<Sent> | undefined;
  #after: string | undefined;
  #writing: Promise<void> | undefined;

  constructor(work: RepeatableWork, records: () => ResultRecords) {
    this.work = work;
    this.#records = records;
    if (work.past === "lost") this.#begun.set(LOST, 1);
  }

  /**
   * Counts a send. Call the result when the send has ended.
   * @param step the node that sends, if the work runs a graph
   */
  add(
    name: string,
    step = "",
  ): (hasActed: boolean) => Promise<RepeatedSend | undefined> | undefined {
    const key = `${name} ${step} ${enclosingEffects.getStore()?.id ?? ""}`;
    count(this.#begun, key, 1);
    return (hasActed) => {
      if (!hasActed) return void count(this.#begun, key, -1);
      const nth = count(this.#acted, key, 1);
      const repeated = this.work.past === "none" ? undefined : this.#compare(name, key, nth);
      if (this.#writing) void this.interrupted(); // the handler has outlived its execution
      return repeated;
    };
  }

  /** Records the sends, because the work may run again. Never rejects. */
  interrupted(thrown?: unknown): Promise<void> {
    this.#after ??= endingOf(thrown);
    // A record that cannot be written costs only a warning, so it must not fail the work.
    const write = () => this.#write().catch(() => undefined);
    return (this.#writing = Promise.resolve(this.#writing).then(write));
  }

  async #compare(name: string, key: string, nth: number): Promise<RepeatedSend | undefined> {
    const { after, counts } = await this.#load();
    const isKnown = nth <= (counts.get(key) ?? 0);
    const isNew = !counts.has(REPORTED + name) && !this.#begun.has(REPORTED + name);
    const hasLostExecution = counts.has(LOST) || this.work.past === "lost";
    const isPossible = isNew && hasLostExecution;
    if (!isKnown && !isPossible) return undefined;
    this.#begun.set(REPORTED + name, 1);
    return { after: isKnown ? after : undefined, isNew };
  }

  async #write(): Promise<void> {
    const { counts: earlier } = await this.#load();
    const known = (key: string) => this.#stored.get(key) ?? earlier.get(key) ?? 0;
    const counts = [...this.#begun].filter(([key, sent]) => sent > known(key));
    if (counts.length === 0) return;
    for (const [key, sent] of counts) this.#stored.set(key, sent);
    await this.#records().keepFirst(RECORD + randomUUID(), { after: this.#after, counts });
  }

  #load(): Promise<Sent> {
    const read = async (): Promise<Sent> => {
      const records = this.work.past === "none" ? [] : await this.#records().earlier();
      const counts = new Map<string, number>();
      let after: string | undefined;
      for (const record of records.filter(({ name }) => isSendCount(name))) {
        const sent = record.value() as { after: string; counts: [string, number][] };
        for (const [key, more] of sent.counts)
          counts.set(key, Math.max(more, count(counts, key, 0)));
        ({ after } = sent);
      }
      return { after, counts };
    };
    return (this.#earlier ??= read().catch(() => ({
      after: undefined,
      counts: new Map([[LOST, 1]]),
    })));
  }
}

function count(counts: Map<string, number>, key: string, more: number): number {
  const sum = (counts.get(key) ?? 0) + more;
  counts.set(key, sum);
  return sum;
}

/** Has no words of the error, which may quote a person. */
function endingOf(thrown: unknown): string {
  if (thrown === undefined) return "was interrupted";
  const outage = outageOf(thrown);
  if (outage) return `has met an outage (${outage.text})`;
  const { code } = toMeshError(thrown);
  return code === "CANCELED" ? "was interrupted" : `has ended with ${code}`;
}
