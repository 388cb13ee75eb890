import type { Mesh } from "@plexus/mesh";
import { isMeshError } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import * as z from "zod";
import type { TestResult } from "../code/run-tests.ts";
import type { Tree } from "../code/tree.ts";
import type { Commit, History } from "../places/workplace.ts";
import { SEARCH } from "../plan/roles.ts";

/** The operations that the integrator provides to the bisection. */
export interface Searcher {
  readonly history: Pick<History, "commits" | "tree">;
  test(tree: Tree, files: readonly string[], signal: AbortSignal): Promise<TestResult>;
  /** Reverts a bad commit or asks its author for a fix. */
  settle(bad: Commit, failures: readonly string[], head: number): Promise<void>;
}

/** The input of a bisection, which finds the first version after `good` and up to `bad` where tests in `files` fail. */
export interface Suspicion {
  readonly good: number;
  readonly bad: number;
  readonly files: readonly string[];
  readonly failures: readonly string[];
}

/** The integrator's durable bisection. */
export interface Search extends AsyncDisposable {
  /** Bisects and settles the bad commit. Resolves to false if no commit is to blame. */
  find(suspicion: Suspicion): Promise<boolean>;
  /** Waits for a bisection that was still running when the integrator restarted. */
  finish(): Promise<void>;
}

const THREAD = "search";

/**
 * Hosts the bisection as a graph. Each step halves the range and is checkpointed, so an integrator that is killed midway resumes after its
 * restart without testing the same versions again.
 */
export async function openSearch(mesh: Mesh, searcher: Searcher): Promise<Search> {
  const graph = new StateGraph(
    {
      good: z.number().int(),
      bad: z.number().int(),
      /** The head version when the bisection started. */
      head: z.number().int(),
      files: z.array(z.string()),
      failures: z.array(z.string()),
      found: z.boolean(),
    },
    { name: SEARCH.graph },
  )
    .addNode(
      "look",
      async ({ good, bad, files }, { signal }) => {
        if (bad - good <= 1) return {};
        const middle = Math.floor((good + bad) / 2);
        const { failed } = await searcher.test(await searcher.history.tree(middle), files, signal);
        return failed === 0 ? { good: middle } : { bad: middle };
      },
      { retry: { attempts: 3 } },
    )
    .addNode(
      "settle",
      async ({ bad, head, failures }) => {
        const commits = await searcher.history.commits();
        const blamed = commits.find(({ version }) => version === bad);
        if (blamed !== undefined) await searcher.settle(blamed, failures, head);
        return { found: blamed !== undefined };
      },
      { retry: { attempts: 3 } },
    )
    .addEdge(START, "look")
    .addConditionalEdges("look", ({ good, bad }) => (bad - good > 1 ? "look" : "settle"), [
      "look",
      "settle",
    ])
    .addEdge("settle", END)
    .compile();
  const hosted = await hostGraph(mesh, graph, { lease: "1s" });
  const searches = remoteGraph(mesh, graph);
  return {
    async find({ good, bad, files, failures }) {
      const input = { good, bad, head: bad, files: [...files], failures: [...failures] };
      const { output } = await searches.invoke(input, { thread: THREAD });
      return output.found;
    },
    async finish() {
      try {
        const { status } = await searches.getState(THREAD);
        if (status === "running") await searches.watch(THREAD, { mode: "updates" }).result;
      } catch (error) {
        if (!isMeshError(error, "NO_RUN")) throw error;
      }
    },
    [Symbol.asyncDispose]: () => hosted.drain(),
  };
}
