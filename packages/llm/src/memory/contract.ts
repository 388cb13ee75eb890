import { MeshError, isToken, quote, state, type Protection, type State } from "@plexus/core";
import { z } from "zod";
import { MAX_FACTS, type StoredFacts } from "./fact.ts";

/** Options of a memory's contract. */
export interface MemorySpec {
  /** Maximum number of facts for each id, beyond which `remember` rejects with `LIMIT_EXCEEDED`. Default 200, at most 1,000. */
  readonly maxFacts?: number;
  readonly protection?: Protection;
}

/** A memory's contract: the forgettable state `memory-<name>`. Roles list it under `writes` or `reads`. */
export interface MemoryContract extends State<z.ZodType<StoredFacts, StoredFacts>> {
  readonly maxFacts: number;
}

/**
 * Declares a memory: facts that agents keep across conversations. {@link openMemory} opens it on a mesh. A malformed contract
 * throws `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { memory } from "plexus/llm";
 *
 * const Guests = memory("guests");
 * ```
 */
export function memory(name: string, spec: MemorySpec = {}): MemoryContract {
  const { maxFacts = 200, protection, ...others } = spec;
  const demand = (condition: boolean, text: string): void => {
    if (!condition) throw new MeshError("INVALID_CONTRACT", `Memory ${quote(name)}: ${text}.`);
  };
  demand(isToken(name) && name.length <= 56, "its name is 1 to 56 letters, digits, _ or -");
  demand(Object.keys(others).length === 0, "its options are maxFacts and protection");
  demand(
    Number.isInteger(maxFacts) && maxFacts >= 1 && maxFacts <= MAX_FACTS,
    `maxFacts is a whole number from 1 to ${MAX_FACTS}`,
  );
  const vector = z.custom<Uint8Array>((value) => value instanceof Uint8Array);
  const fact = z.object({
    id: z.string(),
    text: z.string(),
    source: z.string(),
    at: z.number(),
    meaning: z.object({ space: z.string(), vector }).optional(),
  });
  const schema = z.object({ facts: z.array(fact) });
  const own = { schema, forgettable: true, ...(protection && { protection }) };
  return { ...state(`memory-${name}`, own), maxFacts };
}
