import { z } from "zod";
import { settings } from "../base/settings.ts";

const name = z.string().regex(/^[\w-]{1,63}$/, "expected the name of an agent or capability");

const options = z.strictObject({
  /** The agent of `/.well-known/agent-card.json`. Default: the only one. */
  agent: name.optional(),
  /** By agent: the capability for messages that name none. Default: its only one. */
  skills: z.record(name, name).default({}),
  /** What cards show without a key. */
  public: settings.shape.agents.unwrap().default([]),
  provider: z.strictObject({ organization: z.string(), url: z.url() }).optional(),
  /** Serves gRPC, too, with the gateway's `host` and `tls`. */
  grpc: z
    .strictObject({
      /** 0: any that is free. */
      port: z.int().min(0).max(65_535),
      /** Where callers reach it. Default: the host of `url`, with the port. */
      address: z
        .string()
        .regex(/^[^\s/]+:\d+$/, 'expected "host:port"')
        .optional(),
    })
    .optional(),
});

export const a2aOptions = z.union([z.literal(false), options]).prefault({});
export type A2aOptions = z.output<typeof options>;
