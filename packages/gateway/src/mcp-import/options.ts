import { z } from "zod";
import { secureUrl } from "../base/settings.ts";
import { importHeaders, importName, importRules, importUrl } from "../imports/options.ts";

/** Fills in a form that a server shows in the middle of a call. Undefined declines. */
type Answer = (question: { message: string; schema: object }) => Form | Promise<Form>;
type Form = Record<string, string | number | boolean | string[]> | undefined;

const text = z.string().min(1);

/** Asked for each login, as such tokens expire. */
const tokenSource = z.custom<() => string | Promise<string>>(
  (one) => typeof one === "function",
  "expected a function that returns the token",
);

const oauth = z
  .strictObject({
    /** A person logs in once, at an address that the gateway logs. Otherwise the gateway logs in as itself. */
    login: z.boolean().default(false),
    /** The only authorization server that the gateway deals with. */
    issuer: secureUrl.optional(),
    /** Default with `login`: the gateway registers itself. */
    clientId: text.optional(),
    clientSecret: text.optional(),
    /** PKCS #8 in PEM, instead of a secret. */
    privateKey: text.optional(),
    algorithm: z.enum(["ES256", "ES384", "RS256", "PS256"]).default("ES256"),
    /** A client id metadata document, instead of registering. */
    clientMetadataUrl: z.url({ protocol: /^https$/ }).optional(),
    /** Default: what the server asks for. */
    scope: text.optional(),
    /** Binds tokens to a key of the gateway (RFC 9449). */
    dpop: z.boolean().default(false),
    /** The workload's own JWT, such as that of a Kubernetes service account, instead of a secret (RFC 7523). */
    assertion: tokenSource.optional(),
    /** The company's identity provider, which exchanges an ID token for a grant. */
    enterprise: z
      .strictObject({
        tokenEndpoint: secureUrl,
        clientId: text,
        clientSecret: text.optional(),
        idToken: tokenSource,
      })
      .optional(),
  })
  .refine(
    (one) => one.login || (one.clientSecret ?? one.privateKey ?? one.assertion ?? one.enterprise),
    "expected login: true, a clientSecret or a privateKey, an assertion or enterprise",
  )
  .refine(
    (one) => [one.login, one.assertion, one.enterprise].filter(Boolean).length <= 1,
    "expected only one of login, assertion and enterprise",
  )
  .refine(
    (one) => !(one.assertion ?? one.enterprise) || (one.issuer && one.clientId),
    "an assertion or enterprise needs a clientId, and the issuer that may see the token",
  )
  .refine(
    (one) => !(one.clientSecret ?? one.privateKey) || (one.issuer && one.clientId),
    "a clientSecret or privateKey needs its clientId, and the issuer that may see it",
  );
export type OAuthOptions = z.output<typeof oauth>;

const server = importRules
  .extend({
    /** A program that speaks MCP on its standard input and output. No shell reads it. */
    command: text.optional(),
    args: z.array(z.string()).optional(),
    /** All that it has beside HOME, LOGNAME, PATH, SHELL, TERM and USER. */
    env: z.record(z.string(), z.string().optional()).optional(),
    cwd: text.optional(),
    url: importUrl.optional(),
    headers: importHeaders.optional(),
    oauth: oauth.optional(),
    /** Default: all, also those that the server adds later. */
    tools: z.array(text).min(1).optional(),
    /** Offers the server's skills, by the capabilities `skills_list` and `skills_read`. */
    skills: z.boolean().default(false),
    /** `legacy`: the gateway begins with `initialize`, without asking for a newer protocol. */
    era: z.enum(["auto", "legacy"]).default("auto"),
    answer: z.custom<Answer>((one) => typeof one === "function", "expected a function").optional(),
  })
  .refine((one) => !one.command !== !one.url, "expected either command or url")
  .refine((one) => one.url ?? !(one.headers ?? one.oauth), "headers and oauth need url")
  .refine(
    (one) => one.command ?? !(one.args ?? one.env ?? one.cwd),
    "args, env and cwd need command",
  )
  .refine(
    (one) => !one.url || !one.oauth || secureUrl.safeParse(one.url).success,
    "oauth needs an https address",
  );
export type McpServer = z.output<typeof server>;

/** By the name that each has as an agent. */
export const mcpServers = z.record(importName, server);

/** Gateways take turns at a login: a refresh token may be good only once. */
export const loginLease = (name: string): string => `mcp-login-${name}`;

export function loginLeases(servers: Readonly<Record<string, McpServer>> = {}): string[] {
  return Object.keys(servers)
    .filter((name) => servers[name]!.oauth?.login)
    .map(loginLease);
}
