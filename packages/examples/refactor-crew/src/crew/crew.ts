import type { Mesh } from "@plexus/mesh";
import { git } from "@plexus/workspace";
import { rm, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import type { Action } from "../plan/action.ts";
import { Board } from "../places/board.ts";
import { writeTree } from "../code/folder.ts";
import { FolderPlace, logOf } from "../places/folder-place.ts";
import { sampleProject } from "../sample-project/sample-project.ts";
import { agentsOf, type CrewPlan } from "../plan/plan.ts";
import { testTree, type TestResult } from "../code/run-tests.ts";
import { type Score, score } from "../plan/score.ts";
import type { Commit, Workplace } from "../places/workplace.ts";
import { WorkspacePlace } from "../places/workspace-place.ts";

/** How a run ended. */
export interface CrewOutcome {
  readonly plan: CrewPlan;
  readonly actions: readonly Action[];
  readonly score: Score;
  /** The result of a last test run on the final project, made by `conduct`. */
  readonly tests: TestResult;
  /** The commit history, oldest first. Empty in folder mode, which has no history. */
  readonly commits: readonly Commit[];
  /** Landed jobs whose commit is not in the history. */
  readonly missing: readonly string[];
  /** Time from the start of the run to the delivery. */
  readonly elapsedMs: number;
}

export interface ConductOptions {
  readonly place: Workplace;
  readonly plan: CrewPlan;
  /** Called for every action, once each, in order. */
  readonly onAction: (action: Action) => void;
  readonly signal: AbortSignal;
}

const PATIENCE_MS = 60_000;

/** The author of the initial commit. */
const FOUNDER = "founder";
/** Git options for the initial commit. They ignore the machine's git configuration, such as commit signing. */
const AS_FOUNDER = {
  env: {
    GIT_CONFIG_GLOBAL: "/dev/null",
    GIT_CONFIG_NOSYSTEM: "1",
    GIT_AUTHOR_NAME: FOUNDER,
    GIT_AUTHOR_EMAIL: `${FOUNDER}@crew.invalid`,
    GIT_COMMITTER_NAME: FOUNDER,
    GIT_COMMITTER_EMAIL: `${FOUNDER}@crew.invalid`,
  },
};

/** Prepares an uncoordinated run: writes the sample project into a git repository and creates an empty action log. */
export async function prepareFolder(plan: CrewPlan): Promise<FolderPlace> {
  const { out, seed } = plan;
  await writeTree(out, sampleProject(seed));
  await git(out, ["init", "--quiet", "--initial-branch=main"], AS_FOUNDER);
  await git(out, ["add", "--all"], AS_FOUNDER);
  await git(out, ["commit", "--quiet", "--allow-empty", "--message=Found a shop"], AS_FOUNDER);
  await writeFile(logOf(out), "");
  await rm(`${logOf(out)}.saves`, { force: true });
  return new FolderPlace(out, FOUNDER);
}

/** Creates the run's workspace, owned by this process, and commits the sample project. The mesh must not have had a run before. */
export async function prepareWorkspace(mesh: Mesh, plan: CrewPlan): Promise<Workplace> {
  await mesh.hostWorkspaces();
  const place = new WorkspacePlace(mesh, FOUNDER);
  const about = { id: FOUNDER, agent: FOUNDER, title: "Found a shop", vote: false };
  await place.attempt(about, async (draft) => {
    for (const [path, text] of sampleProject(plan.seed)) draft.write(path, text);
  });
  return place;
}

/**
 * Follows a run to its end. Starts the run when all agents have joined and scores their work once the integrator has delivered. Rejects
 * with the signal's reason, or when no agent has acted for `PATIENCE_MS`.
 */
export async function conduct(options: ConductOptions): Promise<CrewOutcome> {
  const { place, plan, onAction } = options;
  const board = new Board();
  const actions: Action[] = [];
  const stalled = new AbortController();
  const ended = new AbortController();
  const signal = AbortSignal.any([options.signal, stalled.signal, ended.signal]);
  let heardAt = performance.now();
  const watchdog = setInterval(() => {
    if (performance.now() - heardAt > PATIENCE_MS) {
      stalled.abort(new Error(`Nothing has happened for ${PATIENCE_MS / 1_000} s`));
    }
  }, 500);
  const follow = async (): Promise<void> => {
    for await (const action of place.actions(signal)) {
      heardAt = performance.now();
      if (!board.take(action)) continue;
      actions.push(action);
      onAction(action);
    }
  };
  const following = follow();
  try {
    const run = async (): Promise<number> => {
      await board.until(() => agentsOf(plan).every((agent) => board.joined.has(agent)), signal);
      const startedAt = performance.now();
      await place.tell({ kind: "started" });
      await board.until(() => board.delivered !== undefined, signal);
      return performance.now() - startedAt;
    };
    const elapsedMs = await Promise.race([
      run(),
      following.then(() => sleep(2 ** 30, 0, { signal })),
    ]);
    const { tree } = await place.snapshot();
    const commits = (await place.history?.commits()) ?? [];
    const known = new Set(commits.map(({ id }) => id));
    const missing =
      place.history === undefined ? [] : [...board.landed.keys()].filter((job) => !known.has(job));
    const tests = await testTree(tree, signal);
    const scored = score(plan, actions, tree, await place.history?.overruled());
    return { plan, actions, score: scored, tests, commits, missing, elapsedMs };
  } finally {
    clearInterval(watchdog);
    ended.abort(new Error("the run is over"));
    await following.catch(() => undefined);
  }
}
