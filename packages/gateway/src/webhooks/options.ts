import type { RoleSpec } from "@plexus/core";
import { z } from "zod";
import { duration } from "../base/settings.ts";

const options = z.strictObject({
  /** Of their bucket and their election. Gateways of one mesh whose options differ need different names. */
  name: z
    .string()
    .regex(/^[a-z][a-z0-9-]{0,40}$/)
    .default("gateway-webhooks"),
  /** Active webhooks of one caller. */
  perCaller: z.int().min(1).max(1_000).default(256),
  /** Failures in a row after which a webhook is given up. */
  attempts: z.int().positive().default(150),
  /** The pause after a failure; it doubles, up to ten minutes. */
  pause: duration.prefault("1s"),
  /** How soon another gateway delivers for one that has died. */
  takeover: duration
    .refine((ms) => ms >= 500 && ms <= 3_600_000, "expected 500 ms to an hour")
    .prefault("10s"),
});
export type WebhookOptions = z.output<typeof options>;
export const webhookOptions = z.union([z.literal(false), options]).prefault({});

/** For the webhooks of all callers. */
export const BUCKET = { maxBytes: 32 * 1_048_576 };

export function webhookNeeds({ name }: WebhookOptions): RoleSpec {
  return { writes: [{ bucket: name, ...BUCKET }], leases: [name] };
}
