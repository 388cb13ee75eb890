import { z } from "zod";
import { importHeaders, importName, importRules, importUrl } from "../imports/options.ts";

const remote = importRules.extend({
  /** Of its card if it ends in `.json`, else what stands before `/.well-known/agent-card.json`. */
  url: importUrl,
  headers: importHeaders.optional(),
  /** Default: the first that its card names. */
  binding: z.enum(["JSONRPC", "HTTP+JSON", "GRPC"]).optional(),
  /** Where the card may send the gateway, beside the origin of `url`. gRPC at `host:port` has the scheme of `url`. */
  origins: z.array(importUrl).default([]),
  /** Public JWKs. One of them must have signed the card. */
  keys: z
    .array(z.looseObject({ kty: z.enum(["OKP", "EC", "RSA"]) }))
    .min(1)
    .optional(),
});
export type A2aRemote = z.output<typeof remote>;

/** By the name that each has in the mesh. */
export const a2aRemotes = z.record(importName, remote);
