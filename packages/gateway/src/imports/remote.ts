import { hash } from "node:crypto";
import { isToken, type Capability } from "@plexus/core";
import type { TaskContext } from "@plexus/mesh";
import { z } from "zod";

/**
 * One thing that the other side does. It throws `AGENT_FAILED` or `INVALID_INPUT` for a no, which the breaker does not count, and
 * `AGENT_LOST` or any plain error for no answer. `signal` includes the import's timeout.
 */
export interface RemoteCapability extends Omit<Capability, "timeout"> {
  /** An async generator if the capability has `stream`. */
  run(
    input: unknown,
    signal: AbortSignal,
    context: TaskContext,
  ): Promise<unknown> | AsyncGenerator<unknown, unknown>;
}

/** What the other side offers now. */
export interface Remote {
  readonly description?: string | undefined;
  readonly version?: string | undefined;
  readonly capabilities: Readonly<Record<string, RemoteCapability>>;
}

export interface Connection {
  /** If it rejects, the connection is closed and another one opened. */
  describe(signal: AbortSignal): Promise<Remote>;
  close(): unknown;
}

export interface ConnectionEvents {
  /** The connection is of no more use. */
  lost(error: unknown): void;
  /** The other side offers something else. */
  changed(): void;
}

/** Must reject, and leave nothing open, when the signal fires. */
export type Connect = (events: ConnectionEvents, signal: AbortSignal) => Promise<Connection>;

/** A foreign name as that of a capability. One that had to change ends in a hash, so it never stands for another. */
export function capabilityName(foreign: string): string {
  const near = foreign.replaceAll(/[^\w-]/g, "_").slice(0, 56);
  return isToken(foreign) && foreign !== "then"
    ? foreign
    : `${near}_${hash("sha256", foreign).slice(0, 6)}`;
}

/** Shows a foreign JSON Schema in a contract as it is. Only `check` runs: a foreign pattern could stall the gateway. */
export function describedBy(jsonSchema: object, check: z.ZodType = z.unknown()): z.ZodType {
  const { id: _, ...shown } = jsonSchema as Record<string, unknown>;
  return z.unknown().pipe(check).meta(shown);
}
