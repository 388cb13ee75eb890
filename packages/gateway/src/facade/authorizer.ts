import { hash } from "node:crypto";
import {
  ASSISTANT_PREFIX,
  MeshError,
  didYouMean,
  isMeshError,
  quote,
  toMeshError,
  type AuditEvent,
  type Quotas,
} from "@plexus/core";
import { missingScope, type Front, type Mesh, type TokenSession } from "@plexus/mesh";
import { Refusal } from "../base/errors.ts";
import type { Rights, Settings } from "../base/settings.ts";
import type { Catalog } from "./catalog.ts";
import type { Feeds } from "./feeds.ts";
import { CHAT, type Offer, type OfferedAgent } from "./offer.ts";
import { covers } from "./selection.ts";

/** A caller's name and rights, as plain JSON. */
export interface Identity extends Rights {
  /** The caller's name, prefixed with its kind of credential: `key:ci`, `token:ada`, `local`. */
  readonly principal: string;
  /** If present, these scopes further restrict the caller's rights: `call:analyst.*`, `topic:orders`, `state:flags`. */
  readonly scopes?: readonly string[] | undefined;
  /** When the caller's credential expires, in milliseconds since the epoch. */
  readonly expiresAt?: number | undefined;
  /** The session, if the caller uses a session token. */
  readonly session?: (Pick<TokenSession, "id" | "endsAt"> & { issuedAt?: number }) | undefined;
}

/** The error for a caller whose session was revoked while its request or webhook was still active. */
export function revocation(): Refusal {
  return new Refusal(401, "UNAUTHORIZED", "The token was revoked. Sign in again.", {
    "www-authenticate": 'Bearer realm="plexus", error="invalid_token"',
  });
}

/** The state that all callers of one gateway share. */
export interface Shared {
  readonly mesh: Mesh;
  readonly front: Front;
  readonly settings: Settings;
  readonly catalog: Catalog;
  readonly quotas: Quotas;
  readonly feeds: Feeds;
}

/** Authorizes one caller. Anything that the caller may not see is reported as not existing. */
export class Authorizer {
  readonly shared: Shared;
  readonly identity: Identity;
  /** A hash of the principal and its tenant, which identifies the caller in subjects, keys and quotas. */
  readonly owner: string;
  /** The caller's name in the audit trail. */
  readonly actor: string;
  readonly #lists: readonly (readonly string[])[];
  readonly #seen = new WeakMap<Offer, OfferedAgent | undefined>();

  constructor(shared: Shared, identity: Identity, view: readonly string[] = ["*"]) {
    const { principal, tenant, agents } = identity;
    this.shared = shared;
    this.identity = identity;
    this.owner = hash("sha256", JSON.stringify([principal, tenant])).slice(0, 32);
    this.#lists = [agents, view];
    // The audit trail is kept for ever, so it gets no person's name.
    this.actor = principal.replace(/^(token|jwt|did):.*/s, `$1:${this.owner}`);
  }

  mayCall(agent: string, capability: string): boolean {
    return (
      covers(this.shared.settings.agents, agent, capability) &&
      this.#lists.every((list) => covers(list, agent, capability)) &&
      this.#inScope(`call:${agent}.${capability}`)
    );
  }

  mayRead(kind: "topic" | "state" | "model", name: string): boolean {
    const list = this.identity[`${kind}s`] ?? [];
    return (list.includes("*") || list.includes(name)) && this.#inScope(`${kind}:${name}`);
  }

  mayPublish(topic: string): boolean {
    const { publishes = [] } = this.identity;
    return (
      (publishes.includes("*") || publishes.includes(topic)) && this.#inScope(`publish:${topic}`)
    );
  }

