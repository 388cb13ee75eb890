import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { useMeshes } from "../../../../../test/support/mesh.ts";
import { testTree } from "../code/run-tests.ts";
import { prepareFolder, prepareWorkspace } from "../crew/crew.ts";
import { Board } from "../places/board.ts";
import { FolderPlace } from "../places/folder-place.ts";
import type { Workplace } from "../places/workplace.ts";
import { WorkspacePlace } from "../places/workspace-place.ts";
import type { Action } from "../plan/action.ts";
import { type Assignment, backlog, type CrewPlan, workersOf } from "../plan/plan.ts";
import { score } from "../plan/score.ts";
import { ruleOf } from "../rules/rules.ts";
import { type Author, rulesAuthor } from "./author.ts";
import { judge } from "./elector.ts";
import { work } from "./worker.ts";

const meshes = useMeshes();
const plan: CrewPlan = { seed: 1, agents: 5, seconds: 0.1, mode: "workspace", out: "" };

/** The first job of the plan that is like this. */
function jobOf(agent: string, rule: string): Assignment {
  return backlog(plan).find((one) => one.agent === agent && one.job.rule === rule)!;
}

/**
 * Has an agent do this one job, and returns what it has told of it.
 * @param meanwhile happens after the agent has read for the first time, and before it writes
 */
async function doing(
  place: Workplace,
  one: Assignment,
  meanwhile?: () => Promise<unknown>,
): Promise<Action[]> {
  const board = new Board();
  board.started = true;
  for (const agent of workersOf(plan)) board.begun.add(agent);
  for (const { id } of backlog(plan)) if (id !== one.id) board.dropped.add(id);
  let happened: Promise<unknown> | undefined;
  const author: Author = {
    async propose(...asked) {
      await (happened ??= meanwhile?.());
      return rulesAuthor.propose(...asked);
    },
  };
  const ended = new AbortController();
  const { signal } = ended;
  const working = work({ place, board, plan, signal, mesh: undefined, models: undefined }, author);
  working.catch((error: unknown) => ended.abort(error));
  const told: Action[] = [];
  for await (const action of place.actions(signal)) {
    if (action.agent !== place.agent) continue;
    told.push(action);
    if (action.kind === "finished") ended.abort("finished");
    board.take(action);
  }
  await expect(working).rejects.toBe("finished");
  return told.slice(0, -1);
}

/** Founds the project in a workspace, and returns the place of an agent there. */
async function workspace(): Promise<(agent: string) => Workplace> {
  const mesh = await meshes.join();
  await prepareWorkspace(mesh, plan);
  return (agent) => new WorkspacePlace(mesh, agent);
}

/** Commits a comment at the end of a file. */
function remark(place: Workplace, path: string): Promise<unknown> {
  const about = { id: "remark", agent: place.agent, title: "remark", vote: false };
  return place.attempt(about, async (draft) => {
    draft.write(path, `${await draft.read(path)}\n// A remark.\n`);
  });
}

const theirs = [{ by: "generator-2", version: 2, title: "remark" }];

test("a change to other lines of the same file is merged, and the agent tells with whose", async () => {
  const placeOf = await workspace();
  const one = jobOf("generator-1", "null-check");
  const [place, path] = [placeOf(one.agent), one.job.subject];
  expect(await doing(place, one, () => remark(placeOf("generator-2"), path))).toMatchObject([
    { kind: "took", attempt: 1 },
    {
      kind: "clashed",
      strategy: "merge",
      landed: true,
      files: [{ path, type: "write/write", base: 1, theirs }],
    },
    { kind: "landed", version: 3 },
  ]);
  const { tree } = await place.snapshot();
  expect(tree.get(path)).toContain("// A remark.");
  expect(ruleOf(one.job).spots(tree, one.job)).toEqual([]);
});

test("a tester whose module has changed since it was read is refused, and looks again", async () => {
  const placeOf = await workspace();
  const one = jobOf("tester", "test");
  const path = one.job.subject;
  const told = await doing(placeOf("tester"), one, () => remark(placeOf("generator-2"), path));
  // It may hear of the remark only during its second attempt.
  expect(told.filter(({ kind }) => kind !== "told")).toMatchObject([
    { kind: "took", version: 1 },
    { kind: "clashed", landed: false, files: [{ path, type: "read/write", base: 1, theirs }] },
    { kind: "took", version: 2 },
    { kind: "landed", version: 3 },
  ]);
});

