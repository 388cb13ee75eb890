import { note } from "./output.ts";

/** Says that a list of tasks or dead letters does not cover the whole mesh. */
export function notePartial(agents: readonly string[]): void {
  note(
    `plexus: this covers only ${agents.join(", ")}: this user may not read the tasks of other agents.`,
  );
}
