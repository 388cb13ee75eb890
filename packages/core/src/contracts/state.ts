import type { z } from "zod";
import { toMs, type Duration } from "../base/duration.ts";
import { assertParts, asserterFor } from "./declaration.ts";
import { protectionIn, type Protected } from "./protection.ts";
import { quote } from "../base/errors.ts";
import { isSchema, notSchema } from "./schema.ts";
import { token } from "../base/token.ts";
import { forgettableOf, type Forgettable } from "./forgettable.ts";

/** A shared state's contract: small values by key, all of one schema, that any process of the mesh may read and change. */
export interface State<Schema extends z.ZodType = z.ZodType> extends Protected, Forgettable {
  readonly kind: "state";
  readonly name: string;
  readonly description: string;
  readonly schema: Schema;
  /** Where the broker stores the values. `file` survives a shutdown of all brokers, and `memory` does not. */
  readonly storage: "file" | "memory";
  /** How long a value is kept after a write, in ms. Undefined means forever. Requires `memory` storage. */
  readonly ttlMs: number | undefined;
}

/** The options of `state()`. */
export interface StateSpec<Schema extends z.ZodType> extends Protected, Forgettable {
  readonly schema: Schema;
  readonly description?: string;
  /** Where the broker stores the values. Default `file`. */
  readonly storage?: "file" | "memory";
  /** How long a value is kept after a write, in whole seconds and at least 1 s. Requires `memory` storage. Default: forever. */
  readonly ttl?: Duration;
}

const MIN_TTL_MS = 1_000; // the broker counts a TTL in whole seconds

/**
 * Declares a shared state: small values by key, which any process reads and changes through `mesh.state`.
 *
 * Its name matches `[A-Za-z0-9_-]{1,63}`. A malformed contract throws `INVALID_CONTRACT` at once.
 *
 * @example
 * ```ts
 * import { state } from "plexus";
 * import { z } from "zod";
 *
 * const Flags = state("flags", { schema: z.object({ on: z.boolean(), share: z.number() }) });
 * ```
 */
export function state<Schema extends z.ZodType>(
  name: string,
  spec: StateSpec<Schema>,
): State<Schema> {
  const assert = asserterFor(`State ${name}:`);
  assertParts(`State ${quote(name)}`, spec);
  const { schema, description = "", storage = "file", ttl } = spec;
  token("State", name);
  assert(isSchema(schema), `schema ${notSchema(schema)}`);
  assert(storage === "file" || storage === "memory", "storage is file or memory");
  assert(
    ttl === undefined || storage === "memory",
    "values with a ttl must be in memory (storage: memory)",
  );
  const ttlMs = ttl === undefined ? undefined : toMs(ttl);
  assert(ttlMs === undefined || ttlMs >= MIN_TTL_MS, `ttl must be at least ${MIN_TTL_MS} ms`);
  return {
    kind: "state",
    name,
    description,
    schema,
    storage,
    ttlMs,
    ...protectionIn(`State ${name}`, spec),
    ...forgettableOf(`State ${name}`, spec),
  };
}
