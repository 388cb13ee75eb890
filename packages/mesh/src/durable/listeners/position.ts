import { subjectMatches } from "@plexus/core";
import { hashKey } from "../../messaging/topics/event-labels.ts";
import type { StreamInfo } from "../../transport/jetstream/broker-api.ts";
import { eventsBetween } from "../../transport/jetstream/restore-mark.ts";
import { storesOnly } from "../../transport/streams/existing-stream.ts";
import { DroppedEvents, type DropCause, type Dropped } from "./dropped-events.ts";

/** The settings of a subscription that its position records, so that a process without the contract can operate it. */
export interface Origin {
  readonly stream: string;
  /** The subject filter, with `where` applied. */
  readonly subject: string;
  /** True if the stream also has events that the filter leaves out. */
  readonly filtered: boolean;
  /** The filters of all hosts, which `subject` covers. Empty or absent if the hosts agree. */
  readonly filters?: readonly string[];
  /** True if only a process with the contract can compute keys. Release 0.5.0 does not say. */
  readonly hasKeyFunction?: boolean;
  /** The hash of that function's source text. Release 0.9.0 does not say. */
  readonly keyedBy?: number;
}

/** An operator's request to skip the waiting events up to a sequence, of one key or of all. */
export interface Skip {
  readonly upTo: number;
  readonly key?: number;
  /** The id of the key's unconfirmed task. Such a request skips nothing: see `unconfirmed-tasks.ts`. */
  readonly unconfirmed?: string;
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
  /** An existing stream's gaps up to this sequence are older than the listener, or are counted. */
  readonly gapsAfter?: number;
  /** The number of events that an operator or a debounce has skipped. */
  readonly skipped?: number;
  /** The requests to skip that may still match an event. */
  readonly skips?: readonly Skip[];
  /** The epochs before the last rewinds, each with the sequence after which its events are read again. */
  readonly rewound?: readonly (readonly [epoch: string, after: number])[];
  /** The listener whose position this one has taken over. */
  readonly renamedFrom?: string;
  /** The named subscription whose position the listener has taken over. */
  readonly replaces?: string;
  /** For each partition of the replaced subscription, its subject filter and the last sequence that it had handled. */
  readonly handled?: readonly (readonly [filter: string, sequence: number])[];
  /** The later events that were handled before a rollback. A rewind to a new epoch voids them. */
  readonly handledLater?: { readonly epoch: string; readonly ranges: string };
}

/** The sequences of the first and the last event of a task, and the number of its events. */
export type Span = readonly [first: number, last: number, count: number];

/** The task of a key's oldest open event, or of a group of events. */
export interface OpenTask {
  readonly id: string;
  /** When the event was stored. */
  readonly storedAt: number;
  /** Set once the key waits for the task's dead letter: the id of a retry with an edited input, if 0.4.0 has stored one. */
  readonly successor?: string;
  /** The task's events, unless that is just the first entry of its key. That entry stands for the task in any case. */
  readonly span?: Span;
  /**
   * Present if the task is a retried dead letter, or if a deploy has joined its key to another. It
   * has an entry of its own, and takes turns with the events of `key`.
   */
  readonly retry?: { readonly key: number; readonly waits: boolean };
}

/** A key with open events. */
export interface OpenKey {
  /** The sequences of the key's open events, in order. */
  events: number[];
  task: OpenTask | undefined;
}

/**
 * One stored change of a position. A key is a hash, because the log is not encrypted.
 */
export type Change =
  | readonly ["begin", Progress]
  | readonly ["progress", Partial<Progress>]
  | readonly ["add", key: number, sequences: number[]]
  | readonly ["task", key: number, OpenTask]
  | readonly ["end", key: number, events: number]
  | readonly ["rewind", read: number, epoch: string, cause?: "lost"]
  | readonly ["skip", Skip]
  | Dropped
  /** Ends an entry that the listener of this name has copied into the log of the listener that it replaces. */
  | readonly ["copy", name: string];

const MAX_REWOUND = 32;

export { hashKey };

/** True if a host selects an event of `subject`, and no replaced subscription has handled it. */
export function isSelected(
  { handled = [], filters = [] }: Progress,
  { subject, sequence }: { readonly subject: string; readonly sequence: number },
): boolean {
  if (handled.some(([filter, upTo]) => sequence <= upTo && subjectMatches(filter, subject)))
    return false;
  return filters.length === 0 || filters.some((one) => subjectMatches(one, subject));
}

/** The events of a key's task. */
export function spanOf({ events, task }: OpenKey): Span {
  return task?.span ?? [events[0]!, events[0]!, 1];
}

