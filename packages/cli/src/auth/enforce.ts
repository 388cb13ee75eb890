import { isMeshError, withFacts } from "@plexus/core";
import { FILES, type Authority, type Pushed } from "@plexus/ops";
import { oneLine, plural, print, printJson } from "../terminal/output.ts";
import { knownServers, stewardOf, type AuthOptions } from "./options.ts";

/** The change that a command has made in the authority's folder. */
export interface Outcome {
  /** The fields of the `--json` output. */
  readonly facts: object;
  readonly said: string;
  /** The user's next step once the change is in force. */
  readonly next?: string | undefined;
  /** A further step for the user, if the broker's users are managed outside Plexus. */
  readonly elsewhere?: string | undefined;
}

export const NOT_IN_FORCE = "Saved, but not in force yet: `plexus auth push` tells the broker.";

/** Pushes a change to the broker, and prints whether it is in force. The command fails if the push fails. */
export async function enforce(
  authority: Authority,
  options: AuthOptions,
  outcome: Outcome,
): Promise<void> {
  let pushed: Pushed | undefined;
  if (knownServers(authority, options) !== undefined) {
    await using steward = stewardOf(authority, options);
    pushed = await steward.push().catch((error: unknown) => {
      throw withFacts(explained(authority, error), {
        jsonFields: { ...outcome.facts, inForce: false },
        hints: [NOT_IN_FORCE],
      });
    });
  }
  report(authority, options, outcome, pushed);
}

export function report(
  authority: Authority,
  { json }: AuthOptions,
  outcome: Outcome,
  pushed: Pushed | undefined,
): void {
  const { operator, servers, inForce } = authority.folder.load();
  const next = [operator ? undefined : outcome.elsewhere, outcome.next].filter(
    (line) => line !== undefined,
  );
  if (json) return printJson({ ...outcome.facts, inForce, ...pushed, next });
  print(outcome.said);
  if (pushed) {
    print(
      operator
        ? `In force on ${plural(pushed.servers.length, "server")} at ${servers}.`
        : `The key directory is published at ${servers}.`,
    );
    for (const file of pushed.files) print(`New credentials: ${oneLine(file)}`);
  } else if (!inForce) print(NOT_IN_FORCE);
  for (const line of next) print(line);
}

/** Adds the matching remedy to the error of a push. */
export function explained({ folder }: Authority, error: unknown): unknown {
  if (!isMeshError(error)) return error;
  const { except } = (error.details ?? {}) as { except?: string[] };
  if (except)
    return withFacts(error, {
      remedy: `Run \`plexus auth policy --isolated except:${except.join(",")}\`.`,
    });
  const isStranger =
    error.code === "UNAUTHORIZED" || error.message.includes("does not answer $SYS");
  if (!isStranger || !folder.load().operator) return error;
  return withFacts(error, {
    remedy: `Does the broker's configuration include ${folder.pathOf(FILES.config)}?`,
  });
}
