import { isMeshError, isSealed } from "@plexus/core";
import type { Runtime } from "../../../runtime/runtime.ts";
import { HistoryEvidence } from "../../../transport/jetstream/history-evidence.ts";
import type { JetStream } from "../../../transport/jetstream/jetstream.ts";
import type { Link } from "../../../transport/connection/link.ts";
import { ageMsOf } from "../../../transport/streams/stream-age.ts";
import { Streams } from "../../../transport/streams/streams.ts";
import { removeAge } from "../../../transport/tasks/task-retention.ts";
import type { TaskStore } from "../../../transport/tasks/task-store.ts";
import { sparedSubject } from "../cancel-links.ts";
import { moveEffects, recordsUpTo } from "./moved-effects.ts";

/** A sweep reads the records of this many tasks before it deletes them, which bounds its memory. */
const TASKS_IN_PART = 20_000;
const TASKS_AT_ONCE = 8;
/** nats-server lists this many subjects at one instant. A list of several pages may skip a subject. */
const PAGE = 100_000;

/** A marker is stored before its task, so a younger one may belong to a task that is not queued yet. */
const MARKER_AGE_MS = 600_000;

/** The number and the estimated size of the deleted records. */
interface Swept {
  readonly deleted: number;
  readonly bytes: number;
}

/** A range of old records, by the tasks that they belong to. */
interface Part {
  readonly end: number;
  /** The queued and dead tasks, each with the sequence of its first record. */
  readonly live: Map<string, number>;
  /** The other tasks, each with the sequence of its last record. */
  readonly ended: Map<string, number>;
  readonly endedRecords: number;
}

function rootOf(effects: { readonly config: { readonly subjects: readonly string[] } }): string {
  return effects.config.subjects[0]!.replace(/\.effect\.>$/, "");
}

/**
 * Deletes effects that are older than the max age of results, unless their task is queued or is a
 * dead letter. The stream has no max age of its own, because the broker cannot make that exception.
 *
 * The broker deletes the start of a stream cheaply, but loads a block for each purge by subject. So
 * the sweep moves the records that must stay to the end, and then deletes the start.
 */
export class EffectSweep {
  readonly #js: JetStream;
  readonly #streams: Record<"tasks" | "dead" | "effects", string>;
  readonly #runtime: Runtime;

  /** @param effects the name of a stream of effects, shared or of an isolated agent */
  constructor(js: JetStream, effects: string, runtime: Runtime) {
    const named = (kind: string) => effects.replace(/effects(?=~|$)/, kind);
    this.#streams = { tasks: named("tasks"), dead: named("dead"), effects };
    this.#js = js;
    this.#runtime = runtime;
  }

  /** Sweeps with the current max age of the results stream, and updates the store's `resultsMs`. */
  async runFor(link: Link, store: TaskStore): Promise<void> {
    const streams = new Streams(link, undefined, 0);
    const [results, effects] = [
      await streams.info(store.results),
      await streams.info(store.effects),
    ];
    if (!results || !effects) return;
    store.resultsMs = ageMsOf(results);
    await this.#sweepMarkers(rootOf(effects), Math.min(store.resultsMs || Infinity, MARKER_AGE_MS));
    // Remove the max age first, which the stream has if an earlier release created it.
    if (await removeAge(link, effects)) await this.run(store.resultsMs);
  }

