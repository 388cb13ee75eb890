import { toJsonSchema } from "@plexus/core";
import { z } from "zod";

const MAX_LENGTH = 4_096;

/** What a schema takes, as JSON Schema, for tools that tell people. Undefined if that cannot be said, or not briefly. */
export function describedSchema(schema: z.ZodType): unknown {
  try {
    const { $schema: _, ...described } = toJsonSchema(schema, "input");
    const text = JSON.stringify(described);
    return text.length > MAX_LENGTH ? undefined : JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** {@link describedSchema} of an update to any of a graph's own channels. */
export function describedUpdates(plan: {
  readonly publicKeys: readonly string[];
  readonly channels: ReadonlyMap<string, { readonly schema: z.ZodType }>;
}): unknown {
  const members = plan.publicKeys.map((key) => [key, plan.channels.get(key)!.schema] as const);
  return describedSchema(z.object(Object.fromEntries(members)).partial());
}
