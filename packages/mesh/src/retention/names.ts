import { MeshError, didYouMean, quote, toMs, type Duration } from "@plexus/core";
import type { Retention } from "./policy.ts";

/** The names of the mesh's graphs, assistants, journals and topics, by the kind of retention rule that refers to them. */
export type KnownNames = Record<keyof typeof NOUNS, readonly string[]>;

type Age = Duration | "forever";

const NOUNS = {
  threads: "graph",
  conversations: "assistant",
  journals: "journal",
  topics: "topic",
} as const;
const KINDS = Object.keys(NOUNS) as (keyof KnownNames)[];

/**
 * Returns a warning for each rule that names nothing. Throws `INVALID_INPUT` if the rule may be meant for something that a more general
 * rule would delete sooner, as after a typo.
 */
export function checkNames(policy: Retention, known: KnownNames): string[] {
  const warnings: string[] = [];
  for (const kind of KINDS) {
    for (const [name, age] of Object.entries(rulesOf(policy, kind))) {
      if (name === "*" || known[kind].includes(name)) continue;
      const text = `retention: ${kind} names ${quote(name)}, but the mesh has no such ${NOUNS[kind]}.${advice(name, kind, known)}`;
      const isDeletedSooner = (one: keyof KnownNames): boolean => {
        const rules = rulesOf(policy, one);
        const meant = known[one].filter((other) => one === kind || other === name);
        return msOf(rules["*"]) < msOf(age) && meant.some((other) => !Object.hasOwn(rules, other));
      };
      if (KINDS.some(isDeletedSooner))
        throw new MeshError(
          "INVALID_INPUT",
          `${text} Nothing was deleted. Correct the rule, or leave it out until the name is in use.`,
        );
      warnings.push(text);
    }
  }
  return warnings;
}

function rulesOf(policy: Retention, kind: keyof KnownNames): Readonly<Record<string, Age>> {
  const rules = policy[kind] ?? {};
  return typeof rules === "object" ? rules : { "*": rules };
}

function msOf(age: Age = "forever"): number {
  return age === "forever" ? Infinity : toMs(age);
}

function advice(name: string, kind: keyof KnownNames, known: KnownNames): string {
  const other = KINDS.find((one) => known[one].includes(name));
  if (other) return ` The rule for the ${NOUNS[other]} of that name belongs in ${other}.`;
  return didYouMean(name, known[kind]);
}
