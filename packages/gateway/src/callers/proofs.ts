import { BoundedMap, isMeshError, quote } from "@plexus/core";
import type { TokenSession } from "@plexus/mesh";
import { plainAddress } from "../base/addresses.ts";
import { Refusal } from "../base/errors.ts";
import type { Rights } from "../base/settings.ts";
import type { Caller } from "../facade/caller.ts";
import { LOCAL, type Facade } from "../facade/facade.ts";
import type { Identity } from "../facade/authorizer.ts";
import type { Proof } from "../server/edge.ts";
import { hashOf } from "./api-key.ts";
import { Issuer, claimedIssuer, type Verified } from "./issuer.ts";
import { METADATA_PATH } from "./resource-metadata.ts";

const BEARER = /^bearer +(\S+)$/i;
const MAX_KEPT = 1_000;
/** How long a verified JWT is cached before its signature is checked again. */
const VERIFIED_MS = 60_000;

/** Authenticates callers by their API key, session token, JWT or client certificate. */
export class Proofs {
  readonly #facade: Facade;
  readonly #url: string;
  readonly #local: Caller | undefined;
  /** Callers by the hash of their API key, so that the lookup's timing reveals nothing about a key. */
  readonly #keys = new Map<string, Caller>();
  /** The hashes of the keys that a URL may carry. */
  readonly #urlKeys = new Set<string>();
  readonly #certificates = new Map<string, Caller>();
  readonly #issuers: readonly Issuer[];
  readonly #verified = new BoundedMap<string, Verified & { readonly until: number }>(MAX_KEPT);
  readonly #callers = new BoundedMap<string, Caller>(MAX_KEPT);

