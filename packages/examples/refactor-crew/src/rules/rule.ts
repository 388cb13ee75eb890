import * as z from "zod";
import type { Changes, Tree } from "../code/tree.ts";

/** One code location that a refactoring rule wants to change. */
export interface Spot {
  readonly path: string;
  /** The source text that identifies the code location: a name or an expression. */
  readonly key: string;
}

export const RuleName = z.enum([
  "rename",
  "extract",
  "strict-equality",
  "plain-loop",
  "null-check",
  "dead-export",
  "split",
  "test",
  "document",
  "unused-import",
  "broken-import",
]);
export type RuleName = z.output<typeof RuleName>;

/** A unit of work for one agent: applying one refactoring rule to one function or file. */
export const Job = z.object({
  rule: RuleName,
  /** The job's target: a function name, or a file path as it was before any split. */
  subject: z.string(),
  /** The new name, for a rename. */
  to: z.string().optional(),
  /** Set on a retry after the job broke the tests: the rule then uses its careful variant. */
  careful: z.boolean().optional(),
});
export type Job = z.output<typeof Job>;

/** A kind of refactoring, as pure functions on a tree. */
export interface Rule {
  /** Lists the functions or files in which the rule finds something to change. */
  subjects(tree: Tree): Pick<Job, "subject" | "to">[];
  /** Lists the code locations that a job still has to change. */
  spots(tree: Tree, job: Job): Spot[];
  /** Lists the files that the job's result depends on, which need not exist. Default: the files that the job has to change. */
  reads?(tree: Tree, job: Job): string[];
  /** Computes the file changes for a job. May be asynchronous if the rule has to run code. */
  fix(tree: Tree, job: Job, signal: AbortSignal): Changes | Promise<Changes>;
  /** A short description of the job, for the log. */
  title(job: Job): string;
  /** The instruction that a model receives for this rule's jobs. */
  readonly brief: string;
}

/** The files that the outcome of a job depends on. */
export function readsOf(rule: Rule, tree: Tree, job: Job): string[] {
  return rule.reads?.(tree, job) ?? pathsOf(rule, tree, job);
}

/** Maps a split-off file to its original, by which jobs are named: `src/misc-text.ts` gives `src/misc.ts`. */
export function homeOf(path: string): string {
  return path.replace(/-[a-z]+(?=\.ts$)/, "");
}

/** Returns the path of a module's test file, whether or not the file exists. */
export function testOf(path: string): string {
  return homeOf(path).replace(/^src\/(.*)\.ts$/, "test/$1.test.ts");
}

/** The `subjects` and `spots` of a rule that has one job for each original module, together with the files split off from that module. */
export function perModule(
  find: (tree: Tree, job?: Job) => Spot[],
): Pick<Rule, "subjects" | "spots"> {
  return {
    subjects: (tree) =>
      [...new Set(find(tree).map(({ path }) => homeOf(path)))].map((subject) => ({ subject })),
    spots: (tree, job) => find(tree, job).filter(({ path }) => homeOf(path) === job.subject),
  };
}

/** The `subjects` and `spots` of a rule that has one job for each file. */
export function perFile(
  find: (tree: Tree, path: string) => Spot[],
): Pick<Rule, "subjects" | "spots"> {
  return {
    subjects: (tree) =>
      [...tree.keys()]
        .filter((path) => find(tree, path).length > 0)
        .map((subject) => ({ subject })),
    spots: (tree, { subject }) => find(tree, subject),
  };
}

/** Lists the files that a job still has to change. */
export function pathsOf(rule: Rule, tree: Tree, job: Job): string[] {
  return [...new Set(rule.spots(tree, job).map(({ path }) => path))];
}

/** Applies `edit` to each file that a job still has to change. */
export function edited(
  rule: Rule,
  tree: Tree,
  job: Job,
  edit: (text: string, path: string) => string,
): Changes {
  return new Map(pathsOf(rule, tree, job).map((path) => [path, edit(tree.get(path)!, path)]));
}
