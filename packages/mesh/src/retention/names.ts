import { MeshError, didYouMean, quote } from "@plexus/core";
import type { Retention } from "./policy.ts";

/** The names of the mesh's graphs, assistants and journals, by the kind of retention rule that refers to them. */
export type KnownNames = Record<keyof typeof NOUNS, readonly string[]>;

const NOUNS = { threads: "graph", conversations: "assistant", journals: "journal" } as const;
const KINDS = Object.keys(NOUNS) as (keyof KnownNames)[];

/** Throws `INVALID_INPUT` if a rule has an unknown name. After a typo, the intended data would fall under the rule for `"*"`. */
export function assertKnownNames(policy: Retention, known: KnownNames): void {
  const problems = KINDS.flatMap((kind) => {
    const rules = policy[kind];
    return Object.keys(typeof rules === "object" ? rules : {})
      .filter((name) => name !== "*" && !known[kind].includes(name))
      .map(
        (name) =>
          `${kind} names ${quote(name)}, but the mesh has no such ${NOUNS[kind]}.${advice(name, kind, known)}`,
      );
  });
  if (problems.length === 0) return;
  const text = `retention: ${problems.join(" ")} Nothing was deleted. Correct the rule, or leave it out until the name is in use.`;
  throw new MeshError("INVALID_INPUT", text);
}

function advice(name: string, kind: keyof KnownNames, known: KnownNames): string {
  const other = KINDS.find((one) => known[one].includes(name));
  if (other) return ` The rule for the ${NOUNS[other]} of that name belongs in ${other}.`;
  return didYouMean(name, known[kind]);
}
