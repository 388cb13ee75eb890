import * as z from "zod";
import { sampleProject } from "../sample-project/sample-project.ts";
import { shuffled, uniform } from "../code/random.ts";
import { glossaries, rename } from "../rules/rename.ts";
import { Job, type RuleName } from "../rules/rule.ts";
import { ruleOf } from "../rules/rules.ts";
import type { Tree } from "../code/tree.ts";

export const MIN_AGENTS = 5;
export const MAX_AGENTS = 12;

/** The parameters of a run. The same plan always gives the same agents the same jobs. */
export const CrewPlan = z.object({
  seed: z.int(),
  /** The total number of agents: one reviews, one writes tests, one integrates and the rest refactor. */
  agents: z.int().min(MIN_AGENTS).max(MAX_AGENTS),
  /** The approximate duration of the refactoring work, in seconds. */
  seconds: z.number().positive(),
  /** Maximum number of jobs per agent, not counting follow-ups. Default: no limit. */
  jobs: z.int().positive().optional(),
  /** Whether the agents share a workspace, which detects conflicts, or save into a plain folder. */
  mode: z.enum(["workspace", "folder"]),
  /** The folder that receives the final project. In folder mode, the agents also work there. */
  out: z.string(),
});
export type CrewPlan = z.output<typeof CrewPlan>;

/** A job and the agent that it is assigned to. */
export const Assignment = z.object({
  id: z.string(),
  agent: z.string(),
  /** True for a rename for which another refactoring agent wants a different name. */
  contested: z.boolean().optional(),
  job: Job,
});
export type Assignment = z.output<typeof Assignment>;

/** Names of the agents; each is a process. */
export function agentsOf({ agents }: Pick<CrewPlan, "agents">): string[] {
  return [...generatorsOf({ agents }), "reviewer", "tester", "integrator"];
}

function generatorsOf({ agents }: Pick<CrewPlan, "agents">): string[] {
  return Array.from({ length: agents - 3 }, (_, index) => `generator-${index + 1}`);
}

/** The rules whose jobs are divided among the generators. */
const SHARED: readonly RuleName[] = [
  "split",
  "null-check",
  "extract",
  "strict-equality",
  "dead-export",
  "plain-loop",
];

/**
 * Assigns the jobs found in the initial project. The first two generators use glossaries that expand some words differently, and both start
 * with those contested renames. Every other job is assigned to exactly one agent.
 */
export function backlog(plan: Pick<CrewPlan, "agents" | "seed" | "jobs">): readonly Assignment[] {
  return known.getOrInsertComputed([plan.seed, plan.agents, plan.jobs].join(), () =>
    findWork(plan),
  );
}

/** Returns the agents that have jobs in the backlog. */
export function workersOf(plan: Pick<CrewPlan, "agents" | "seed" | "jobs">): string[] {
  return [...new Set(backlog(plan).map(({ agent }) => agent))];
}

/** Cache of backlogs, keyed by seed, agent count and job limit, because computing a backlog is slow. */
const known = new Map<string, readonly Assignment[]>();

function findWork(plan: Pick<CrewPlan, "agents" | "seed" | "jobs">): Assignment[] {
  const tree = sampleProject(plan.seed);
  const { seed, jobs: most = Infinity } = plan;
  const generators = generatorsOf(plan);
  const [names, otherNames] = glossaries.map((glossary) => rename(glossary).subjects(tree));
  const others = new Map(otherNames!.map(({ subject, to }) => [subject, to]));
  const contested = names!.filter(({ subject, to }) => others.get(subject) !== to);
  const agreed = names!.filter(({ subject, to }) => others.get(subject) === to);
  const first = shuffled(contested, seed, "contested").flatMap(({ subject, to }) =>
    [to, others.get(subject)].map((name, house) => ({
      agent: generators[house]!,
      contested: true,
      job: { rule: "rename" as const, subject, to: name! },
    })),
  );
  const jobs: Job[] = [
    ...agreed.map(({ subject, to }) => ({ rule: "rename" as const, subject, to })),
    ...SHARED.flatMap((rule) => jobsOf(tree, rule)),
  ];
  const shared = shuffled(jobs, seed, "shared").map((job, index) => ({
    agent: generators[index % generators.length]!,
    job,
  }));
  const tests = shuffled(jobsOf(tree, "test"), seed, "test").map((job) => ({
    agent: "tester",
    job,
  }));
  const counts = new Map<string, number>();
  return [...first, ...shared, ...tests].flatMap((one) => {
    const count = (counts.get(one.agent) ?? 0) + 1;
    counts.set(one.agent, count);
    return count > most ? [] : [Object.assign(one, { id: `${one.agent}/${count}` })];
  });
}

/** Returns all jobs that a rule finds in the tree. */
export function jobsOf(tree: Tree, rule: RuleName): Job[] {
  return ruleOf({ rule })
    .subjects(tree)
    .map((job) => Object.assign(job, { rule }));
}

/** The fraction of the run's duration spent on simulated thinking. The rest is left for retries. */
const THINKING = 0.5;
const MIN_THINK_MS = 100;
/** Minimum simulated thinking time, in ms, for a rename that two agents dispute. */
const MIN_OPINION_MS = 600;
/** The thinking time of a retry, as a fraction of the first attempt's time. */
const AGAIN = 0.4;

/**
 * Returns the simulated thinking time for a job, in ms. Rules are instant, unlike a model, so without this delay the agents' edits would
 * never overlap.
 */
export function thinkMs(
  plan: CrewPlan,
  { id, agent, contested }: Assignment,
  attempt: number,
): number {
  const own = backlog(plan).filter((one) => one.agent === agent).length;
  const mean = (plan.seconds * 1_000 * THINKING) / Math.max(1, own);
  const share = attempt === 1 ? 1 : AGAIN;
  const least = contested === true ? MIN_OPINION_MS : MIN_THINK_MS;
  return share * Math.max(least, mean) * (0.5 + uniform(plan.seed, id, attempt));
}
