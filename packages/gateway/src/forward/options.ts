import { channel } from "node:diagnostics_channel";
import { MeshError, isObject, type Agent, type Entity, type State, type Topic } from "@plexus/core";
import type { Models } from "@plexus/llm";
import { z } from "zod";

/** Options of `forward`. */
export interface ForwardOptions {
  /** Answers the service's model calls, whose `model` is the route. Default: it can make none. */
  readonly models?: Models | undefined;
  /** The durable topics on which the service may emit events. */
  readonly emits?: readonly Topic[] | undefined;
  /** The agents that the service may call and submit tasks to, besides its own. */
  readonly calls?: readonly Agent[] | undefined;
  /** The entities to which the service may send commands. */
  readonly entities?: readonly Entity[] | undefined;
  /** The shared states that the service may update. */
  readonly states?: readonly State[] | undefined;
  /**
   * Sent as `Authorization: Bearer <secret>`, so that the service can refuse everybody else.
   * `forward` throws for `secret: undefined`, which an unset variable gives.
   */
  readonly secret?: string | undefined;
  /** Where the host takes the service's requests. Default: a free port of 127.0.0.1. */
  readonly listen?:
    | {
        readonly host?: string | undefined;
        readonly port?: number | undefined;
        /** How the service reaches that port. Default: by `host`, or for 0.0.0.0 and :: by this machine's name. */
        readonly url?: string | undefined;
      }
    | undefined;
}

const httpUrl = z.url({ protocol: /^https?$/, error: "expected a URL with http:// or https://" });

function contracts(kind: string) {
  const isContract = (one: unknown) => isObject(one) && "kind" in one && one.kind === kind;
  return z.array(z.custom(isContract, `expected a contract made by ${kind}()`)).optional();
}

const schema = z.object({
  url: httpUrl,
  options: z.strictObject({
    models: z
      .custom((one) => isObject(one) && "generate" in one, "expected await openModels()")
      .optional(),
    emits: contracts("topic"),
    calls: contracts("agent"),
    entities: contracts("entity"),
    states: contracts("state"),
    secret: z
      .string()
      .regex(/^[!-~]+$/, "expected visible ASCII characters")
      .optional(),
    listen: z
      .strictObject({
        host: z.string().min(1).optional(),
        port: z.int().min(0).max(65_535).optional(),
        url: httpUrl.optional(),
      })
      .optional(),
  }),
});

/** Throws `INVALID_CONTRACT` for a malformed URL or option. */
export function checkForward(url: string, options: ForwardOptions): void {
  const { error } = schema.safeParse({ url, options });
  if (error) throw new MeshError("INVALID_CONTRACT", `forward(): ${problemsOf(error)}`);
  if ("secret" in options && options.secret === undefined) {
    const text =
      "forward(): options.secret is undefined. Set its variable, or leave the option out to send no secret.";
    throw new MeshError("INVALID_CONTRACT", text);
  }
  channel("plexus:forward").publish(url); // tells `plexus replay --open` where the service must run
}

/** The issues of a failed parse, on one line. */
export function problemsOf({ issues }: z.ZodError): string {
  const lines = issues.slice(0, 4).map(({ path, message }) => {
    return path.length > 0 ? `${path.join(".")}: ${message}` : message;
  });
  return lines.join("; ");
}
