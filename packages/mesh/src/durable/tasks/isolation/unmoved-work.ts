import { setTimeout as sleep } from "node:timers/promises";
import { isMeshError } from "@plexus/core";
import { withUnmovedWork } from "../../../transport/streams/unmoved-work.ts";
import { ownerOf } from "../../../runtime/isolation.ts";
import type { Runtime } from "../../../runtime/runtime.ts";

const PERIOD_MS = 30_000;

/**
 * Warns periodically while an isolated host's work is waiting in a shared stream, where releases without isolation still write. Stops when
 * the host drains. Does nothing in a process with a role, which may not read the shared stream.
 */
export async function watchUnmovedWork(
  runtime: Runtime,
  host: { readonly contract: { readonly name: string }; readonly draining: boolean },
  kind: "tasks" | "commands",
): Promise<void> {
  const { link, log, subjects, trust } = runtime;
  const agent = ownerOf(runtime, host.contract.name);
  if (agent === undefined || trust) return;
  const text = `${kind} for ${agent} wait in the shared stream ${subjects.stream(kind)}: their sender is not isolated. Move them with mesh.isolate().`;
  while (!host.draining) {
    try {
      const found = await withUnmovedWork(link, [subjects.of(agent).stream(kind)]);
      if (found.length > 0) log.warn({ agent }, text);
    } catch (error) {
      if (isMeshError(error, "UNAUTHORIZED")) return;
    }
    await sleep(PERIOD_MS, undefined, { ref: false });
  }
}
