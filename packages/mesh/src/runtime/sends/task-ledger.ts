import { ifReadable } from "../../base/expected-errors.ts";
import { QuestionShards } from "./question-shards.ts";

/** The header with a task's ledger, on its effects, its retries, its dead letter and its result. */
export const LEDGER = "Plexus-Ledger";

/** A task's events in one topic. None is after `last`, and none was sent before the time `since`. */
export type Published = [topic: string, count: number, last: number, since: number];

/** A task, a command or a call. Only a task has an id, and a mark if the handler has awaited it. */
export type Sent = [kind: "task" | "command" | "call", name: string, id?: string, awaited?: 1];

const keyOf = ([kind, name, id]: Sent): string => id ?? `${kind} ${name}`;

/** The stored form of a ledger. It has names and ids, and never a key or a value. */
export interface LedgerState {
  /** The number of changes, by which the newest of several copies is known. */
  version?: number;
  modelCalls?: number;
  nanoUsd?: number;
  unpriced?: true;
  /** Set if an execution may have ended without storing its ledger. */
  interrupted?: true;
  /** How often the task was a dead letter before, and the error code of the last one. */
  deadLetters?: [count: number, code: string];
  published?: Published[];
  sent?: Sent[];
  /** The time of the first command or call, in ms since the epoch. */
  calledAt?: number;
  /** The number of entries in both lists, if a header had no space for all of them. */
  entries?: number;
}

/** The header is a JSON array: these frequent fields by position, then an object of the others. */
const COLUMNS = ["version", "modelCalls", "nanoUsd", "published"] as const;

function toRow({ version, modelCalls, nanoUsd, published, ...others }: LedgerState): unknown[] {
  const row = [version, modelCalls, nanoUsd, published];
  if (Object.keys(others).length > 0) return [...row, others];
  return row.slice(0, row.findLastIndex((one) => one !== undefined) + 1);
}

function fromRow(row: readonly unknown[]): LedgerState {
  const fields = COLUMNS.map((name, index) => [name, row[index] ?? undefined]);
  const present = fields.filter(([, value]) => value !== undefined);
  return { ...Object.fromEntries(present), ...(row[COLUMNS.length] as LedgerState) };
}

/**
 * Adds up what all executions of a task have spent and sent, for `plexus why`. It travels as a
 * header of records that are written anyway, so it costs no write of its own.
 */
export class TaskLedger {
  /** Has a header of its own, which only a host that knows all of them passes on. */
  readonly shards = new QuestionShards();
  #state: LedgerState = {};
  readonly #sent = new Map<string, Sent>();

  /** @param header the ledger that an earlier execution has stored */
  constructor(header?: string) {
    this.merge(header);
  }

  get version(): number {
    return this.#state.version ?? 0;
  }

  get isEmpty(): boolean {
    return this.version === 0 && this.#letterCount === 0;
  }

  get #letterCount(): number {
    return this.#state.deadLetters?.[0] ?? 0;
  }

  get state(): LedgerState {
    return { ...this.#state, ...(this.#sent.size > 0 && { sent: [...this.#sent.values()] }) };
  }

  /** Takes over the sums of a stored copy if that is newer, and its sends in any case. */
  merge(header: string | undefined): void {
    const copy = header && ifReadable((): unknown => JSON.parse(header));
    if (!Array.isArray(copy)) return;
    const { sent, deadLetters, ...sums } = fromRow(copy);
    if (Array.isArray(deadLetters) && deadLetters[0] > this.#letterCount)
      this.#state.deadLetters = deadLetters;
    for (const one of Array.isArray(sent) ? sent.filter(Array.isArray) : [])
      if (!this.#sent.get(keyOf(one))?.[3]) this.#sent.set(keyOf(one), one);
    if ((sums.version ?? 0) >= this.version) this.#state = { ...this.#state, ...sums };
  }

  interrupted(): void {
    this.#state.interrupted = true;
  }

  /** Notes a retry of the task's dead letter, which deletes the history of its attempts. */
  retried(code: string): void {
    // The version stays, because an effect may have newer sums than the dead letter.
    this.#state.deadLetters = [this.#letterCount + 1, code];
  }

  charge(nanoUsd: number, unpriced: boolean): void {
    const state = this.#change();
    state.modelCalls = (state.modelCalls ?? 0) + 1;
    state.nanoUsd = (state.nanoUsd ?? 0) + nanoUsd;
    if (unpriced) state.unpriced = true;
  }

  /** @param sequence that of the event, or of a later one in its batch */
  published(topic: string, sequence: number, sentAt: number): void {
    const all = (this.#change().published ??= []);
    const known = all.find(([name]) => name === topic);
    if (known === undefined) all.push([topic, 1, sequence, Math.floor(sentAt)]);
    else [known[1], known[2]] = [known[1] + 1, Math.max(known[2], sequence)];
  }

  sent(...entry: Sent): void {
    if (this.#sent.has(keyOf(entry))) return;
    this.#sent.set(keyOf(entry), entry);
    const state = this.#change();
    if (state.entries !== undefined) state.entries++;
    if (entry[0] !== "task") state.calledAt ??= Date.now();
  }

  awaited(task: string): void {
    const [, name] = this.#sent.get(task) ?? [];
    if (name !== undefined) this.#sent.set(task, ["task", name, task, 1]);
  }

  /** Formats the header. If it is too long, the older entries are left out and only counted. */
  format(maxBytes: number): string {
    const { state } = this;
    for (;;) {
      const text = JSON.stringify(toRow(state));
      const { sent = [], published = [] } = state;
      const listed = sent.length + published.length;
      if (text.length <= maxBytes || listed === 0) return text;
      state.entries ??= listed;
      if (sent.length > 0) state.sent = sent.slice(Math.ceil(sent.length / 4));
      else state.published = published.slice(1);
    }
  }

  #change(): LedgerState {
    this.#state.version = this.version + 1;
    return this.#state;
  }
}
