import { z } from "zod";
import { rights } from "../base/settings.ts";

export const anpOptions = z.strictObject({
  /** The agents whose descriptions need no proof. */
  public: rights.shape.agents.default([]),
  /** Who may sign requests. The first entry that covers a DID gives its rights. */
  callers: z
    .array(
      rights.extend({
        did: z
          .string()
          .regex(
            /^did:wba:[a-z0-9.-]+(%3A\d+)?(:[\w.-]+)*(:\*)?$/,
            'expected a DID, or "did:wba:example.com:*" for all below it',
          ),
      }),
    )
    .default([]),
});
export type AnpOptions = z.output<typeof anpOptions>;

/** The signatures that any gateway has taken, for longer than they hold. */
export const USED_SIGNATURES = {
  bucket: "gateway-signatures",
  storage: "memory",
  ttl: "7m",
  maxBytes: 32 * 1_048_576,
} as const;
