import { MeshError, mapConcurrently, quote, settledWithin } from "@plexus/core";
import type { Mesh, ThreadStore, ThreadSummary } from "@plexus/mesh";
import { graphContract, hostedGraphs, knownGraphs } from "@plexus/workflow";
import { paged } from "../frame/paging.ts";
import { GraphRuns, type ListedRun } from "./graph-runs.ts";

/** The filter and the page of a list of runs. */
interface RunQuery {
  readonly graph?: string | undefined;
  readonly state?: string | undefined;
  /** Text to search for in the threads' names. */
  readonly q?: string | undefined;
  readonly page: number;
}

/** The cached threads are dropped when no tab has asked for this long. */
const KEEP_MS = 120_000;
const NAMES_MS = 20_000;
const EXAMINE_MS = 200;
const EXAMINED_AT_A_TIME = 100;
const AT_ONCE = 10;
/** A step needs attention after this many failures. */
const REPEATED = 2;

/** The runs of all graphs, for all tabs. It reads only when a tab asks. */
export class RunList {
  readonly #mesh: Mesh;
  readonly #graphs = new Map<string, GraphRuns>();
  readonly #expiry = setTimeout(() => this.#graphs.clear(), KEEP_MS).unref();
  readonly #examining = new Set<ListedRun>();
  #known: { readonly at: number; readonly names: Promise<string[]> } | undefined;

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
  }

  async page({ graph, state, q, page }: RunQuery) {
    const names = await this.#names();
    const graphs = await this.#fresh(names.filter((name) => (graph ?? name) === name));
    const text = q?.trim().toLowerCase();
    const counts: Record<string, number> = {};
    const found = runsOf(graphs, ({ summary }) => {
      if (text && !summary.thread.toLowerCase().includes(text)) return false;
      const own = stateOf(summary);
      counts[own] = (counts[own] ?? 0) + 1;
      return (state ?? own) === own;
    });
    const shown = paged(found, page);
    await this.#examine(shown.rows.filter(({ summary }) => summary.state !== "over"));
    return {
      ...shown,
      rows: shown.rows.map(rowOf),
      counts,
      graphs: names,
      reading: graphs.some((one) => one.reading),
      problems: graphs.flatMap(({ name, problem }) =>
        problem ? `${name}: ${problem.message}` : [],
      ),
    };
  }

  /** Lists the runs that keep retrying a failing step. */
  async repeating(page: number) {
    const graphs = await this.#fresh(await this.#names());
    // If no graph can be read, fail rather than report that there are no such runs.
    if (graphs[0]?.problem && graphs.every(({ problem }) => problem)) throw graphs[0].problem;
    const moving = runsOf(
      graphs,
      ({ summary: { state } }) => state === "busy" || typeof state === "object",
    );
    await this.#examine(moving.toSorted((a, b) => a.lookedAt - b.lookedAt));
    const found = moving.filter(
      ({ step }) => step && step.failures >= REPEATED && step.state !== "waiting",
    );
    // Do not wait for busy runs to be examined, because new ones may keep appearing.
    const unseen = moving.filter(
      (run) => run.examined === undefined && run.summary.state !== "busy",
    );
    return {
      ...paged(found.map(rowOf), page),
      reading: unseen.length > EXAMINED_AT_A_TIME || graphs.some((one) => one.reading),
    };
  }

  /** A graph's thread store. Rejects with `NO_RUN` for an unknown graph, because reading it would create its streams. */
  async storeOf(graph: string): Promise<ThreadStore> {
    const isKnown =
      hostedGraphs(this.#mesh).includes(graph) || (await this.#names()).includes(graph);
    if (!isKnown && !(await this.#names(0)).includes(graph)) {
      throw new MeshError("NO_RUN", `No process has hosted a graph ${quote(graph)} in this mesh.`);
    }
    return this.#mesh.threads(graphContract(graph));
  }

  async #names(maxAgeMs = NAMES_MS): Promise<string[]> {
    if (this.#known === undefined || Date.now() - this.#known.at > maxAgeMs) {
      // A role that may not read leases sees the graphs that are hosted.
      this.#known = { at: Date.now(), names: knownGraphs(this.#mesh).catch(() => []) };
    }
    const all = [...(await this.#known.names), ...hostedGraphs(this.#mesh), ...this.#graphs.keys()];
    return [...new Set(all)].toSorted();
  }

  async #fresh(names: readonly string[]): Promise<GraphRuns[]> {
    this.#expiry.refresh();
    for (const name of names.filter((one) => !this.#graphs.has(one))) {
      this.#graphs.set(name, new GraphRuns(name, this.#mesh.threads(graphContract(name))));
    }
    const graphs = names.map((name) => this.#graphs.get(name)!);
    await Promise.all(graphs.map((one) => one.refresh()));
    return graphs;
  }

  /** Examines the first few runs that have changed. Results that take too long are used in the next answer. */
  async #examine(runs: readonly ListedRun[]): Promise<void> {
    const due = runs
      .filter((run) => run.examined !== run.summary.position && !this.#examining.has(run))
      .slice(0, EXAMINED_AT_A_TIME - this.#examining.size);
    for (const run of due) this.#examining.add(run);
    const examined = mapConcurrently(due, AT_ONCE, async (run) => {
      await this.#graphs.get(run.graph)?.examine(run);
      this.#examining.delete(run);
    });
    await settledWithin(examined, EXAMINE_MS);
  }
}

/** The matching runs of these graphs, newest first. */
function runsOf(graphs: readonly GraphRuns[], wanted: (run: ListedRun) => boolean): ListedRun[] {
  const runs = graphs.flatMap((one) => Array.from(one.runs.values()).filter(wanted));
  return runs.toSorted((a, b) => b.summary.at - a.summary.at);
}

/** A thread's state in the console's terms. */
export function stateOf({ state, position }: ThreadSummary): string {
  if (typeof state === "object") return "waiting";
  if (state === "over") return position === 0 ? "forked" : "completed";
  return state === "busy" ? "running" : state;
}

function rowOf({ graph, summary, step }: ListedRun) {
  const { node, failures = 0, error } = (summary.state !== "over" && step) || {};
  const { thread: id, at } = summary;
  return { graph, id, state: stateOf(summary), at, node, attempts: failures, error };
}