  constructor(facade: Facade, url: string) {
    const { callers } = facade.settings;
    this.#facade = facade;
    this.#url = url;
    this.#local = callers ? undefined : facade.callerFor(LOCAL);
    this.#issuers = callers?.issuers.map((one) => new Issuer(one, facade.mesh.log)) ?? [];
    for (const { name, hash, expires, inUrl, ...rights } of callers?.keys ?? []) {
      if (inUrl) this.#urlKeys.add(hash);
      const end = expires !== undefined && { expiresAt: Date.parse(expires) };
      this.#keys.set(hash, facade.callerFor({ ...rights, principal: `key:${name}`, ...end }));
    }
    for (const { name, ...rights } of callers?.certificates ?? []) {
      this.#certificates.set(
        name,
        facade.callerFor({ ...rights, principal: `certificate:${name}` }),
      );
    }
  }

  /** Returns the caller that the credentials identify. Throws or rejects with a `Refusal`. */
  authenticate(proof: Proof): Caller | Promise<Caller> {
    if (this.#local) return this.#local;
    if (proof.urlKey !== undefined && !this.#urlKeys.has(hashOf(proof.urlKey))) {
      const text = "A URL may carry only a key whose entry in callers.keys has inUrl: true.";
      throw this.#refusal(proof, "invalid_token", text);
    }
    const secret = proof.urlKey ?? proof.apiKey ?? BEARER.exec(proof.authorization ?? "")?.[1];
    if (secret === undefined) {
      const certified = this.#certificates.get(proof.certificate ?? "");
      if (certified) return certified;
      throw this.#refusal(
        proof,
        undefined,
        'Say who you are: send "Authorization: Bearer <key or token>".',
      );
    }
    const hash = hashOf(secret);
    const keyed = this.#keys.get(hash);
    if (keyed) {
      if (Date.now() < (keyed.identity.expiresAt ?? Infinity)) return keyed;
      throw this.#refusal(proof, "invalid_token", "The key has expired.");
    }
    const { tokens } = this.#facade.settings.callers!;
    if (tokens && secret.startsWith("pxa_")) return this.#bySession(proof, secret, tokens);
    const claimed = claimedIssuer(secret);
    const issuer = this.#issuers.find(({ options }) => options.issuer === claimed);
    if (issuer) return this.#byJwt(proof, secret, hash, issuer);
    throw this.#refusal(
      proof,
      "invalid_token",
      "This gateway knows no such key, and no issuer of such a token.",
    );
  }

  /** Returns the caller for an identity. Equal identities share one caller, and so share the data that protocols cache for it. */
  callerFor(identity: Identity): Caller {
    const key = JSON.stringify(identity);
    if (!this.#callers.has(key)) this.#callers.set(key, this.#facade.callerFor(identity));
    return this.#callers.get(key)!;
  }

  async #bySession(proof: Proof, token: string, rights: Rights): Promise<Caller> {
    const session = await this.#sessionOf(proof, token);
    const { id, subject, tenant, scopes, issuedAt, expiresAt, endsAt } = session;
    const who = {
      principal: `token:${subject}`,
      scopes,
      expiresAt,
      session: { id, issuedAt, endsAt },
    };
    if (tenant === undefined) return this.callerFor({ ...rights, ...who });
    if (tenant !== (rights.tenant ?? tenant)) {
      throw this.#refusal(proof, "invalid_token", "This gateway serves another tenant's tokens.");
    }
    const { console: _, ...ofTenant } = rights; // the console shows all tenants
    return this.callerFor({ ...ofTenant, ...who, tenant });
  }

  async #sessionOf(proof: Proof, token: string): Promise<TokenSession> {
    const { mesh } = this.#facade;
    try {
      return await mesh.tokens.verify(token);
    } catch (err) {
      if (
        isMeshError(err, "UNAUTHORIZED") &&
        (err.details as { token?: string } | undefined)?.token
      ) {
        throw this.#refusal(proof, "invalid_token", err.message);
      }
      if (mesh.connected) mesh.log.error({ err }, "the gateway cannot verify tokens");
      throw new Refusal(503, "NOT_CONNECTED", "Tokens cannot be verified now.");
    }
  }

  async #byJwt(proof: Proof, token: string, hash: string, issuer: Issuer): Promise<Caller> {
    let known = this.#verified.get(hash);
    if (known === undefined || Date.now() >= known.until) {
      const found = await issuer.verify(token);
      if (typeof found === "string") throw this.#refusal(proof, "invalid_token", found);
      known = { ...found, until: Math.min(found.identity.expiresAt!, Date.now() + VERIFIED_MS) };
      this.#verified.set(hash, known);
    }
    const { audience, scopes } = issuer.options;
    const asked = `${this.#url}${proof.path ?? ""}/`;
    const covers = (one: string) =>
      one.startsWith(this.#url) && asked.startsWith(one.endsWith("/") ? one : `${one}/`);
    if (!known.audiences.some((one) => (audience === undefined ? covers(one) : one === audience))) {
      throw this.#refusal(
        proof,
        "invalid_token",
        `The token's audience is not ${quote(audience ?? this.#url)}.`,
      );
    }
    const missing = scopes.find((one) => !known.scopes.includes(one));
    if (missing === undefined) return this.callerFor(known.identity);
    throw this.#refusal(
      proof,
      "insufficient_scope",
      `The token lacks the scope ${missing}.`,
      issuer,
    );
  }

  #refusal(
    { path = "/", from }: Proof,
    error: "invalid_token" | "insufficient_scope" | undefined,
    text: string,
    issuer = this.#issuers[0],
  ): Refusal {
    if (error) {
      const who = { actor: "unknown", from: plainAddress(from) };
      this.#facade.mesh.audit.record({
        action: "gateway.authenticate",
        target: "gateway",
        outcome: "refused",
        ...who,
        details: { reason: error },
      });
    }
    const parts = Object.entries({
      realm: "plexus",
      error,
      scope: issuer?.options.scopes.join(" "),
      resource_metadata:
        issuer && this.#url + METADATA_PATH + (/^[\w/.:-]{2,200}$/.test(path) ? path : ""),
    }).flatMap(([name, value]) => (value ? `${name}="${value}"` : []));
    return new Refusal(error === "insufficient_scope" ? 403 : 401, "UNAUTHORIZED", text, {
      "www-authenticate": `Bearer ${parts.join(", ")}`,
    });
  }
}
