import { MeshError, type ErrorCode } from "@plexus/core";
import { z } from "zod";

/** Parses a value. Throws an error with `code`, whose message is `what`, a colon and the schema's complaints. */
export function parseOrThrow<Schema extends z.ZodType>(
  schema: Schema,
  value: unknown,
  code: ErrorCode,
  what: string,
): z.output<Schema> {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  throw new MeshError(code, `${what}: ${z.prettifyError(parsed.error)}`);
}
