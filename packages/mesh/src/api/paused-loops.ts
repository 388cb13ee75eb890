import { MeshError, quote } from "@plexus/core";
import { ignoring } from "../base/expected-errors.ts";
import { unhostedLoops } from "../durable/tasks/search/unhosted-loops.ts";
import { keep } from "../runtime/halts/requests.ts";
import type { Mesh } from "../mesh.ts";
import type { PausedLoop } from "../runtime/message-chains.ts";
import { sessionOf } from "../session-of.ts";

/** A busy process may answer late, and an operator should not be told that its loop is unknown. */
const FIND_MS = 3_000;
/** Every process gets all orders. A loop whose order is dropped only pauses again. */
const MAX_ORDERS = 200;

/** @internal Lists the loops that wait for an operator. Each process reports its own. */
export function pausedLoops(mesh: Pick<Mesh, "agents">): Promise<PausedLoop[]> {
  return findLoops(mesh);
}

async function findLoops(mesh: Pick<Mesh, "agents">, wanted?: string): Promise<PausedLoop[]> {
  const session = sessionOf(mesh);
  const hosted = new Set(mesh.agents().map(({ agent }) => agent));
  const [{ loops }, stored = []] = await Promise.all([
    session
      .requireOpen()
      .waits.ask(wanted ? FIND_MS : undefined, (one) => one.loops.some(({ id }) => id === wanted)),
    session.tasks.inAllStreams((one) => unhostedLoops(one, hosted)).catch(ignoring("UNAUTHORIZED")),
  ]);
  return [...new Map([...loops, ...stored].map((one) => [one.id, one])).values()];
}

/** @internal Lets a paused loop come back as often again. Resolves with its new limit. */
export async function continueLoop(mesh: Pick<Mesh, "agents">, id: string): Promise<number> {
  if (!(await findLoops(mesh, id)).some((one) => one.id === id))
    throw new MeshError("NO_TASK", `${quote(id)} is no paused loop. plexus doctor lists them.`);
  const session = sessionOf(mesh);
  const { halting, audit, log } = session;
  // The answers of other processes are not signed, so the limit comes from the orders.
  const order = { loop: id, limit: 2 * session.requireOpen().chains.loops.limitOf(id) };
  await halting.change("continued", (now = []) =>
    [...now.filter(({ loop }) => loop !== id), order].slice(-MAX_ORDERS),
  );
  audit?.record({ action: "loop.continue", target: id, details: { limit: order.limit } });
  await keep(halting, log, "a restart of the broker may pause this loop again");
  return order.limit;
}
