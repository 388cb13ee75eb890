import { assistantOf, didYouMean } from "@plexus/core";
import { shareBudget } from "./budget.ts";
import { follow, type Load, type Trend } from "./load.ts";
import { inSeconds, needsOf, type Need } from "./need.ts";
import type { Policy } from "./policy.ts";
import { isOpen } from "./windows.ts";

/** The inputs of the scaling decision for one process that a mesh file declares. */
export interface Situation {
  readonly name: string;
  readonly policy: Policy;
  /** The number of replicas according to the driver, including those that are starting. */
  readonly replicas: number;
  /** The load of each agent that the scaled process hosts, or a text that explains why the loads are unknown. */
  readonly loads: readonly Load[] | string;
  /** A pinned number of replicas, which overrides all other rules. */
  readonly fixed?: Need | undefined;
  /** The state that the previous decision has left. */
  readonly memory?: Memory | undefined;
}

export interface Memory {
  readonly trends: ReadonlyMap<string, Trend>;
  /** The history of needed and actual replica counts. Each item was valid until its `untilMs`. */
  readonly past: readonly { untilMs: number; need: number; replicas: number }[];
  readonly workedMs: number;
  readonly absence?: Absence | undefined;
}

/** A period in which some replicas have no live instance in the mesh. */
interface Absence {
  readonly replicas: number;
  readonly sinceMs: number;
  /** Set once the absence has lasted longer than a normal start. */
  readonly warning?: string;
}

export interface Decision {
  readonly name: string;
  readonly from: number;
  readonly to: number;
  /** The number of replicas that the load requires, before any limits. */
  readonly need: number;
  /** The reason for `need`, followed by each rule that has changed the number. */
  readonly reasons: readonly string[];
  readonly memory: Memory;
}

const STEP_UP = 4;
const START_MS = 20_000;
const MAX_LISTED = 10;

/** Decides how many replicas each scaled process should have. Pure: it reads no clock and keeps no state. */
export function decide(
  situations: readonly Situation[],
  nowMs: number,
  budget?: number,
): Decision[] {
  const decisions = situations.map((one) => decideOne(one, nowMs));
  if (budget === undefined) return decisions;
  const claims = situations.map(({ policy: { min, cost }, fixed }, at) => {
    const wanted = decisions[at]!.to;
    return { least: fixed ? wanted : min, wanted, cost };
  });
  for (const [at, to] of shareBudget(claims, budget).entries()) {
    const one = decisions[at]!;
    if (to < one.to)
      decisions[at] = {
        ...one,
        to,
        reasons: [...one.reasons, `the budget of ${budget} allows ${to}`],
      };
  }
  return decisions;
}

function decideOne(situation: Situation, nowMs: number): Decision {
  const { name, policy, replicas: from, fixed, memory: before } = situation;
  const { stabilize, step, shardCost } = policy;
  const loads = typeof situation.loads === "string" ? [] : situation.loads;
  const trends = new Map(
    loads.map((load) => [load.agent, follow(before?.trends.get(load.agent), load, nowMs)]),
  );
  const works = loads.length === 0 || loads.some(hasWork);
  const workedMs = works ? nowMs : (before?.workedMs ?? nowMs);
  const { replicas: need, why } = fixed ?? greatestNeed(situation, trends);

  const partitions = loads.reduce((sum, load) => sum + load.partitions, 0);
  const keptMs = Math.max(stabilize.up, step.every, stabilize.down + partitions * shardCost);
  // Without history, assume that the current replicas were needed until now, so that a new leader makes no hasty changes.
  const past = (before?.past ?? [{ untilMs: nowMs - 1, need: from, replicas: from }]).filter(
    ({ untilMs }) => untilMs >= nowMs - keptMs,
  );
  if (past.at(-1)?.need === need && past.at(-1)?.replicas === from) past.pop();
  past.push({ untilMs: nowMs, need, replicas: from });
  const within = (ms: number, what: "need" | "replicas", pick: typeof Math.max): number =>
    past.reduce(
      (found, one) => (one.untilMs > nowMs - ms ? pick(found, one[what]) : found),
      past.at(-1)![what],
    );

  const absence = absenceOf(from, loads, before?.absence, nowMs);
  const warnings = absence?.warning === undefined ? [] : [absence.warning];
  const memory = { trends, past, workedMs, absence };
  if (fixed) return { name, from, to: need, need, reasons: [why, ...warnings], memory };

  let to = need;
  const reasons = [`${why}: needs ${need}`];
  const change = (next: number, reason: string): void => {
    if (next !== to) reasons.push(reason);
    to = next;
  };
  if (need > from) {
    change(
      Math.max(from, 1, within(stabilize.up, "need", Math.min)),
      `the need has not lasted ${inSeconds(stabilize.up)}`,
    );
    const base = within(step.every, "replicas", Math.min);
    const most = step.up ?? Math.max(STEP_UP, base);
    change(
      Math.min(to, Math.max(from, base + most)),
      `at most ${most} more in ${inSeconds(step.every)}`,
    );
  } else if (need < from && from > policy.min) {
    const peak = (ms: number): number => Math.min(from, within(ms, "need", Math.max));
    change(peak(stabilize.down), `more were needed within ${inSeconds(stabilize.down)}`);
    const moved = Math.round((partitions * (from - Math.max(to, policy.min, 1))) / from);
    const calmMs = stabilize.down + moved * shardCost;
    change(peak(calmMs), `moving ${moved} partitions takes ${inSeconds(calmMs)} of less load`);
    const least = within(step.every, "replicas", Math.max) - (step.down ?? Infinity);
    change(
      Math.max(to, Math.min(from, least)),
      `at most ${step.down} fewer in ${inSeconds(step.every)}`,
    );
    const zeroAfter = policy.zeroAfter ?? stabilize.down;
    if (to === 0 && policy.min === 0 && nowMs - workedMs < zeroAfter)
      change(1, `the last one goes after ${inSeconds(zeroAfter)} without work`);
  }
  change(Math.max(to, policy.min), `the minimum is ${policy.min}`);
  for (const window of policy.schedule)
    if (window.min > to && isOpen(window, nowMs))
      change(window.min, `the schedule "${window.cron}" asks for ${window.min}`);
  if (loads.some(({ expecting }) => expecting))
    change(Math.max(to, 1), "one stays for delayed tasks or schedules");
  if (policy.schedule.length === 0 && loads.some(({ queueless }) => queueless))
    change(Math.max(to, 1), "one stays, since it has no queue that could wake it");
  change(Math.min(to, policy.max), `the maximum is ${policy.max}`);
  return { name, from, to, need, reasons: [...reasons, ...warnings], memory };
}

