import {
  DEFAULT_TENANT,
  RESERVED_TENANT,
  omissible,
  MAX_VALUE_BYTES,
  toTimerMs,
  type Duration,
  type State,
  type Topic,
} from "@plexus/core";
import { z } from "zod";

/** The schema of a duration option, which parses to milliseconds. */
export const duration = z
  .custom<Duration>((value) => {
    try {
      return toTimerMs(value as Duration) > 0;
    } catch {
      return false;
    }
  }, 'expected a duration above 0, such as "30s"')
  .transform((value) => toTimerMs(value));

const count = z.int().positive();
export const name = z.string().regex(/^[\w-]{1,63}$/, "expected up to 63 letters, digits, _ and -");
const origin = z
  .string()
  .refine(
    (text) => URL.parse(text)?.origin === text,
    'expected an origin such as "https://example.com", without a path',
  );
export const secureUrl = z
  .url()
  .regex(
    /^(https:|http:\/\/(localhost|127\.0\.0\.1|\[::1\])(:\d+)?(\/|$))/,
    "expected an https address",
  );
const agents = z.array(
  z.string().regex(/^(\*|[\w-]+(\.([\w-]+|\*))?)$/, 'expected "agent", "agent.capability" or "*"'),
);
const storeName = z
  .string()
  .regex(/^(topic|state|entity):./, 'expected "topic:", "state:" or "entity:" and a name');
export const contract = <T extends { kind: string }>(kind: T["kind"]) =>
  z.custom<T>(
    (value) => (value as T | null)?.kind === kind,
    `expected a contract made by ${kind}()`,
  );

/** The rights of a caller, which are the same for every kind of authentication. */
export const rights = z.strictObject({
  /** The agents and capabilities that the caller may call, such as `"analyst"`, `"analyst.score"` or `"*"`. An empty list allows none. */
  agents,
  /** The topics that the caller may read, named without their parameters, or `"*"`. Default: none. */
  topics: z.array(z.string()).default([]),
  /** The topics of the gateway's `publishes` on which the caller may publish, named in the same way. Default: none. */
  publishes: z
    .array(z.string().regex(/^(\*|[\w.-]+)$/, 'expected a topic without its parameters, or "*"'))
    .optional(),
  states: z.array(z.string()).default([]),
  /** The groups of `models` that the caller may use at `/v1`, or `"*"`. Default: none. */
  models: z.array(z.string().min(1)).optional(),
  /** The caller's spending limit at `/v1` across all gateways: in total, or `per` day or month (UTC). */
  modelBudget: z
    .strictObject({
      usd: omissible(z.number().nonnegative()),
      tokens: omissible(z.int().nonnegative()),
      per: z.enum(["day", "month"]).optional(),
    })
    .refine(({ usd, tokens }) => (usd ?? tokens) !== undefined, "expected usd, tokens or both")
    .optional(),
  /**
   * Admits the caller to the console, which shows the whole mesh regardless of the lists above. A token also needs the scope `console:read`
   * or `console:write`.
   */
  console: z.enum(["read", "write"]).optional(),
  /**
   * Access to the inbox. `from` lists the graphs and programs whose questions the caller reads, or `"*"`. In `may`, `relay` allows
   * answering for another person, and `manage` allows forcing answers and expiring questions.
   */
  questions: z
    .strictObject({
      from: z.array(z.string()),
      may: z.array(z.enum(["answer", "relay", "manage"])).default([]),
      /**
       * Other tenants whose questions the caller may access: names, `"default"` for questions without a tenant, or `"*"`. Default: none.
       */
      tenants: z.array(z.string().min(1)).optional(),
    })
    .optional(),
  /** The caller's tenant. The caller's tasks wait in that tenant's queue, and the questions that its work asks belong to that tenant. */
  tenant: name.refine((one) => one !== DEFAULT_TENANT, RESERVED_TENANT).optional(),
  /**
   * Keeps a caller with a tenant to that tenant's data, by the parameter that holds the tenant:
   * `{ "topic:orders": "customer", "state:settings": "key", "entity:cart": "key" }`.
   */
  perTenant: z.record(storeName, z.string()).optional(),
  /** Where a caller with a tenant reads or writes the data of all tenants: `"topic:prices"`, or `"*"`. */
  allTenants: z.array(storeName.or(z.literal("*"))).optional(),
  /** The caller's request rate limit, counted separately at each gateway. */
  rate: z.strictObject({ requests: count, per: duration.prefault("1s") }).optional(),
  /** Limits on all the work that one of the caller's calls or tasks causes. */
  budget: z
    .strictObject({
      hops: omissible(z.int().nonnegative()),
      calls: omissible(z.int().nonnegative()),
      usd: omissible(z.number().nonnegative()),
      tokens: omissible(z.int().nonnegative()),
      time: omissible(duration),
    })
    .optional(),
});
export type Rights = z.output<typeof rights>;

