import { toMeshError } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { obeyingCallers } from "../team/callers.ts";
import { withPerson } from "../team/person.ts";
import { report } from "../team/report.ts";
import type { TurnExecutor } from "../team/turn-executor.ts";
import type { TurnContext, TurnOutcome } from "../turn/context/context.ts";
import { renewContext } from "../turn/context/renewed-context.ts";
import { delegate } from "./delegate.ts";

/** Executes a turn of one of an assistant's own conversations: in this process, or after a hand-off on a host of the speaker. */
export async function dispatchTurn(
  mesh: Mesh,
  assistant: Assistant,
  executor: TurnExecutor,
  given: TurnContext,
): Promise<TurnOutcome> {
  const context = withPerson(mesh, assistant, given);
  using _ = { [Symbol.dispose]: mesh.tasks.openWork.running("turn", assistant.name) };
  const outcome = await renewContext(assistant, context).then(
    () =>
      context.turn.speaker
        ? obeyingCallers(mesh, context, () => delegate(mesh, assistant, context))
        : executor.run(context),
    (error: unknown) => ({ error: toMeshError(error) }),
  );
  return report(mesh, context, outcome);
}