function absenceOf(
  replicas: number,
  loads: readonly Load[],
  before: Absence | undefined,
  nowMs: number,
): Absence | undefined {
  const short = loads.find(({ ready }) => ready < replicas);
  if (short === undefined) return undefined;
  const sinceMs = before?.replicas === replicas ? before.sinceMs : nowMs;
  if (nowMs - sinceMs < START_MS) return { replicas, sinceMs };
  const cause =
    short.missing ??
    unmatched(short) ??
    "they fail to start, are drained, or host it under another name than scale.agents has";
  const warning = `${replicas - short.ready} of ${replicas} replicas run no ${short.agent}: ${cause}`;
  return { replicas, sinceMs, warning };
}

/** Builds the warning for a policy name that has never matched an agent in the mesh. */
function unmatched({ agent, others }: Load): string | undefined {
  if (others === undefined) return undefined;
  const names = others.map((one) => assistantOf(one) ?? one);
  const listed = names.slice(0, MAX_LISTED).join(", ") + (names.length > MAX_LISTED ? ", …" : "");
  return `no agent, assistant or graph has that name (the mesh has ${listed || "none"}). Either the replicas fail to start, or scale.agents must name what they host.${didYouMean(agent, names)}`;
}

function hasWork({ backlog, running, ended, calls }: Load): boolean {
  return backlog + running + ended + calls > 0;
}

function greatestNeed({ policy, replicas, loads }: Situation, trends: Memory["trends"]): Need {
  if (typeof loads === "string") return { replicas, why: `the load is unknown (${loads})` };
  const needs = loads.flatMap((load): Need[] => {
    const { agent, ready } = load;
    if (load.held) return [{ replicas, why: `${agent} is paused or halted` }];
    if (ready === 0 && load.queueless && replicas > 0)
      return [
        {
          replicas,
          why: load.missing
            ? `${agent} does not exist`
            : `no agent, assistant or graph ${agent} has joined`,
        },
      ];
    if (!hasWork(load)) return [];
    // Adding replicas would not help while none of them can start.
    if (ready === 0 && replicas > 0) return [{ replicas, why: "no replica is ready yet" }];
    const any = { replicas: 1, why: `${agent} has work` };
    return [...needsOf(policy, replicas, load, trends.get(agent)!), any];
  });
  const blocked = loads.reduce((sum, load) => sum + (load.blocked ?? 0), 0);
  const idle =
    blocked > 0
      ? `no work can run now (${blocked} waiting, such as for a provider, a retry or a person)`
      : "no work";
  return needs.reduce(
    (most, one) => (one.replicas > most.replicas ? one : most),
    needs[0] ?? { replicas: 0, why: idle },
  );
}

export function describeDecision({ name, from, to, reasons }: Omit<Decision, "memory">): string {
  return `${name} ${from === to ? `stays at ${to}` : `${from} → ${to}`}: ${reasons.join("; ")}`;
}
