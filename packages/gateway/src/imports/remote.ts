import { hash } from "node:crypto";
import { MeshError, isToken, type Capability } from "@plexus/core";
import type { TaskContext } from "@plexus/mesh";
import { z } from "zod";

/**
 * One capability of the remote side. `run` throws `AGENT_FAILED` or `INVALID_INPUT` for a refusal, which the breaker does not count, and
 * `AGENT_LOST` or any plain error if there is no answer. `signal` includes the import's timeout.
 */
export interface RemoteCapability extends Omit<Capability, "timeout"> {
  /** Calls the capability. Returns an async generator if the capability has `stream`. */
  run(
    input: unknown,
    signal: AbortSignal,
    context: TaskContext,
  ): Promise<unknown> | AsyncGenerator<unknown, unknown>;
}

/** The remote side's current description and capabilities. */
export interface Remote {
  readonly description?: string | undefined;
  readonly version?: string | undefined;
  readonly capabilities: Readonly<Record<string, RemoteCapability>>;
}

export interface Connection {
  /** Lists the remote capabilities. If this rejects, the connection is closed and a new one is opened. */
  describe(signal: AbortSignal): Promise<Remote>;
  close(): unknown;
}

export interface ConnectionEvents {
  /** Reports that the connection is no longer usable. */
  lost(error: unknown): void;
  /** Reports that the remote capabilities have changed. */
  changed(): void;
}

/** Opens a connection. When the signal fires, it must reject and leave nothing open. */
export type Connect = (events: ConnectionEvents, signal: AbortSignal) => Promise<Connection>;

/** Converts a remote name to a valid capability name. A changed name ends in a hash, so that it cannot collide with another. */
export function capabilityName(foreign: string): string {
  const near = foreign.replaceAll(/[^\w-]/g, "_").slice(0, 56);
  return isToken(foreign) && foreign !== "then"
    ? foreign
    : `${near}_${hash("sha256", foreign).slice(0, 6)}`;
}

/** Publishes a remote JSON Schema in a contract unchanged. Only `check` is enforced: a remote pattern could stall the gateway. */
export function describedBy(jsonSchema: object, check: z.ZodType = z.unknown()): z.ZodType {
  const { id: _, ...shown } = jsonSchema as Record<string, unknown>;
  return z.unknown().pipe(check).meta(shown);
}

/** Limits the body of a remote side's response. Reading more than `maxBytes` fails with `MESSAGE_TOO_LARGE` and this text. */
export function limitBody(response: Response, maxBytes: number, text: string): Response {
  if (response.body === null) return response;
  let size = 0;
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, next) {
      if ((size += chunk.length) > maxBytes) throw new MeshError("MESSAGE_TOO_LARGE", text);
      next.enqueue(chunk);
    },
  });
  return new Response(response.body.pipeThrough(counter), response);
}
