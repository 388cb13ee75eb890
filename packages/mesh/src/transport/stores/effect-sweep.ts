import { HistoryEvidence } from "../jetstream/history-evidence.ts";
import type { JetStream } from "../jetstream/jetstream.ts";
import type { Link } from "../connection/link.ts";
import { ageMsOf } from "../streams/stream-age.ts";
import { Streams } from "../streams/streams.ts";
import { removeAge } from "./task-retention.ts";
import type { TaskStore } from "./task-store.ts";

const BATCH = 256;
const PURGES_AT_ONCE = 8;
/** nats-server lists this many subjects at one instant. A list of several pages may skip a subject. */
const PAGE = 100_000;

/** A marker is stored before its task, so a younger one may belong to a task that is not queued yet. */
const MARKER_AGE_MS = 600_000;

/** The subject, in the task queue, of the marker that exempts a task from its parent's cancellation. */
export function sparedSubject(root: string, task: string): string {
  return `${root}.task.barrier.spared-${task}`;
}

/** The number and the estimated size of the deleted records. */
interface Swept {
  readonly deleted: number;
  readonly bytes: number;
}

function rootOf(effects: { readonly config: { readonly subjects: readonly string[] } }): string {
  return effects.config.subjects[0]!.replace(/\.effect\.>$/, "");
}

/**
 * Deletes effects that are older than the max age of results, unless their task is queued or is a dead letter. The effects stream has no
 * max age of its own, because the broker cannot make that exception.
 */
export class EffectSweep {
  readonly #js: JetStream;
  readonly #streams: Record<"tasks" | "dead" | "effects", string>;
  readonly #clustered: boolean;
  /** The ids of the tasks whose effects a sweep has read but not yet deleted. Later sweeps then need not read those effects again. */
  readonly #held = new Set<string>();
  #readUpTo = 0;
  #created = "";

  /** @param effects the name of a stream of effects, shared or of an isolated agent */
  constructor(js: JetStream, effects: string, clustered: boolean) {
    const named = (kind: string) => effects.replace(/effects(?=~|$)/, kind);
    this.#streams = { tasks: named("tasks"), dead: named("dead"), effects };
    this.#js = js;
    this.#clustered = clustered;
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
    // Remove the max age first, because a prune by an earlier release sets it again.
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
    if (info.created !== this.#created || upTo < this.#readUpTo) {
      [this.#created, this.#readUpTo] = [info.created, 0];
      this.#held.clear();
    }

    const root = rootOf(info);
    const { live, isWhole } = await this.#liveTasks(root);
    const purge = (id: string) => this.#js.purge(effects, `${root}.effect.${id}.*`, upTo);
    if (live.size === 0 && !dryRun) {
      const deleted = await this.#js.purge(effects, `${root}.effect.>`, upTo);
      this.#held.clear();
      return swept(deleted);
    }
    const remove = async (id: string): Promise<number> => {
      if (live.has(id) || (!isWhole && (await this.#isLive(root, id)))) return 0;
      const deleted = await purge(id);
      this.#held.delete(id);
      return deleted;
    };
    const removeAll = async (ids: Iterable<string>): Promise<number> => {
      let deleted = 0;
      for (const left = [...ids]; left.length > 0;) {
        signal?.throwIfAborted();
        for (const count of await Promise.all(left.splice(-PURGES_AT_ONCE).map(remove)))
          deleted += count;
      }
      return deleted;
    };

    let deleted = dryRun ? 0 : await removeAll(this.#held);
    while (this.#readUpTo < upTo) {
      signal?.throwIfAborted();
      const ids = await this.#readNext(root, upTo);
      deleted += dryRun ? ids.filter((id) => !live.has(id)).length : await removeAll(new Set(ids));
    }
    return swept(deleted);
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

  /** Reads the next batch of effect records, and returns each record's task id. */
  async #readNext(root: string, upTo: number): Promise<string[]> {
    const [stream, subject] = [this.#streams.effects, `${root}.effect.>`];
    // A batch may come from a lagging replica, so only the leader can say that there are no more.
    const next = await this.#js.next(stream, subject, this.#readUpTo + 1);
    const read = next
      ? [next, ...(await this.#js.batch(stream, subject, next.sequence + 1, BATCH))]
      : [];
    const ids = read
      .filter(({ sequence }) => sequence <= upTo)
      .map((one) => one.subject.slice(root.length).split(".")[2]!)
      .filter((id) => /^\w+$/.test(id)); // never a wildcard
    for (const id of ids) this.#held.add(id);
    this.#readUpTo = Math.min(upTo, read.at(-1)?.sequence ?? upTo);
    return ids;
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
      if (this.#clustered) await new HistoryEvidence(this.#js, stream).assertMajority();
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