/** The most sequences in one change, so that any change fits into a message. */
export const MAX_ADDED = 1_000;

/**
 * Counts the messages that the stream deleted before they were read. The broker does not say whether they matched a filter. So with a
 * filter, they count only if the subscription is evidently behind: its next event is in the older half of the stream.
 * @param next the sequence of the subscription's next event
 */
export function deletedUnread(
  { read, filtered }: Pick<Progress, "read" | "filtered">,
  {
    config,
    state,
  }: {
    config: Pick<StreamInfo["config"], "metadata">;
    state: Record<"first_seq" | "last_seq", number>;
  },
  next = Infinity,
): number {
  const { first_seq: first, last_seq: last } = state;
  if (filtered && next >= (first + last) / 2) return 0;
  return eventsBetween(config, read + 1, Math.min(first, next) - 1);
}

/** Counts the unread events before `next` that an existing stream has deleted from its middle. */
export function deletedInMiddle(
  { read, subject, gapsAfter }: Progress,
  { config, state }: StreamInfo,
  next: number,
): number {
  if (gapsAfter === undefined || !storesOnly(config, subject)) return 0;
  return Math.max(0, next - 1 - Math.max(read, gapsAfter, state.first_seq - 1));
}

/** A listening capability's position in its topic: how far it has read, and which events of each key are open. It does no I/O. */
export class Position {
  progress: Progress;
  readonly keys = new Map<number, OpenKey>();
  /** The keys that may start a retry or their oldest events, in the order in which they became ready. */
  readonly ready = new Set<number>();
  readonly dropped = new DroppedEvents();
  /** The number of open events of all keys. */
  open = 0;
  /** The number of tasks that have their key's turn. */
  started = 0;
  /** The entries of each key's retries: first the one that has the turn, and then the others in the topic's order. */
  readonly #retries = new Map<number, number[]>();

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

