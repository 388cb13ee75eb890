import { backlog, workersOf } from "../plan/plan.ts";
import { ruleOf } from "../rules/rules.ts";
import { testTree, type TestResult } from "../code/run-tests.ts";
import type { Commit, Snapshot } from "../places/workplace.ts";
import { openSearch, type Searcher } from "./search.ts";
import { takeAllBack, takeBack, undoId } from "./take-back.ts";
import type { Seat } from "./seat.ts";

const test: Searcher["test"] = (tree, files, until) => testTree(tree, until, files);

/** Maximum number of bisections. After that the integrator delivers the project as it is and reports the failing tests. */
const MAX_SEARCHES = 30;
/** Number of commits between two test runs, unless all agents are idle. */
const EVERY = 6;

/**
 * Runs the project's tests on the head repeatedly. When tests fail, the integrator bisects to the commit that broke them, reverts that
 * commit and asks its author to redo the job. Ends the run when all jobs are done, reviewed and tested.
 */
export async function integrate(seat: Seat): Promise<void> {
  const { place, mesh, board, plan, signal } = seat;
  const workers = workersOf(plan);
  let good = 0;
  let tested = -1;
  let searches = 0;
  await tellUndone();
  const { history } = place;
  await using search = mesh && history && (await openSearch(mesh, { history, test, settle }));
  await search?.finish();
  for (;;) {
    await board.until(isDue, signal);
    const isLast = isDone();
    tested = board.landed.size + board.reverted.size;
    const snapshot = await place.snapshot();
    const result = await testTree(snapshot.tree, signal);
    const { version } = snapshot;
    const { passed, failed, failures } = result;
    await place.tell({ kind: "tested", version, passed, failed, failures: [...failures] });
    if (failed === 0) good = version ?? 0;
    else if (board.openAsks().length > 0 || (await askToMend(snapshot))) continue;
    else if (await findAndTakeBack(snapshot, result)) continue;
    if (!isLast || !isDone()) continue;
    await place.deliver?.(plan.out);
    await place.tell({ kind: "delivered", version, passed, failed, failures: [...failures] });
    return;
  }

  /** Whether all workers have finished, no follow-up is open and every commit has been reviewed. */
  function isDone(): boolean {
    return (
      workers.every((agent) => board.finished.has(agent)) &&
      board.openAsks().length === 0 &&
      [...board.landed.keys()].every((job) => board.reviewed.has(job))
    );
  }

  function isDue(): boolean {
    return isDone() || board.landed.size + board.reverted.size >= tested + EVERY;
  }

  /** Requests a fix for each broken import, which needs no revert. Returns whether any fix was requested. */
  async function askToMend({ tree }: Snapshot): Promise<boolean> {
    const rule = "broken-import";
    let isAsked = false;
    for (const { subject } of ruleOf({ rule }).subjects(tree)) {
      const changes = [...board.landed.values()].filter(({ paths }) => paths.includes(subject));
      const last = changes.at(-1);
      // Request one fix per state of the file, so that a fix that failed is not requested again.
      const id = `integrator/${rule}/${subject}/${changes.length}`;
      if (last === undefined || board.asks.has(id)) continue;
      const job = { rule, subject } as const;
      const ask = { id, agent: last.agent, job };
      const why = "imports something that is not there";
      await place.tell({ kind: "asked", ask, title: ruleOf(job).title(job), why });
      // Wait until this agent has read the request back from the action log, or the run could look finished before the fix has started.
      await board.until(() => board.asks.has(id), signal);
      isAsked = true;
    }
    return isAsked;
  }

  /** @returns false if there is no history to bisect, no commit to blame, or `MAX_SEARCHES` is used up */
  async function findAndTakeBack(head: Snapshot, result: TestResult): Promise<boolean> {
    if (search === undefined || head.version === undefined) return false;
    searches += 1;
    if (searches > MAX_SEARCHES) return false;
    const { files, failures } = result;
    return search.find({ good, bad: head.version, files, failures });
  }

  async function settle(bad: Commit, failures: readonly string[], head: number): Promise<void> {
    const commits = await place.history!.commits();
    const why = `breaks "${failures[0]}"`;
    const undone = await takeBack(place, bad, commits.length);
    const all = commits.filter(({ version }) => version >= bad.version);
    if (undone !== undefined) await outcome([bad], undone);
    else if (!board.isSettled(`${bad.id}/again`)) await askAgain(bad, why);
    // The author fixed the commit in place after this test run began, so test again.
    else if ((board.landed.get(`${bad.id}/again`)?.version ?? 0) > head) return;
    // The author could not fix the commit in place, so revert it together with all later commits.
    else await outcome(all, await takeAllBack(place, all));

    async function outcome(gone: readonly Commit[], since: number | undefined): Promise<void> {
      if (since === undefined) return; // another agent is changing the files: test again
      for (const one of gone) {
        await tellReverted(one, since, failures);
        await askAgain(one, why);
      }
    }
  }

  /** Announces reverts that the integrator committed before a crash but did not get to announce. */
  async function tellUndone(): Promise<void> {
    const commits = (await place.history?.commits()) ?? [];
    for (const { id, version } of commits) {
      const bad = commits.find((one) => id.startsWith(undoId(one)));
      if (bad === undefined) continue;
      const since = commits.filter((one) => one.version >= bad.version && one.version < version);
      for (const gone of id.endsWith("#all") ? since : [bad]) {
        if (board.reverted.has(gone.id)) continue;
        await tellReverted(gone, version, []);
        await askAgain(gone, "breaks the tests");
      }
    }
  }

  async function tellReverted(
    { id: of, title }: Commit,
    version: number,
    failures: readonly string[],
  ): Promise<void> {
    await place.tell({ kind: "reverted", title, of, version, failures: [...failures] });
    await board.until(() => board.reverted.has(of), signal);
  }

  async function askAgain({ id, title, agent }: Commit, why: string): Promise<void> {
    const known = board.asks.get(id) ?? backlog(plan).find((one) => one.id === id);
    // Drop a job that still breaks the tests after two retries.
    if (known === undefined || id.endsWith("/again/again")) return;
    const ask = { id: `${id}/again`, agent, job: { ...known.job, careful: true } };
    await place.tell({ kind: "asked", ask, title, why });
    await board.until(() => board.asks.has(ask.id), signal);
  }
}
