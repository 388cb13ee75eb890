import type { MeshError } from "@plexus/core";
import { loopsOf, type Mesh } from "@plexus/mesh";
import { requestOf } from "../log/running-turn.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { addToCount } from "../turn/shared-count.ts";

/** The error that postpones a turn whose loop is paused, or ends it if that loop is stopped. */
export async function pauseLoop(
  mesh: Mesh,
  { turn, effects }: TurnContext,
): Promise<MeshError | undefined> {
  const count = (key: string, limit: number) =>
    addToCount(mesh, `loops.${key}`, 1, limit).then(Boolean, (err: unknown) => {
      mesh.log.warn(
        { err },
        "a turn goes on, although it cannot be counted toward its loop's pause",
      );
      return true;
    });
  const last = turn.postponed && { ...turn.postponed.refusals };
  const error = await loopsOf(mesh).admit(requestOf(turn)?.chain ?? {}, last, count);
  if (error?.code === "CANCELED") effects.abort(error);
  return error;
}