  /** Deletes old effects, or only counts them in a dry run. @param ageMs the max age of results; 0 keeps all effects */
  async run(
    ageMs: number,
    options: { dryRun?: boolean; signal?: AbortSignal } = {},
  ): Promise<Swept> {
    const { effects } = this.#streams;
    const { dryRun = false, signal } = options;
    const info = await this.#js.info(effects);
    const { messages, bytes, first_seq: first, last_seq: last } = info.state;
    const swept = (deleted: number): Swept => ({
      deleted,
      bytes: (deleted * bytes) / Math.max(1, messages),
    });
    if (ageMs === 0 || messages === 0) return swept(0);
    const young = await this.#js.since(effects, ">", new Date(Date.parse(info.ts!) - ageMs));
    const upTo = Math.min(last, (young?.sequence ?? Infinity) - 1);
    if (upTo < first) return swept(0);

    const root = rootOf(info);
    const { live, isWhole } = await this.#liveTasks(root);
    if (live.size === 0 && !dryRun) return swept(await this.#deleteUpTo(upTo));
    const isLive = async (id: string) =>
      live.has(id) || (!isWhole && (await this.#isLive(root, id)));
    const recordsOf = (id: string) => `${root}.effect.${id}.*`;

    let deleted = 0;
    /** True once a record has had to stay in its place, so that later ones go task by task. */
    let isBlocked = false;
    for (let from = first; from <= upTo;) {
      const part = await this.#read(root, from, upTo, isLive, signal);
      from = part.end + 1;
      deleted += part.endedRecords;
      if (dryRun) continue;
      if (!isBlocked) {
        // Delete what needs no move first, which also makes room for the moves in a full store.
        const [firstLive = from] = part.live.values();
        if (firstLive > first) await this.#deleteUpTo(firstLive - 1);
        for (const [id, sequence] of part.ended) if (sequence < firstLive) part.ended.delete(id);
        if (part.live.size === 0) continue;
        if (part.ended.size === 0 && part.end === upTo) break;
        const filters = [...part.live.keys()].map(recordsOf);
        isBlocked = !info.config.allow_rollup_hdrs || !(await this.#move(filters, signal));
      }
      const purge = (id: string) => this.#js.purge(effects, recordsOf(id), part.end);
      if (isBlocked) await forEachTask([...part.ended.keys()], purge, signal);
      else await this.#deleteUpTo(part.end);
    }
    return swept(deleted);
  }

  /** With any other filter, the broker would visit each subject and each block of the stream. */
  #deleteUpTo(sequence: number): Promise<number> {
    return this.#js.purge(this.#streams.effects, ">", sequence);
  }

  /** Returns false if a record must stay, as in a full store, or without the right to sign it. */
  async #move(filters: string[], signal: AbortSignal | undefined): Promise<boolean> {
    const { effects } = this.#streams;
    // Once a mesh signs its records, it refuses the copies of a process without an identity.
    const newest = await this.#js.last(effects, ">");
    if (newest === undefined || isSealed(newest.data)) return false;
    const move = (filter: string) => moveEffects(this.#js, effects, filter, newest.sequence);
    try {
      await forEachTask(filters, move, signal);
      return true;
    } catch (error) {
      if (!isMeshError(error)) throw error;
      return false;
    }
  }

  /** Deletes the markers of spared tasks that are neither queued nor dead letters. */
  async #sweepMarkers(root: string, ageMs: number): Promise<void> {
    const { tasks } = this.#streams;
    const [filter, prefix] = [`${root}.task.barrier.*`, sparedSubject(root, "")];
    const ids = (await this.#js.subjects(tasks, filter))
      .filter((subject) => subject.startsWith(prefix))
      .map((subject) => subject.slice(prefix.length));
    if (ids.length === 0) return;
    const { ts, state } = await this.#js.info(tasks);
    const young = await this.#js.since(tasks, filter, new Date(Date.parse(ts!) - ageMs));
    const upTo = Math.min(state.last_seq, (young?.sequence ?? Infinity) - 1);
    if (upTo === 0) return;
    const { live, isWhole } = await this.#liveTasks(root);
    for (const id of ids) {
      if (live.has(id) || (!isWhole && (await this.#isLive(root, id)))) continue;
      await this.#js.purge(tasks, sparedSubject(root, id), upTo);
    }
  }

  /** Reads the next part of the old records. */
  async #read(
    root: string,
    from: number,
    upTo: number,
    isLive: (id: string) => Promise<boolean>,
    signal: AbortSignal | undefined,
  ): Promise<Part> {
    const [live, ended] = [new Map<string, number>(), new Map<string, number>()];
    let endedRecords = 0;
    const records = recordsUpTo(this.#js, this.#streams.effects, ">", from, upTo);
    for await (const { subject, sequence } of records) {
      signal?.throwIfAborted();
      if (ended.size === TASKS_IN_PART) return { end: sequence - 1, live, ended, endedRecords };
      const id = subject.slice(root.length).split(".")[2]!;
      if (live.has(id) || /^[*>]$/.test(id)) continue; // a wildcard would match other tasks
      if (!ended.has(id) && (await isLive(id))) live.set(id, sequence);
      else {
        ended.set(id, sequence);
        endedRecords++;
      }
    }
    return { end: upTo, live, ended, endedRecords };
  }

  /** Lists queued and dead tasks. It looks twice, because a task can move between the two; it is stored anew before it is removed. */
  async #liveTasks(root: string): Promise<{ live: Set<string>; isWhole: boolean }> {
    const { tasks, dead } = this.#streams;
    const places = [
      { stream: tasks, filter: `${root}.task.*.*.*.*.*`, idAt: 6 },
      { stream: dead, filter: `${root}.dead.*.*.>`, idAt: 4 },
    ];
    const live = new Set<string>();
    let isWhole = true;
    for (const { stream, filter, idAt } of [...places, ...places]) {
      const subjects = await this.#js.subjects(stream, filter);
      if (this.#runtime.link.clustered)
        await new HistoryEvidence(this.#js, stream).assertMajority();
      isWhole &&= subjects.length < PAGE;
      for (const subject of subjects) live.add(subject.slice(root.length).split(".")[idAt]!);
    }
    return { live, isWhole };
  }

  async #isLive(root: string, id: string): Promise<boolean> {
    const { tasks, dead } = this.#streams;
    const places = [
      [tasks, `${root}.task.*.*.*.*.${id}`],
      [dead, `${root}.dead.*.*.${id}`],
      [dead, `${root}.dead.*.*.${id}.*`],
    ] as const;
    for (const [stream, subject] of [...places, ...places])
      if (await this.#js.last(stream, subject)) return true;
    return false;
  }
}

async function forEachTask(
  tasks: readonly string[],
  act: (task: string) => Promise<unknown>,
  signal: AbortSignal | undefined,
): Promise<void> {
  for (let from = 0; from < tasks.length; from += TASKS_AT_ONCE) {
    signal?.throwIfAborted();
    await Promise.all(tasks.slice(from, from + TASKS_AT_ONCE).map(act));
  }
}
