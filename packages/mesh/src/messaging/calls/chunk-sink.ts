import { KINDS, MeshError, canceledError, validate, type Capability } from "@plexus/core";
import { explain } from "../../base/schema-issues.ts";
import type { Answered, CallOwner } from "./call-owner.ts";
import type { ChunkSink } from "./stream-writer.ts";

/**
 * Checks the chunks of a served call against its contract, and sends them.
 * @param unary the caller wants the result only
 */
export function chunkSink(
  host: CallOwner,
  call: Answered,
  { stream, output }: Capability,
  unary: boolean,
  heartbeat: () => void,
): ChunkSink {
  return {
    heartbeat,
    needsResult: () => !validate(output, undefined).success,
    chunk(value, seq) {
      if (unary) return undefined;
      const parsed = validate(stream!, value);
      if (!parsed.success) {
        const text = `${call.name}: chunk ${seq}: ${explain(parsed.error)}`;
        throw new MeshError("INVALID_OUTPUT", text);
      }
      const failure = host.respond(call, KINDS.chunk, value, seq);
      if (failure) throw failure;
      return host.runtime.offers.of(call.id)?.then((taken) => {
        if (taken) return;
        throw canceledError(`${call.name}: the caller did not take chunk ${seq}.`);
      });
    },
  };
}