  /** The part of an agent that the caller may use, or undefined if there is none. */
  sees(offer: Offer | undefined): OfferedAgent | undefined {
    if (offer === undefined) return undefined;
    if (!this.#seen.has(offer)) this.#seen.set(offer, this.#partOf(offer.described));
    return this.#seen.get(offer);
  }

  /** Finds the agent that has this capability. Undefined if there is none, or if the caller may not use the capability. */
  find(agent: string, capability: string): Offer | undefined {
    const offer = this.shared.catalog.get(agent);
    const seen = this.sees(offer);
    return seen && Object.hasOwn(seen.capabilities, capability) ? offer : undefined;
  }

  /** Like {@link find}, but waits for an agent that has just joined. Rejects with `NO_AGENT` or `NO_CAPABILITY`. */
  async demand(agent: string, capability: string): Promise<Offer> {
    const { catalog } = this.shared;
    if (!this.find(agent, capability)) await catalog.settled(agent);
    const offer = this.find(agent, capability);
    if (offer) return offer;
    const unready = this.unready(agent, capability);
    if (unready) throw unready;
    if (catalog.get(agent) && !this.mayCall(agent, capability))
      this.audit("call", agent, "refused");
    const seen = this.sees(catalog.get(agent));
    if (seen) {
      const known = Object.keys(seen.capabilities).join(", ");
      throw new Refusal(
        404,
        "NO_CAPABILITY",
        `${agent} offers you ${known}, and no ${quote(capability)}.`,
      );
    }
    const near = didYouMean(
      agent.slice(0, 64),
      catalog.list().flatMap((one) => this.sees(one)?.name ?? []),
    );
    throw new Refusal(404, "NO_AGENT", `No agent ${quote(agent)} is offered to you.${near}`);
  }

  /** The error to use instead of "not found" for a live agent or assistant that the caller may use, but whose contract is pending. */
  unready(name: string, capability?: string): Refusal | undefined {
    const { catalog } = this.shared;
    const ofAgent = catalog.unread(name).some(({ capabilities, collects }) => {
      const wanted = capability === undefined ? capabilities : [capability];
      // An instance without the field `collects` is an ordinary agent: only hosts of entities and graphs announce that field.
      return wanted.some((one) => this.#mayUse(name, one, !collects));
    });
    const ofAssistant =
      (capability ?? CHAT) === CHAT &&
      this.mayCall(name, CHAT) &&
      catalog.unread(ASSISTANT_PREFIX + name).length > 0;
    if (!ofAgent && !ofAssistant) return undefined;
    const text = `${quote(name)} is in the mesh, but has not told the gateway its contract yet. Try again.`;
    return new Refusal(503, "NO_AGENT", text);
  }

  /** True if the caller's session token was revoked. False if the broker does not answer, so that an outage ends no request. */
  async isRevoked(): Promise<boolean> {
    const { session } = this.identity;
    return session !== undefined && this.shared.mesh.tokens.isRevoked(session).catch(() => false);
  }

  /** Counts a request against the caller's rate. Throws `RATE_LIMITED`. */
  count(): void {
    const { rate } = this.identity;
    if (rate) this.shared.quotas.take(this.owner, rate);
  }

  /** {@link count} for a request that stays open until the returned function is called. */
  hold(): () => void {
    this.count();
    return this.shared.quotas.hold(this.owner);
  }

  /** {@link hold} for a request that is audited: the returned function ends it, and {@link sample}s its outcome. */
  begin(action: string, target: string): (outcome: string) => void {
    const release = this.hold();
    return (outcome) => {
      release();
      this.sample(action, target, outcome);
    };
  }

  /** Scopes an idempotency key to this caller, so that it cannot collide with another caller's key. */
  ownKey(key: string): string {
    return hash("sha256", `${this.owner}${JSON.stringify(key)}`).slice(0, 40);
  }

  /** Rewrites a reused-key error to name the caller's key instead of the {@link ownKey} hash. Other errors pass unchanged. */
  inTermsOf(key: string | undefined, error: unknown): unknown {
    if (
      key === undefined ||
      !isMeshError(error, "CONFLICT") ||
      !/another input|input is another/.test(error.message)
    )
      return error;
    if (!Object.values(error.details ?? {}).includes(this.ownKey(key))) return error;
    const text = `The idempotency key ${quote(key)} was used with another input. Send that input again, or use a new key.`;
    return new MeshError("CONFLICT", text, { retryable: false });
  }

  /** Audits a call or a read. These are frequent, so only the fraction set by `audit.calls` is recorded. */
  sample(action: string, target: string, outcome?: string): void {
    if (this.shared.front.auditsCall()) this.audit(action, target, outcome);
  }

  audit(action: string, target: string, outcome = "ok", details?: AuditEvent["details"]): void {
    try {
      this.shared.mesh.audit.record({
        action: `gateway.${action}`,
        target,
        outcome,
        actor: this.actor,
        details,
      });
    } catch (error) {
      if (!isMeshError(error, "NOT_CONNECTED")) throw error; // the mesh was closed first
    }
  }

  #partOf(described: OfferedAgent): OfferedAgent | undefined {
    const { name, kind, capabilities } = described;
    // A call of a listener bypasses its topic's order and the right to publish, so the operator must offer it by its full name.
    const allowed = Object.entries(capabilities).filter(
      ([one, { on }]) =>
        (!on || this.shared.settings.agents.includes(`${name}.${one}`)) &&
        this.#mayUse(name, one, kind === "agent"),
    );
    return allowed.length === 0
      ? undefined
      : { ...described, capabilities: Object.fromEntries(allowed) };
  }

  /** Like {@link mayCall}, but an entity or a graph must be offered by name rather than by `"*"`. */
  #mayUse(name: string, capability: string, isAgent: boolean): boolean {
    // Commands and runs carry no budget, so a caller with a budget could use them to evade it.
    if (!isAgent && this.identity.budget) return false;
    const named = this.shared.settings.agents.filter((one) => isAgent || one !== "*");
    return covers(named, name, capability) && this.mayCall(name, capability);
  }

  #inScope(wanted: string): boolean {
    const { scopes } = this.identity;
    return scopes === undefined || missingScope(scopes, [wanted]) === undefined;
  }
}

/** Runs the work of a request, and then ends the request with "ok" or with the code of the work's error. */
export async function endingWith<T>(
  end: (outcome: string) => void,
  work: () => Promise<T>,
): Promise<T> {
  let outcome = "ok";
  try {
    return await work();
  } catch (error) {
    outcome = toMeshError(error).code;
    throw error;
  } finally {
    end(outcome);
  }
}