const callers = z.strictObject({
  /** API keys, created with `plexus gateway key`. Keys with the same name count as one caller. */
  keys: z
    .array(
      rights.extend({
        name,
        hash: z
          .string()
          .regex(
            /^sha256:[0-9a-f]{64}$/,
            "expected the hash that `plexus gateway key` prints, not the key",
          ),
        expires: z.union([z.iso.date(), z.iso.datetime({ offset: true })]).optional(),
        /** Lets the caller post events with its key in the URL, as `?access_token=`. */
        inUrl: z.boolean().optional(),
      }),
    )
    .default([]),
  /** Accepts session tokens from `mesh.tokens`. A token may do only what both its scopes and these rights allow. */
  tokens: rights.optional(),
  /** Accepts JWTs of these issuers. */
  issuers: z
    .array(
      rights.extend({
        issuer: secureUrl,
        /** The URL of the issuer's key set. Default: the URL in the issuer's metadata. */
        jwks: secureUrl.optional(),
        /** How long after the last fetch the issuer's keys stay trusted while the issuer is unreachable. Default 2 h. */
        keysMaxAge: duration.prefault("2h"),
        /** The audience that a token must have. Default: the gateway's `url`, or a URL below it that covers the request. */
        audience: z.string().min(1).optional(),
        /** Scopes that every token must have. */
        scopes: z.array(z.string().regex(/^[!#-[\]-~]+$/)).default([]),
        /** If true, a token may do only what its scopes, such as `call:analyst.*`, allow. */
        scoped: z.boolean().default(false),
        /** The claim that names the tenant. */
        tenantClaim: z.string().min(1).optional(),
      }),
    )
    .default([]),
  /** Accepts client certificates of `tls.ca`, by their common name. */
  certificates: z.array(rights.extend({ name: z.string().min(1) })).default([]),
});

/** The options that all protocols share. */
export const settings = z.strictObject({
  /** The address to listen on. Default 127.0.0.1. Any address other than loopback requires `callers` and `url`. */
  host: z.string().min(1).default("127.0.0.1"),
  /** The port to listen on, or 0 for any free port. Default 4280. */
  port: z.int().min(0).max(65_535).default(4280),
  /** Offers the inbox at `/questions`, and to webhooks. */
  questions: z.boolean().default(false),
  /** The URL at which callers reach the gateway. It must be the same for all replicas. */
  url: origin.optional(),
  /** Further host names that the gateway accepts in a request's Host header. */
  hosts: z.array(z.string().toLowerCase()).default([]),
  /** The origins of the web pages that may call. */
  cors: z.array(origin).default([]),
  /** How the chat routes compare a page's messages with the stored ones, as in `chatHandler`. */
  pageHistory: z.enum(["strict", "recent", "ignored"]).default("strict"),
  /** Enables HTTPS. Each value is the path of a PEM file. */
  tls: z.strictObject({ cert: z.string(), key: z.string(), ca: z.string().optional() }).optional(),
  /** The agents that the gateway offers. `"*"`, the default, means all agents and assistants; entities and graphs must be named. */
  agents: agents.default(["*"]),
  topics: z.array(contract<Topic>("topic")).default([]),
  /** The topics on which callers may publish by POST. Default: none. */
  publishes: z.array(contract<Topic>("topic")).default([]),
  states: z.array(contract<State>("state")).default([]),
  /** Named sets of agents, each served at its own URL. */
  views: z.record(name, agents).default({}),
  /** The callers that the gateway accepts, and their rights. Default: every program on this machine may do everything. */
  callers: callers.optional(),
  /** The secret from which all replicas derive their keys. Default: `PLEXUS_GATEWAY_SECRET`, else a random secret stored on the broker. */
  secret: z.string().min(32).optional(),
  /** Restricts the gateway's requests to URLs that callers choose, such as webhooks. */
  outgoing: z
    .strictObject({
      /** The allowed hosts, such as `"hooks.example.com"` or `"*.example.com"`. Default: all public hosts. */
      allow: z.array(z.string().toLowerCase()).optional(),
      /** Origins that are allowed even if they have a private address or no TLS. */
      trust: z.array(origin).default([]),
    })
    .prefault({}),
  limits: z
    .strictObject({
      /** Maximum size of a request body. Default: 128 MiB from an authenticated caller, 1 MiB from others and over gRPC. */
      bodyBytes: count.optional(),
      /** Maximum total size of the large bodies of all unanswered requests. Further large requests wait. Default 256 MiB. */
      largeBodiesBytes: count.default(256 * 1_048_576),
      connections: count.default(20_000),
      /** Maximum number of calls, streams and subscriptions that one caller may have open. Default 10,000. */
      open: count.default(10_000),
      /** How long a request may take to arrive. */
      receive: duration.prefault("30s"),
      /** The longest timeout that a caller may ask for, and the longest that an answer may stream. Default 10 min. */
      call: duration.prefault("10m"),
      /** How often the gateway checks open streams for an expired or revoked key or token. Default 15 s. */
      recheck: duration.prefault("15s"),
      /** How long a closing gateway waits for running calls. Default 10 s. */
      drain: duration.prefault("10s"),
    })
    .prefault({}),
});
export type Settings = z.output<typeof settings>;

/** How much of a stream is collected into one answer. The default is below the body limit, because a stream may never end. */
export function gatheredBytes({ bodyBytes }: Settings["limits"]): number {
  return bodyBytes ?? 16 * 1_048_576;
}

/** Body size limits in bytes: `most` for any body, and `ordinary` for a body that is read before its sender is authenticated. */
export function bodyLimits({ bodyBytes }: Settings["limits"]): { most: number; ordinary: number } {
  if (bodyBytes === undefined) return { most: MAX_VALUE_BYTES, ordinary: 1_048_576 };
  // A request whose signature covers its body can be authenticated only after the body is read.
  return { most: bodyBytes, ordinary: Math.min(bodyBytes, 16 * 1_048_576) };
}
