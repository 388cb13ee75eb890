import { MeshError } from "@plexus/core";
import type { Halts } from "./runtime/halts.ts";
import type { Chains } from "./runtime/message-chains.ts";
import type { Session } from "./session.ts";
import { withholdForbidden } from "./transport/connection/forbidden-subjects.ts";

/** The session behind each `Mesh` that `connect()` has returned. */
export const sessions = new WeakMap<object, Session>();

/** Returns the session behind a `Mesh`. Throws `INVALID_INPUT` for any other object. */
export function sessionOf(mesh: object): Session {
  const session = sessions.get(mesh);
  if (session) return session;
  throw new MeshError("INVALID_INPUT", "Pass the mesh that `await connect()` returns.");
}

/** @internal Keeps a tool's requests that its user may not make from the broker and the audit trail. */
export async function avoidViolations(mesh: object): Promise<void> {
  await withholdForbidden(sessionOf(mesh).requireOpen().link);
}

/** @internal The gate that pauses loops, for the packages that host work on a `Mesh`. */
export function loopsOf(mesh: object): Chains["loops"] {
  return sessionOf(mesh).requireOpen().chains.loops;
}

/** @internal The halts that a `Mesh` knows of, for the packages that host work on it. */
export function haltsOf(
  mesh: object,
): Pick<Halts, "refusal" | "stop" | "stopOf" | "watch" | "passed"> {
  return sessionOf(mesh).requireOpen().halts;
}
