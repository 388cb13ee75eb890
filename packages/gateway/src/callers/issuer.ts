import { DEFAULT_TENANT, RESERVED_TENANT, isToken } from "@plexus/core";
import type { Logger } from "@plexus/mesh";
import type { ExportedJWKSCache, JWTPayload, JWTVerifyGetKey, createRemoteJWKSet } from "jose";
import { Refusal } from "../base/errors.ts";
import { secureUrl, type Settings } from "../base/settings.ts";
import type { Identity } from "../facade/authorizer.ts";

type IssuerOptions = NonNullable<Settings["callers"]>["issuers"][number];

/** The claims of a JWT whose signature and validity period have been verified. */
export interface Verified {
  readonly identity: Identity;
  readonly audiences: readonly string[];
  readonly scopes: readonly string[];
}

/** The accepted signature algorithms. Only public-key algorithms are allowed. */
const ALGORITHMS = [
  "EdDSA",
  "Ed25519",
  ...["RS", "PS", "ES"].flatMap((kind) => [256, 384, 512].map((bits) => kind + bits)),
];
const CLOCK_TOLERANCE_S = 5;
const FETCH_MS = 5_000;
/** After a failure, the issuer is not contacted for this long, however many requests name it. */
const PAUSE_MS = 2_000;
/** The age in ms at which the identity provider's signing keys are fetched again. */
const RENEW_MS = 600_000;
/** For this long after a failure, requests do not wait for a key refresh, because a hanging issuer would delay each of them. */
const AWAY_MS = 60_000;

type KeySet = ReturnType<typeof createRemoteJWKSet>;

/** Reads the `iss` claim if the token is a JWT, without verifying anything. */
export function claimedIssuer(token: string): unknown {
  try {
    return (JSON.parse(Buffer.from(token.split(".")[1]!, "base64url").toString()) as JWTPayload)
      .iss;
  } catch {
    return undefined;
  }
}

/** An identity provider whose access tokens the gateway accepts. */
export class Issuer {
  readonly options: IssuerOptions;
  readonly #log: Logger;
  /** The cache object in which jose records when it last fetched the keys. */
  readonly #fetched: Partial<ExportedJWKSCache> = {};
  #keys: Promise<KeySet> | undefined;
  #failedAt = -Infinity;

  constructor(options: IssuerOptions, log: Logger) {
    this.options = options;
    this.#log = log;
  }

  /** Verifies a token. Resolves with the reason as a string if it is invalid. Rejects with 503 if the issuer's keys are unavailable. */
  async verify(token: string): Promise<Verified | string> {
    const { jwtVerify } = await import("jose");
    const { issuer, scoped, tenantClaim, agents, topics, states, questions, rate, budget } =
      this.options;
    const rules = {
      issuer,
      algorithms: ALGORITHMS,
      requiredClaims: ["exp", "sub", "aud"],
      clockTolerance: CLOCK_TOLERANCE_S,
    };
    let claims: JWTPayload;
    try {
      claims = (await jwtVerify(token, this.#key, rules)).payload;
    } catch (error) {
      if (error instanceof Refusal) throw error;
      return `The token is refused: ${(error as Error).message}.`;
    }
    if (typeof claims.sub !== "string" || claims.sub === "") return "The token names no subject.";
    const tenant =
      tenantClaim === undefined ? this.options.tenant : (claims[tenantClaim] as string);
    if (tenantClaim !== undefined && !isToken(tenant))
      return `The token's claim ${tenantClaim} names no tenant.`;
    if (tenant === DEFAULT_TENANT) return RESERVED_TENANT;
    const scopes = texts(claims["scope"] ?? claims["scp"]).flatMap((one) => one.split(" "));
    const most = this.options.console;
    const who = {
      principal: `jwt:${issuer} ${claims.sub}`,
      tenant,
      ...(most && scopes.includes("console:read") && { console: "read" as const }),
      ...(most && scopes.includes("console:write") && { console: most }),
      expiresAt: claims.exp! * 1_000,
    };
    return {
      identity: {
        ...who,
        agents,
        topics,
        states,
        questions,
        rate,
        budget,
        perTenant: this.options.perTenant,
        allTenants: this.options.allTenants,
        publishes: this.options.publishes,
        models: this.options.models,
        modelBudget: this.options.modelBudget,
        ...(scoped && { scopes }),
      },
      audiences: texts(claims.aud),
      scopes,
    };
  }

  readonly #key: JWTVerifyGetKey = async (header, token) => {
    try {
      const keys = await (this.#keys ??= this.#findKeys().catch((error: unknown) => {
        this.#keys = undefined;
        throw error;
      }));
      await this.#renew(keys);
      return await keys(header, token);
    } catch (err) {
      if (/MATCHING_KEY/.test(String((err as { code?: unknown }).code))) throw err;
      this.#failed(err);
      throw new Refusal(
        503,
        "OVERLOADED",
        "The keys of the token's issuer cannot be had now. Try again.",
      );
    }
  };

  /** Refreshes old keys. If that fails, the known keys stay in use until `keysMaxAge`, after which jose requires new keys. */
  async #renew(keys: KeySet): Promise<void> {
    if (!keys.fresh || Date.now() - this.#fetched.uat! < RENEW_MS) return;
    const renewed = keys.reload().catch((err: unknown) => this.#failed(err));
    if (performance.now() - this.#failedAt >= AWAY_MS) await renewed;
  }

  #failed(err: unknown): void {
    if (this.#paused) return;
    this.#failedAt = performance.now();
    this.#log.error({ err }, `the gateway cannot get the keys of ${this.options.issuer}`);
  }

  get #paused(): boolean {
    return performance.now() - this.#failedAt < PAUSE_MS;
  }

  readonly #fetch = async (url: string): Promise<Response> => {
    if (this.#paused) throw new Error("it has failed a moment ago");
    return fetch(url, { redirect: "manual", signal: AbortSignal.timeout(FETCH_MS) });
  };

  async #findKeys(): Promise<KeySet> {
    const jose = await import("jose");
    return jose.createRemoteJWKSet(new URL(this.options.jwks ?? (await this.#discover())), {
      cacheMaxAge: this.options.keysMaxAge,
      [jose.customFetch]: this.#fetch,
      [jose.jwksCache]: this.#fetched as ExportedJWKSCache,
    });
  }

  /** Finds the URL of the key set, by OpenID Connect Discovery or else by RFC 8414. */
  async #discover(): Promise<string> {
    const { issuer } = this.options;
    const { origin, pathname } = new URL(issuer);
    const path = pathname.replace(/\/$/, "");
    for (const place of [
      `${path}/.well-known/openid-configuration`,
      `/.well-known/oauth-authorization-server${path}`,
    ]) {
      const answer = await this.#fetch(origin + place);
      const found = (await answer.json().catch(() => null)) as {
        issuer?: unknown;
        jwks_uri?: unknown;
      } | null;
      if (answer.ok && found?.issuer === issuer) return secureUrl.parse(found.jwks_uri);
    }
    throw new Error("it publishes no metadata under exactly this name; name its keys in jwks");
  }
}

function texts(claim: unknown): string[] {
  return [claim].flat().filter((one) => typeof one === "string");
}
