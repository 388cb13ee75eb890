import { hash } from "node:crypto";
import type {
  OAuthDiscoveryState,
  StoredOAuthClientInformation,
  StoredOAuthTokens,
} from "@modelcontextprotocol/client";
import type { JWK } from "jose";
import { decrypt, encrypt } from "../base/cipher.ts";
import { SECRET_BUCKET } from "../base/secrets.ts";
import type { Facade } from "../facade/facade.ts";
import { loginLease } from "./options.ts";

/** A login that waits for a person. */
export interface Login {
  readonly state: string;
  readonly until: number;
  readonly redirect: string;
  link?: string;
  verifier?: string;
  discovery?: OAuthDiscoveryState;
}

/** The client registration and the tokens that the gateway holds from an authorization server. */
export interface Grant {
  client?: StoredOAuthClientInformation;
  tokens?: StoredOAuthTokens;
  /** All the scopes that the gateway has requested. */
  scope?: string | undefined;
  login?: Login;
  /** The DPoP key to which the tokens are bound. */
  proofKey?: JWK;
}

export interface GrantStore {
  read(): Promise<Grant>;
  /** Lets `work` modify the grant, and stores the changes even if `work` throws. */
  change(work: (grant: Grant) => Promise<void>): Promise<void>;
}

export const linkKey = (name: string): string => `mcp-link-${name}`;

/** The link with which a person logs the gateways in to an import, until it has been used. */
export async function loginLink(mesh: Facade["mesh"], name: string): Promise<string | undefined> {
  return (await mesh.bucket(SECRET_BUCKET).get(linkKey(name)))?.value as string | undefined;
}

/** An in-memory store, for tokens that each gateway can obtain by itself. */
export function ownGrant(): GrantStore {
  const grant: Grant = {};
  return { read: async () => grant, change: (work) => work(grant) };
}

/**
 * A store on the broker for a person's login, which serves all gateways and outlives them.
 * @param terms the settings that the login was made for; with other settings, the gateway does not find it
 */
export function sharedGrant({ mesh, secrets }: Facade, name: string, terms: unknown): GrantStore {
  const bucket = mesh.bucket(SECRET_BUCKET);
  const load = async () => {
    const secret = await secrets.key(`mcp login ${hash("sha256", JSON.stringify(terms))}`);
    const key = `${loginLease(name)}-${hash("sha256", secret).slice(0, 8)}`;
    const { value, revision = 0 } = (await bucket.get(key)) ?? {};
    const grant = (value ? decrypt(secret, name, value as Uint8Array) : {}) as Grant;
    return { grant, save: () => bucket.put(key, encrypt(secret, name, grant), { revision }) };
  };
  return {
    read: async () => (await load()).grant,
    async change(work) {
      await using _ = await mesh.lease(loginLease(name));
      const { grant, save } = await load();
      const before = JSON.stringify(grant);
      try {
        await work(grant);
      } finally {
        if (JSON.stringify(grant) !== before) await save();
      }
    },
  };
}
