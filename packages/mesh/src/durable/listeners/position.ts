/** The settings of a subscription that its position records, so that a process without the contract can operate it. */
export interface Origin {
  readonly stream: string;
  /** The subject filter, with `where` applied. */
  readonly subject: string;
  /** True if the stream also has events that the filter leaves out. */
  readonly filtered: boolean;
}

/** The part of a position that does not depend on keys. */
export interface Progress extends Origin {
  /** Part of each task's id. A rewind changes it, so that finished events run again. */
  readonly epoch: string;
  /** The topic's sequence up to which every event is finished, or is listed under its key. */
  readonly read: number;
  /** When the message at `read` was stored, or 0 if that is unknown. It reveals a topic that has lost its end. */
  readonly readAt: number;
  readonly expired: number;
  readonly replaces?: string;
  /** For each partition of the replaced subscription, its subject filter and the last sequence that it had handled. */
  readonly handled?: readonly (readonly [filter: string, sequence: number])[];
}

/** The task of a key's oldest open event. */
export interface OpenTask {
  readonly id: string;
  /** When the event was stored. */
  readonly storedAt: number;
  /** Set once the key waits for the task's dead letter: the id that a retry with an edited input has if release 0.4.0 makes it. */
  readonly successor?: string;
}

/** A key with open events. */
export interface OpenKey {
  /** The sequences of the key's open events, in order. */
  events: number[];
  task: OpenTask | undefined;
}

/** One stored change of a position. A key is a hash, because the log is not encrypted. */
export type Change =
  | readonly ["begin", Progress]
  | readonly ["progress", Partial<Progress>]
  | readonly ["add", key: number, sequences: number[]]
  | readonly ["task", key: number, OpenTask]
  | readonly ["end", key: number, events: number]
  | readonly ["rewind", read: number, epoch: string];

/** The most sequences in one change, so that any change fits into a message. */
export const MAX_ADDED = 1_000;

/**
 * Counts the messages that the stream deleted before they were read. The broker does not say whether they matched a filter. So with a
 * filter, they count only if the subscription is evidently behind: its next event is in the older half of the stream.
 * @param next the sequence of the subscription's next event
 */
export function deletedUnread(
  { read, filtered }: Pick<Progress, "read" | "filtered">,
  { first_seq: first, last_seq: last }: Record<"first_seq" | "last_seq", number>,
  next = Infinity,
): number {
  if (filtered && next >= (first + last) / 2) return 0;
  return Math.max(0, Math.min(first, next) - read - 1);
}

/** A listening capability's position in its topic: how far it has read, and which events of each key are open. It does no I/O. */
export class Position {
  progress: Progress;
  readonly keys = new Map<number, OpenKey>();
  /** The keys whose oldest event has no task yet, in the order in which they became ready. */
  readonly ready = new Set<number>();
  /** The number of open events of all keys. */
  open = 0;

  constructor(progress: Progress) {
    this.progress = progress;
  }

  /** Folds a log from its last `begin`. Returns undefined if it has none. */
  static of(changes: readonly Change[]): Position | undefined {
    const at = changes.findLastIndex(([kind]) => kind === "begin");
    if (at < 0) return undefined;
    const position = new Position(changes[at]![1] as Progress);
    for (const change of changes.slice(at + 1)) position.apply(change);
    return position;
  }

  apply(change: Change): void {
    switch (change[0]) {
      case "begin":
      case "progress":
        this.progress = { ...this.progress, ...change[1] };
        return;
      case "add":
        return this.#change(change[1], ({ events }) => events.push(...change[2]));
      case "task":
        return this.#change(change[1], (key) => (key.task = change[2]));
      case "end":
        return this.#change(change[1], (key) => {
          key.events.splice(0, change[2]);
          key.task = undefined;
        });
      case "rewind":
        return this.#rewind(change[1], change[2]);
    }
  }

  /** The shortest log that folds to this position. */
  *snapshot(): Generator<Change> {
    yield ["begin", this.progress];
    for (const [key, { events, task }] of this.keys) {
      for (let at = 0; at < events.length; at += MAX_ADDED)
        yield ["add", key, events.slice(at, at + MAX_ADDED)];
      if (task) yield ["task", key, task];
    }
  }

  /** Forgets the events after `to`, which are then read again. A key keeps its task, so that two of its events never run at once. */
  #rewind(to: number, epoch: string): void {
    if (epoch === this.progress.epoch) return; // the operator has repeated a write whose answer was lost
    const { read, handled = [] } = this.progress;
    this.progress = {
      ...this.progress,
      epoch,
      ...(to < read && { read: to, readAt: 0 }),
      handled: handled.map(([filter, sequence]) => [filter, Math.min(sequence, to)]),
    };
    for (const hash of this.keys.keys()) {
      this.#change(hash, (key) => {
        key.events = key.events.filter((sequence, at) => sequence <= to || (at === 0 && key.task));
      });
    }
  }

  #change(hash: number, change: (key: OpenKey) => unknown): void {
    const key = this.keys.get(hash) ?? { events: [], task: undefined };
    this.open -= key.events.length;
    change(key);
    this.open += key.events.length;
    if (key.events.length > 0) this.keys.set(hash, key);
    else this.keys.delete(hash);
    if (key.events.length > 0 && !key.task) this.ready.add(hash);
    else this.ready.delete(hash);
  }
}
