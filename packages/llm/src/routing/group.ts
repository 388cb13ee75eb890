import { MAX_TIMER_MS, quote, silence, toTimerMs, type Duration } from "@plexus/core";
import type { AnswerCheck } from "../answers/answer.ts";
import { checkDeployment } from "../providers/check-deployment.ts";
import { checkNumber } from "../base/check-number.ts";
import type { Deployment } from "./deployment.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import type { Variables } from "../providers/families/variables.ts";
import { isModelName, toDeployment, type ModelSpec } from "./model-names.ts";
import type { Strategy } from "./router.ts";
import { invalid } from "../base/invalid.ts";

/** Deployments that can stand in for each other. */
export interface GroupSpec {
  readonly deployments: readonly DeploymentSpec[];
  /** How calls are distributed among the deployments. Default `weighted`. */
  readonly strategy?: Strategy;
  /** Groups, or models as `provider/model`, to try in order when no deployment of this group answers. */
  readonly fallback?: readonly string[];
  /** Maximum attempts of one call within this group. Default 3. Stored work gets one more at the end of an outage. */
  readonly attempts?: number;
  /**
   * Ask a second deployment if the first has not answered within this time, and take the answer that comes first. Both are
   * charged. Only for calls without tools that are not streamed. Default: never.
   */
  readonly hedge?: Duration;
  /**
   * Timeout of a whole call, including fallbacks, unless the call sets its own. Default: 60 s, or 30 min in a workflow node or a task, not
   * counting time in which an answer is arriving.
   */
  readonly timeout?: Duration;
  /** Asks this group first, and a stronger group only if the answer proves inadequate. */
  readonly cheapFirst?: CheapFirst;
}

/** A group as the user configures it. Its deployments may be names or model objects. */
export interface GroupOptions extends Omit<GroupSpec, "deployments"> {
  readonly deployments: readonly ModelSpec[];
}

/** The policy "cheap first, strong on proof". */
export interface CheapFirst {
  /** The group to escalate to. */
  readonly strong: string;
  /** Checks every answer that calls no tool, in addition to the call's own schema and `check`. */
  readonly check?: AnswerCheck;
}

/** A group with its deployments created and its defaults applied. */
export interface Group {
  readonly name: string;
  readonly deployments: readonly Deployment[];
  readonly strategy: Strategy;
  readonly fallback: readonly string[];
  readonly attempts: number;
  readonly hedgeMs: number | undefined;
  readonly timeoutMs: number | undefined;
  readonly cheapFirst?: CheapFirst | undefined;
}

/** Resolves each model of the groups to a deployment. Throws `INVALID_CONTRACT` if a named model lacks an environment variable. */
export function resolveGroups(
  given: Readonly<Record<string, GroupOptions | ModelSpec>>,
  env: Variables,
): Record<string, GroupSpec> {
  // A model that appears in several groups is one deployment.
  const made = new Map<ModelSpec, DeploymentSpec>();
  const deploy = (model: ModelSpec): DeploymentSpec => {
    if (!made.has(model)) made.set(model, toDeployment(model, env));
    return made.get(model)!;
  };
  const resolve = (name: string, group: GroupOptions | ModelSpec): GroupSpec => {
    if (!isGroup(group)) return { deployments: [deploy(group)] };
    if (!Array.isArray(group.deployments)) throw invalid(`Group ${name}: deployments is a list.`);
    return { ...group, deployments: group.deployments.map(deploy) };
  };
  return Object.fromEntries(Object.entries(given).map(([name, one]) => [name, resolve(name, one)]));
}

function isGroup(given: GroupOptions | ModelSpec): given is GroupOptions {
  return "deployments" in Object(given);
}

/** Applies the defaults to a group's settings. */
export function toGroup(name: string, spec: GroupSpec, deployments: readonly Deployment[]): Group {
  return {
    name,
    deployments,
    strategy: spec.strategy ?? "weighted",
    fallback: spec.fallback ?? [],
    attempts: spec.attempts ?? 3,
    hedgeMs: spec.hedge === undefined ? undefined : toTimerMs(spec.hedge),
    timeoutMs: spec.timeout === undefined ? undefined : toTimerMs(spec.timeout),
    cheapFirst: spec.cheapFirst,
  };
}

/** A call's timeout: its own, or else the sum of the timeouts of its group and the strong group. */
export function timeoutOf(
  own: Duration | undefined,
  group: Group,
  strong: Group | undefined,
): { timeoutMs: number; byDefault: boolean } {
  if (own !== undefined) return { timeoutMs: toTimerMs(own), byDefault: false };
  const given = (strong ? [group, strong] : [group]).map(({ timeoutMs }) => timeoutMs);
  const sumMs = given.reduce<number>((sum, ms) => sum + (ms ?? 2 * silence.ms), 0);
  return {
    timeoutMs: Math.min(sumMs, MAX_TIMER_MS),
    byDefault: given.every((ms) => ms === undefined),
  };
}

/** How many groups a call may pass through, the first one included. */
const MAX_GROUPS = 4;

/** A group followed by its fallback groups, depth first and without duplicates. */
export function chain(groups: ReadonlyMap<string, Group>, name: string): Group[] {
  const found: Group[] = [];
  const visit = (next: string): void => {
    const group = groups.get(next);
    if (group === undefined || found.includes(group) || found.length >= MAX_GROUPS) return;
    found.push(group);
    for (const one of group.fallback) visit(one);
  };
  visit(name);
  return found;
}

/** Throws `INVALID_CONTRACT` for groups that cannot work. */
export function checkGroups(groups: Readonly<Record<string, GroupSpec>>): void {
  const ids = new Map<string, DeploymentSpec>();
  for (const [name, { deployments, fallback = [], attempts, cheapFirst }] of Object.entries(
    groups,
  )) {
    if (deployments.length === 0) throw invalid(`Group ${name} has no deployments.`);
    checkNumber("INVALID_CONTRACT", `Group ${name}: attempts`, attempts, "1 or more");
    const unknown = fallback.find((one) => !Object.hasOwn(groups, one) && !isModelName(one));
    if (unknown !== undefined)
      throw invalid(`Group ${name} falls back to ${unknown}, but there is no such group.`);
    if (cheapFirst !== undefined) {
      const { strong } = cheapFirst;
      if (Object.hasOwn(groups, strong) ? groups[strong]!.cheapFirst : !isModelName(strong))
        throw invalid(
          `Group ${name}: cheapFirst.strong is ${quote(strong)}. Name another group, which has no cheapFirst itself.`,
        );
    }
    for (const spec of deployments) {
      checkDeployment(spec);
      const id = spec.id ?? spec.model;
      const other = ids.get(id);
      if (other !== undefined && other !== spec) {
        throw invalid(`Two deployments are called ${id}: give each an id of its own.`);
      }
      ids.set(id, spec);
    }
  }
}
