import { setTimeout as sleep } from "node:timers/promises";
import { onAbort } from "../base/abort.ts";
import type { RunChild } from "../base/ambient/work-parts.ts";
import { NO_WORK } from "../base/ambient/work.ts";
import { isMeshError } from "../base/errors.ts";
import { backoffMs } from "./retry.ts";

/** An open connection to a mesh. */
interface Connection {
  readonly mesh: string;
  readonly client: string;
  readonly log: { warn(fields: object, text: string): void };
  readonly ended: AbortSignal;
  readonly tasks: { cancelChild(child: RunChild, parent: string): Promise<boolean> };
}

const INSIST_MS = 600_000;
const BACKOFF = { firstMs: 250, maxMs: 10_000 };

/** All open connections of this process. A node may use any of them, and the graph's own may lack permission to cancel the child. */
const connections = new Set<Connection>();

/** Lets workflow runs in this process use a connection to cancel their children, until the connection closes. */
export function cancelChildrenOver(connection: Connection): void {
  connections.add(connection);
  onAbort(connection.ended, () => connections.delete(connection));
}

/**
 * Cancels a child of the run that has the name `parent`, preferably over the connection `client`.
 * Resolves after the first try, and keeps trying in the background. Never rejects.
 */
export function cancelChild(child: RunChild, parent: string, client?: string): Promise<void> {
  return new Promise((tried) => void NO_WORK.run(insist, child, parent, client, tried));
}

async function insist(
  child: RunChild,
  parent: string,
  client: string | undefined,
  tried: () => void,
): Promise<void> {
  const untilMs = performance.now() + INSIST_MS;
  for (let attempt = 1; ; attempt++) {
    const all = [...connections].toSorted(
      (a, b) => Number(b.client === client) - Number(a.client === client),
    );
    const ofMesh = all.filter(({ mesh }) => mesh === child.mesh);
    const failures = await tryEach(ofMesh, child, parent);
    tried();
    if (failures.length === 0 && ofMesh.length > 0) return;
    if (performance.now() > untilMs || failures.every((one) => isMeshError(one, "UNAUTHORIZED"))) {
      const fields = { err: failures[0], ...child };
      return all[0]?.log.warn(fields, "a run was canceled, but its child could not be");
    }
    await sleep(backoffMs(BACKOFF, attempt), undefined, { ref: false });
  }
}

/** Tries to cancel the child over each connection in turn. Resolves with the errors, or with none once a connection succeeds. */
async function tryEach(over: readonly Connection[], child: RunChild, parent: string) {
  const failures: unknown[] = [];
  for (const connection of over) {
    try {
      if (await connection.tasks.cancelChild(child, parent)) return [];
    } catch (error) {
      failures.push(error);
    }
  }
  return failures;
}
