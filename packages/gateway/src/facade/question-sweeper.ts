import { isMeshError, sleep } from "@plexus/core";
import { frontOf, type Mesh } from "@plexus/mesh";

const EVERY_MS = 3_000;

/** Expires the questions that are overdue, until the signal fires. Never rejects. */
export async function sweepQuestions(mesh: Mesh, signal: AbortSignal): Promise<void> {
  for (let failing = false, used = false; !signal.aborted;) {
    try {
      await sleep(EVERY_MS, signal);
      used ||= await frontOf(mesh).hasBucket("+questions", {});
      if (used) await mesh.questions.sweep({ signal });
      failing = false;
    } catch (err) {
      if (signal.aborted || (!used && isMeshError(err, "UNAUTHORIZED"))) return;
      if (used && !failing) mesh.log.warn({ err }, "overdue questions have not expired yet");
      failing = true;
    }
  }
}
