import type { Action } from "./action.ts";
import { type Assignment, backlog, type CrewPlan } from "./plan.ts";
import { homeOf, type Job, type Spot } from "../rules/rule.ts";
import { glossaries, spelledOut } from "../rules/rename.ts";
import { ruleOf } from "../rules/rules.ts";
import type { Tree } from "../code/tree.ts";

/** Edits of one job that are not in the end result. */
export interface Loss {
  readonly job: string;
  readonly agent: string;
  readonly title: string;
  readonly spots: readonly Spot[];
}

/** Counts of the work that was kept and lost. An edit is one place that a job has changed. */
export interface Score {
  /** Jobs and edits that landed, and were not taken back or overruled by a vote. */
  readonly jobs: number;
  readonly edits: number;
  /** The number of committed renames that a vote later replaced. */
  readonly overruled: number;
  /** Committed edits that are missing from the final project, because the old code is back. */
  readonly lost: readonly Loss[];
  readonly lostEdits: number;
}

type Landed = Extract<Action, { kind: "landed" }>;

/**
 * Checks the final project for every committed edit. An edit is lost if its rule finds the same spot again (compared by the project's
 * original names), or if a rival's name has replaced the committed name without a vote.
 * @param outvoted the versions of the commits that a vote has replaced
 */
export function score(
  plan: CrewPlan,
  actions: readonly Action[],
  end: Tree,
  outvoted: readonly number[] = [],
): Score {
  const overruled = actions.flatMap((one) =>
    one.kind === "landed" && outvoted.some((version) => version === one.version) ? [one.job] : [],
  );
  const reverted = actions.flatMap((one) => (one.kind === "reverted" ? [one.of] : []));
  const gone = new Set([...reverted, ...overruled]);
  const landed = actions.filter(
    (one): one is Landed => one.kind === "landed" && !gone.has(one.job),
  );
  const asked = actions.flatMap((one) => (one.kind === "asked" ? [one.ask] : []));
  const jobs = new Map([...backlog(plan), ...asked].map((one) => [one.id, one]));
  const names = renamings(landed, jobs);
  const lost = landed.flatMap((one): Loss[] => {
    const { job, agent, title } = one;
    const assignment = jobs.get(job)!;
    const left = leftOf(assignment.job, end).map((spot) => placeOf(spot, names));
    const spots = one.spots.filter((spot) => {
      const at = left.indexOf(placeOf(spot, names));
      if (at >= 0) left.splice(at, 1);
      return at >= 0;
    });
    return spots.length === 0 ? [] : [{ job, agent, title, spots }];
  });
  return {
    jobs: landed.length,
    overruled: overruled.length,
    edits: landed.reduce((sum, { spots }) => sum + spots.length, 0),
    lost,
    lostEdits: lost.reduce((sum, { spots }) => sum + spots.length, 0),
  };
}

/** Lists the code locations that a job would still have to change. For a rename, occurrences of a competing name count too. */
function leftOf(job: Job, end: Tree): Spot[] {
  const left = ruleOf(job).spots(end, job);
  if (job.rule !== "rename") return left;
  const others = new Set(glossaries.map((glossary) => spelledOut(job.subject, glossary)));
  others.delete(job.to!);
  const rivals = [...others].flatMap((subject) => ruleOf(job).spots(end, { ...job, subject }));
  return [...left, ...rivals.map(({ path }) => ({ path, key: job.subject }))];
}

function renamings(
  landed: readonly Landed[],
  jobs: ReadonlyMap<string, Assignment>,
): ReadonlyMap<string, string> {
  return new Map(
    landed.flatMap((one) => {
      const { rule, subject, to } = jobs.get(one.job)!.job;
      return rule === "rename" && to !== undefined ? [[to, subject] as const] : [];
    }),
  );
}

/** Identifies a code location by the project's original names and files, so that renames and splits do not change the key. */
function placeOf({ path, key }: Spot, names: ReadonlyMap<string, string>): string {
  const words = key.replaceAll(/\w+/g, (word) => names.get(word) ?? word);
  return `${homeOf(path)}\0${words}`;
}
