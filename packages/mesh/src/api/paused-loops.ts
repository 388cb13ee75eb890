import { MeshError, mapConcurrently, quote } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { unhostedLoops } from "../durable/tasks/search/unhosted-loops.ts";
import { keep } from "../runtime/halts/requests.ts";
import type { Mesh } from "../mesh.ts";
import type { PausedLoop } from "../runtime/message-chains.ts";
import { sessionOf } from "../session-of.ts";

const ASKED_AT_ONCE = 16;
/** Every process gets all orders. A loop whose order is dropped only pauses again. */
const MAX_ORDERS = 200;

/** @internal Lists the loops that wait for an operator. Hosts report their own. */
export async function pausedLoops(mesh: Pick<Mesh, "agents">): Promise<PausedLoop[]> {
  const { agents } = mesh;
  const hosted = new Set(agents().map(({ agent }) => agent));
  const stored = await sessionOf(mesh)
    .tasks.inAllStreams((one) => unhostedLoops(one, hosted))
    .catch(ignoring("UNAUTHORIZED"));
  const reports = await mapConcurrently(agents(), ASKED_AT_ONCE, ({ instance }) =>
    agents.inspect(instance, { timeout: "2s" }).catch(ignoring("NO_AGENT", "TIMEOUT")),
  );
  const all = reports.flatMap((one) => one?.pausedLoops ?? []).concat(stored ?? []);
  return [...new Map(all.map((one) => [one.id, one])).values()];
}

/** @internal Lets a paused loop come back as often again. Resolves with its new limit. */
export async function continueLoop(mesh: Pick<Mesh, "agents">, id: string): Promise<number> {
  const paused = (await pausedLoops(mesh)).find((one) => one.id === id);
  if (paused === undefined)
    throw new MeshError("NO_TASK", `${quote(id)} is no paused loop. plexus doctor lists them.`);
  const { halting, audit, log } = sessionOf(mesh);
  const order = { loop: id, limit: 2 * paused.returns };
  await halting.change("continued", (now = []) =>
    [...now.filter(({ loop }) => loop !== id), order].slice(-MAX_ORDERS),
  );
  audit?.record({ action: "loop.continue", target: id, details: { limit: order.limit } });
  await keep(halting, log, "a restart of the broker may pause this loop again");
  return order.limit;
}