  /** The sequence up to which every event is read, or will be skipped when it is read. */
  get passed(): number {
    const { read, skips = [] } = this.progress;
    return Math.max(read, ...skips.flatMap(({ key, upTo }) => (key === undefined ? upTo : [])));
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
        return this.#rewind(change[1], change[2], change[3] === "lost");
      case "skip":
        this.progress = { ...this.progress, skips: [...(this.progress.skips ?? []), change[1]] };
        return;
      case "dropped":
        return this.dropped.add(change);
      case "copy":
    }
  }

  /** The changes that give a ready key's first `count` events to one task. */
  start(key: number, task: OpenTask, count = 1): Change[] {
    if (count === 1) return [["task", key, task]];
    const { events } = this.keys.get(key)!;
    const span: Span = [events[0]!, events[count - 1]!, count];
    return [
      ["end", key, count - 1],
      ["task", key, { ...task, span }],
    ];
  }

  /** The changes that make a retried dead letter one of its key's next events. */
  retry(key: number, sequence: number, task: OpenTask, waits = true): Change[] {
    const entry = -(2 ** 48) - hashKey(task.id); // below the keys of malformed events
    if (this.keys.has(entry)) return [];
    return [
      ["add", entry, [sequence]],
      ["task", entry, { ...task, retry: { key, waits } }],
    ];
  }

  /** The change that gives a ready key's turn to its oldest retry, if it has one. */
  startRetry(key: number): Change | undefined {
    const entry = this.#retries.get(key)?.[0];
    if (entry === undefined) return undefined;
    return ["task", entry, { ...this.keys.get(entry)!.task!, retry: { key, waits: false } }];
  }

  /** The changes that skip a key's first `count` waiting events. Its task, if it has one, goes on. */
  drop(key: number, count: number, cause: DropCause): Change[] {
    if (count === 0) return [];
    const open = this.keys.get(key)!;
    const changes: Change[] = [["end", key, count]];
    if (open.task) changes.push(["task", key, { ...open.task, span: spanOf(open) }]);
    const first = open.task ? 1 : 0;
    return [...changes, ...this.recordDropped(key, open.events.slice(first, first + count), cause)];
  }

  /** The changes that count and remember events that end without a task. */
  *recordDropped(key: number, sequences: number[], cause: DropCause): Generator<Change> {
    for (let at = 0; at < sequences.length; at += MAX_ADDED)
      yield ["dropped", key, sequences.slice(at, at + MAX_ADDED), cause];
    yield ["progress", { skipped: (this.progress.skipped ?? 0) + sequences.length }];
  }

  /** True if an operator has asked to skip this event. */
  isSkipped(key: number, sequence: number): boolean {
    const { skips = [] } = this.progress;
    return skips.some((skip) => sequence <= skip.upTo && (skip.key ?? key) === key);
  }

  /** Yields the changes that carry out the requests to skip. Apply each before you take the next. */
  *skipping(): Generator<Change> {
    const { skips = [], read } = this.progress;
    if (skips.length === 0) return;
    for (const [key, { events, task }] of this.keys) {
      const waiting = events.slice(task ? 1 : 0);
      yield* this.drop(key, waiting.filter((one) => this.isSkipped(key, one)).length, "skipped");
    }
    const left = skips.filter(({ upTo }) => upTo > read);
    if (left.length < skips.length) yield ["progress", { skips: left }];
  }

  /** The former epochs whose task for this event a rewind has made needless, because the event is read again. */
  epochsRewoundOver(sequence: number): string[] {
    const { rewound = [] } = this.progress;
    return rewound.filter(([, after]) => sequence > after).map(([epoch]) => epoch);
  }

  /** The shortest log that folds to this position. */
  *snapshot(): Generator<Change> {
    yield ["begin", this.progress];
    yield* this.dropped.records;
    for (const [key, { events, task }] of this.keys) {
      for (let at = 0; at < events.length; at += MAX_ADDED)
        yield ["add", key, events.slice(at, at + MAX_ADDED)];
      if (task) yield ["task", key, task];
    }
  }

  /** Forgets the events after `to`, which are then read again. A key keeps its task, so that two of its events never run at once. */
  #rewind(to: number, epoch: string, isLost: boolean): void {
    if (epoch === this.progress.epoch) return; // the operator has repeated a write whose answer was lost
    const { read, gapsAfter, handled = [], skips = [], rewound = [] } = this.progress;
    // Events that the topic has lost are not read again, so their dead letters still count.
    const after = isLost ? Number.MAX_SAFE_INTEGER : to;
    const former = [...rewound, [this.progress.epoch, after] as const].slice(-MAX_REWOUND);
    this.progress = {
      ...this.progress,
      epoch,
      ...(to < read && { read: to, readAt: 0 }),
      ...(gapsAfter !== undefined && { gapsAfter: isLost ? to : Math.max(gapsAfter, read) }),
      handled: handled.map(([filter, sequence]) => [filter, Math.min(sequence, to)]),
      skips: skips.map((skip) => Object.assign({}, skip, { upTo: Math.min(skip.upTo, to) })),
      rewound: former.map(([one, before]) => [one, Math.min(before, after)]),
    };
    this.dropped.rewind(to);
    for (const hash of this.keys.keys()) {
      this.#change(hash, (key) => {
        key.events = key.events.filter((sequence, at) => sequence <= to || (at === 0 && key.task));
      });
    }
  }

  #change(hash: number, change: (key: OpenKey) => unknown): void {
    const key = this.keys.get(hash) ?? { events: [], task: undefined };
    const before = key.task?.retry;
    if (before) this.#unlist(before.key, hash);
    this.#count(key, -1);
    change(key);
    if (key.events.length > 0) {
      this.keys.set(hash, key);
      this.#count(key, 1);
      if (key.task?.retry) this.#list(key.task.retry.key, hash);
    } else this.keys.delete(hash);
    for (const one of [hash, before?.key, key.task?.retry?.key])
      if (one !== undefined) this.#review(one);
  }

  #count({ events, task }: OpenKey, sign: number): void {
    this.open += sign * events.length;
    if (hasTurn(task)) this.started += sign;
  }

  /** A key is ready if it has work, and neither its own task nor a retry has its turn. */
  #review(hash: number): void {
    const key = this.keys.get(hash);
    const retry = this.keys.get(this.#retries.get(hash)?.[0] ?? NaN);
    const isBusy = key?.task !== undefined || hasTurn(retry?.task);
    if ((key ?? retry) && !isBusy) this.ready.add(hash);
    else this.ready.delete(hash);
  }

  #list(key: number, entry: number): void {
    const entries = this.#retries.get(key) ?? [];
    const rank = (one: number): number => {
      const { events, task } = this.keys.get(one)!;
      return hasTurn(task) ? 0 : events[0]!;
    };
    let [low, high] = [0, entries.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (rank(entries[middle]!) <= rank(entry)) low = middle + 1;
      else high = middle;
    }
    entries.splice(low, 0, entry);
    this.#retries.set(key, entries);
  }

  #unlist(key: number, entry: number): void {
    const entries = this.#retries.get(key)!;
    entries.splice(entries.indexOf(entry), 1);
    if (entries.length === 0) this.#retries.delete(key);
  }
}

/** True for a task that may run. Only a retry has a task before its key is free. */
export function hasTurn(task: OpenTask | undefined): boolean {
  return task !== undefined && !task.retry?.waits;
}
