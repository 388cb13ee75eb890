import { decodePayload } from "@plexus/core";
import type { z } from "zod";
import { ifReadable } from "../../base/expected-errors.ts";

/** A value that is unreadable or untrusted counts as absent, so it admits no caller and can be overwritten. */
export function valueIn<T>(schema: z.ZodType<T>, value: Uint8Array): T | undefined {
  return ifReadable(() => schema.parse(decodePayload(value)));
}
