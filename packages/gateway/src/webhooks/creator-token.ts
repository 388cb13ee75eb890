import type { MeshTokens, TokenSession } from "@plexus/mesh";
import type { Identity } from "../facade/authorizer.ts";

type Session = Pick<TokenSession, "id" | "endsAt">;

/** A placeholder for an unknown session id. Only a revocation of all of a user's sessions applies to it. */
const UNKNOWN_ID = "0".repeat(20);

/** The session token that created a webhook. */
export class CreatorToken {
  readonly #tokens: MeshTokens;
  readonly #identity: Identity;
  readonly #subject: string;
  #sessions: readonly Session[] | undefined;

  /** Returns undefined if the webhook was created with another kind of credential. */
  static of(tokens: MeshTokens, identity: Identity): CreatorToken | undefined {
    return identity.principal.startsWith("token:") ? new CreatorToken(tokens, identity) : undefined;
  }

  constructor(tokens: MeshTokens, identity: Identity) {
    this.#tokens = tokens;
    this.#identity = identity;
    this.#subject = identity.principal.slice("token:".length);
    this.#sessions = identity.session && [identity.session];
  }

  /** Whether the token was revoked. Rejects if the broker does not answer. */
  async isRevoked(): Promise<boolean> {
    this.#sessions ??= await this.#candidates();
    for (const session of this.#sessions)
      if (!(await this.#tokens.isRevoked({ ...session, subject: this.#subject }))) return false;
    return true;
  }

  /**
   * Finds the possible sessions of a webhook from an earlier release, which stored none: those with the token's expiry, or refreshed since.
   */
  async #candidates(): Promise<Session[]> {
    const { expiresAt = 0 } = this.#identity;
    const all = await this.#tokens.list({ subject: this.#subject });
    const same = all.filter((one) => one.expiresAt === expiresAt);
    if (same.length > 0) return same;
    const refreshed = all.filter((one) => one.issuedAt < expiresAt && one.expiresAt > expiresAt);
    // If no session matches, it may simply have ended with its expired token, so use a placeholder rather than treat it as revoked.
    return refreshed.length > 0 ? refreshed : [{ id: UNKNOWN_ID, endsAt: expiresAt }];
  }
}
