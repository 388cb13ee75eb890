import {
  MeshError,
  canceledError,
  currentWork,
  oneAtATime,
  toMs,
  type Duration,
  type InTurn,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { isHidden } from "../../../runtime/encrypted-task.ts";
import type { PersonalKeys } from "../../../runtime/personal-keys.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { limitsOf, withinLimits } from "./capability-limits.ts";
import { checkListOptions, type ListOptions } from "../list-options.ts";
import type { HostReport } from "../host-query.ts";
import type { TaskServices } from "../services.ts";
import { clearStatus, workedOn } from "../status.ts";
import { KEEP_MS } from "./stream-digest.ts";
import { TaskDigest, type FoundTask } from "./task-digest.ts";
import { keysFirst, matcherOf, type TaskFilter } from "./task-filter.ts";

/** Options of `mesh.tasks.search`. */
export interface TaskQuery extends TaskFilter, Pick<ListOptions, "signal" | "onPartial"> {
  /** The most tasks to return: at most 10,000, or `Infinity`. Default 100. */
  readonly limit?: number | undefined;
  /** How many of the newest matches to skip. */
  readonly offset?: number | undefined;
  /** Returns after about this long with the newest tasks read so far. The next search continues reading. Default: read all tasks. */
  readonly within?: Duration | undefined;
  /** @internal True to read no topics. */
  readonly onlyTasks?: boolean;
  /** @internal Reads only the tasks with the key `text`. `"open"` adds the queue and the dead letters. */
  readonly reach?: "keyed" | "open" | undefined;
  /** @internal True to put the tasks whose key is `text` before the other matches. */
  readonly keysFirst?: boolean;
}

export type FoundEvent = NonNullable<FoundTasks["events"]>[number];

/** The result of a task search. */
export interface FoundTasks {
  /** The matching tasks, most recently changed first. */
  readonly tasks: readonly FoundTask[];
  readonly total: number;
  /** The number of matches in each state, ignoring the filter's `state`. A search for dead letters counts only dead letters. */
  readonly counts: Readonly<Partial<Record<NonNullable<TaskFilter["state"]>, number>>>;
  /** The agents that occur in the searched tasks. `capabilities` lists the capabilities, limited to the filter's `agent`. */
  readonly agents: readonly string[];
  readonly capabilities: readonly string[];
  /** True if the time in `within` ran out before all tasks were read. */
  readonly reading: boolean;
  /** True if only the newest 250,000 messages of a stream were searched. */
  readonly truncated: boolean;
  /**
   * The events of listeners that have `text` as their id or key and have no task, newest first.
   * `limit` applies to them, and `offset` does not. A search with a `state` finds none.
   */
  readonly events?: readonly {
    readonly topic: string;
    readonly agent: string;
    readonly capability: string;
    readonly sequence: number;
    /** Undefined, like `storedAt`, if the search has not read the event in its topic. */
    readonly id: string | undefined;
    readonly storedAt: number | undefined;
    readonly outcome: "waiting" | "skipped" | "debounced" | "expired" | "unknown";
    /** A sentence that explains the outcome. */
    readonly reason: string;
  }[];
  /** One sentence for each reason why `events` may lack a match. */
  readonly incomplete?: readonly string[];
}

type Everywhere = <T>(
  options: ListOptions,
  read: (services: TaskServices) => Promise<T[]>,
) => Promise<T[]>;

const FILTERS = 4;

/** The cached result of one filter in one set of streams. */
interface Matched {
  readonly key: string;
  readonly found: FoundTask[];
  readonly counts: Record<string, number>;
  readonly agents: Set<string>;
  readonly capabilities: Set<string>;
}

/** The cache for one set of task streams. `turn` serializes the reads. */
interface Place {
  readonly digest: TaskDigest;
  readonly runtime: Runtime;
  readonly inTurn: InTurn;
  matched: readonly Matched[];
  sorted?: { readonly version: number; readonly tasks: readonly FoundTask[] };
  readonly expiry: NodeJS.Timeout;
}

/** Searches all tasks. The broker has no index, so the first search reads every task. Searches soon after read only the changes. */
export class TaskIndex {
  readonly #everywhere: Everywhere;
  readonly #keys: PersonalKeys;
  readonly #places = new Map<string, Place>();

  constructor(everywhere: Everywhere, keys: PersonalKeys) {
    this.#everywhere = everywhere;
    this.#keys = keys;
  }

  async search(query: TaskQuery): Promise<FoundTasks> {
    const { agent, capability, limit = 100, offset = 0, within, onPartial } = query;
    const { tenant } = currentWork();
    const matches = matcherOf(query);
    if (limit !== Infinity) checkListOptions({ limit });
    if (!Number.isInteger(offset) || offset < 0) {
      throw new MeshError("INVALID_INPUT", "offset must be a whole number from 0.");
    }
    const untilMs = within === undefined ? Infinity : nowMs() + toMs(within);
    const where = {
      ...(agent !== undefined && { agent }),
      ...(capability !== undefined && { capability }),
      ...(onPartial && { onPartial }),
    };
    const places = await this.#everywhere(where, async (services) => [
      await this.#read(services, query, tenant, untilMs),
    ]);
    const streams = places.flatMap(({ digest }) => streamsFor(digest, query));
    const reading = streams.some((one) => one.reading);
    const parts = await Promise.all(places.map((place) => this.#match(place, query, matches)));
    const counts: Record<string, number> = {};
    for (const [name, count] of parts.flatMap((part) => Object.entries(part.counts))) {
      counts[name] = (counts[name] ?? 0) + count;
    }
    const found =
      parts.length === 1
        ? parts[0]!.found
        : parts.flatMap((part) => part.found).toSorted(newestFirst);
    const names = (of: "agents" | "capabilities") =>
      [...new Set(parts.flatMap((part) => Array.from(part[of])))].toSorted();
    const ordered = query.keysFirst && query.text ? keysFirst(found, query.text) : found;
    const page = ordered.slice(offset, offset + limit);
    return {
      tasks: await Array.fromAsync(page, (task) => this.#clear(task)),
      total: found.length,
      counts,
      agents: names("agents"),
      capabilities: names("capabilities"),
      reading,
      truncated: streams.some((one) => one.truncated),
    };
  }

  /** Applies a filter to the cached tasks. Reuses the previous result of the same filter while nothing has changed. */
  async #match(
    place: Place,
    { agent, capability, state, text }: TaskFilter,
    matches: (task: FoundTask) => boolean,
  ): Promise<Matched> {
    const { working, letters } = place.digest;
    const key = JSON.stringify([
      versionOf(place),
      [...limitsOf(place.runtime)],
      agent,
      capability,
      state,
      text,
      ...working.values(),
    ]);
    const known = place.matched.find((one) => one.key === key);
    if (known) return known;
    const matched: Matched = {
      key,
      found: [],
      counts: {},
      agents: new Set(),
      capabilities: new Set(),
    };
    const { found, counts, agents, capabilities } = matched;
    const all =
      state === "dead"
        ? Array.from(letters.entries.values(), (one) => one.task).toSorted(newestFirst)
        : sorted(place);
    let isPersonal = false;
    const isAllowed = withinLimits(place.runtime);
    for (let task of all) {
      if (!isAllowed(task)) continue;
      agents.add(task.agent);
      if ((agent ?? task.agent) === task.agent) capabilities.add(task.capability);
      if (task.state === "submitted") task = withRun(task, working.get(task.id));
      if (text && isHidden(task.error ?? task.waitsFor)) {
        task = await this.#clear(task);
        isPersonal = true;
      }
      if (!matches(task)) continue;
      if (state !== "dead") counts[task.state] = (counts[task.state] ?? 0) + 1;
      if (task.dead) counts["dead"] = (counts["dead"] ?? 0) + 1;
      if (state === undefined || state === "dead" || state === task.state) found.push(task);
    }
    if (!isPersonal) place.matched = [matched, ...place.matched].slice(0, FILTERS);
    return matched;
  }

  async #clear(task: FoundTask): Promise<FoundTask> {
    return (await clearStatus(this.#keys, task)) as FoundTask;
  }

  async #read(
    services: TaskServices,
    query: TaskQuery,
    tenant: string | undefined,
    untilMs: number,
  ): Promise<Place> {
    const { state, signal, reach } = query;
    const place = this.#place(services);
    const { digest, inTurn } = place;
    await inTurn(() => (state === "dead" ? digest.catchUpLetters() : digest.catchUp()));
    if (reach) await inTurn(() => digest.readKeyed(query.text ?? "", tenant));
    const asked = state === "dead" || reach === "keyed" ? undefined : digest.askHosts();
    const streams = streamsFor(digest, query);
    while (streams.some((one) => one.reading)) {
      if (signal?.aborted) throw canceledSearch(signal);
      await inTurn(() => Promise.all(streams.map((one) => one.readOlder())));
      place.expiry.refresh();
      if (nowMs() >= untilMs) break;
    }
    await asked;
    return place;
  }

  #place(services: TaskServices): Place {
    const name = services.store.results;
    const place = this.#places.getOrInsertComputed(name, () => {
      const expiry = setTimeout(() => this.#places.delete(name), KEEP_MS).unref();
      const { runtime } = services;
      return {
        digest: new TaskDigest(services),
        runtime,
        inTurn: oneAtATime(),
        matched: [],
        expiry,
      };
    });
    place.expiry.refresh();
    return place;
  }
}

export function canceledSearch({ reason }: AbortSignal): MeshError {
  return canceledError("No longer searching tasks.", { cause: reason });
}

function streamsFor(digest: TaskDigest, { state, reach }: TaskQuery): TaskDigest["streams"] {
  if (reach) return reach === "open" ? digest.withoutResults : [];
  return state === "dead" ? [digest.letters] : digest.streams;
}

function versionOf({ digest }: Place): number {
  return digest.streams.reduce((sum, one) => sum + one.version, 0);
}

function sorted(place: Place): readonly FoundTask[] {
  const version = versionOf(place);
  if (place.sorted?.version !== version) {
    place.sorted = { version, tasks: [...place.digest.tasks()].toSorted(newestFirst) };
  }
  return place.sorted.tasks;
}

function newestFirst(a: FoundTask, b: FoundTask): number {
  return b.changedAt - a.changedAt || (a.id < b.id ? 1 : -1);
}

function withRun(task: FoundTask, run: HostReport | undefined): FoundTask {
  return run === undefined || task.dueAt !== undefined ? task : { ...task, ...workedOn(run) };
}