test("two names for one thing are put to the vote of the other agents, and no edit is lost", async () => {
  const placeOf = await workspace();
  await using judges = new AsyncDisposableStack();
  for (const agent of ["reviewer", "tester", "integrator"]) judges.use(await judge(placeOf(agent)));
  const [first, second] = [jobOf("generator-1", "rename"), jobOf("generator-2", "rename")];
  const place = placeOf(second.agent);
  const actions: Action[] = [];
  const rival = async () => actions.push(...(await doing(placeOf(first.agent), first)));
  actions.push(...(await doing(place, second, rival)));
  const title = ruleOf(first.job).title(first.job);
  expect(actions.filter(({ kind }) => kind === "clashed")).toMatchObject([
    {
      agent: "generator-2",
      strategy: "vote",
      files: expect.arrayContaining([
        expect.objectContaining({ base: 1, theirs: [{ by: "generator-1", version: 2, title }] }),
      ]),
    },
  ]);
  const { tree } = await place.snapshot();
  const outvoted = await place.history!.overruled();
  expect(score(plan, actions, tree, outvoted)).toMatchObject({ jobs: 1, lostEdits: 0 });
});

test("a name that a vote has replaced is no lost edit, also if the winner dies before it tells of the vote", async () => {
  const placeOf = await workspace();
  await using judges = new AsyncDisposableStack();
  for (const agent of ["reviewer", "tester", "integrator"])
    judges.use(await placeOf(agent).judge(async () => "ours"));
  const [first, second] = [jobOf("generator-1", "rename"), jobOf("generator-2", "rename")];
  const actions: Action[] = [];
  const rival = async () => actions.push(...(await doing(placeOf(first.agent), first)));
  const dying = placeOf(second.agent);
  const tell = dying.tell.bind(dying);
  dying.tell = (news) =>
    news.kind === "clashed" ? Promise.reject(new Error("killed")) : tell(news);
  await expect(doing(dying, second, rival)).rejects.toThrow("killed");

  const place = placeOf(second.agent);
  actions.push(...(await doing(place, second)));
  const { tree } = await place.snapshot();
  const outvoted = await place.history!.overruled();
  expect(score(plan, actions, tree, outvoted)).toMatchObject({
    jobs: 1,
    overruled: 1,
    lostEdits: 0,
  });
});

test("in a plain folder the second of two names overwrites the first, and a test of the first one fails", async () => {
  const parent = await mkdtemp(join(tmpdir(), "plexus-worker-"));
  onTestFinished(() => rm(parent, { recursive: true }));
  const out = join(parent, "project");
  await prepareFolder({ ...plan, mode: "folder", out });
  const [first, second] = [jobOf("generator-1", "rename"), jobOf("generator-2", "rename")];
  const [ours, other] = [new FolderPlace(out, second.agent), new FolderPlace(out, first.agent)];
  const actions: Action[] = [];
  const rival = async (): Promise<void> => {
    actions.push(...(await doing(other, first)));
    const { tree } = await other.snapshot();
    const [home] = [...tree].find(([, text]) => text.includes(`function ${first.job.to}(`))!;
    await other.attempt({ id: "", agent: first.agent, title: "", vote: false }, async (draft) =>
      draft.write("test/name.test.ts", `import { ${first.job.to} } from "../${home}";\n`),
    );
  };
  actions.push(...(await doing(ours, second, rival)));
  const landed = actions.find((action) => action.kind === "landed")!;
  const unseen = landed.paths.map((path) => ({ path, by: "generator-1" }));
  expect(actions.at(-1)).toMatchObject({ kind: "landed", agent: "generator-2", unseen });
  const { tree } = await ours.snapshot();
  expect(score(plan, actions, tree)).toMatchObject({
    lost: [{ job: first.id }],
    lostEdits: landed.spots.length,
  });
  const { signal } = new AbortController();
  expect(await testTree(tree, signal)).toMatchObject({ failed: 1 });
});
