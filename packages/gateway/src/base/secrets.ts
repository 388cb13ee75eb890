import { hkdfSync, type KeyObject } from "node:crypto";
import { ignoring } from "@plexus/core";
import { newSecret, signingKey } from "@plexus/core/keys";
import type { Mesh } from "@plexus/mesh";

/** The bucket that stores the generated secret of gateways without a configured one, and the contracts that gateways have learned. */
export const SECRET_BUCKET = "gateway";

/** Derives keys that are the same in all replicas and different for each purpose. */
export class Secrets {
  /** True if the operator has configured a secret, so that deriving a key never needs the broker. */
  readonly given: boolean;
  readonly #mesh: Mesh;
  #root: string | undefined;

  constructor(mesh: Mesh, secret: string | undefined) {
    this.#mesh = mesh;
    this.#root = secret;
    this.given = secret !== undefined;
  }

  /** Derives the 32-byte key for a purpose. */
  async key(purpose: string): Promise<Buffer> {
    this.#root ??= await this.#stored();
    return Buffer.from(hkdfSync("sha256", this.#root, this.#mesh.mesh, purpose, 32));
  }

  /** Derives the Ed25519 private key for a purpose. */
  async signingKey(purpose: string): Promise<KeyObject> {
    return signingKey(await this.key(`ed25519 ${purpose}`));
  }

  async #stored(): Promise<string> {
    const bucket = this.#mesh.bucket(SECRET_BUCKET);
    for (;;) {
      const found = await bucket.get("secret");
      if (found) return found.value as string;
      await bucket.put("secret", newSecret(), { revision: 0 }).catch(ignoring("CONFLICT"));
    }
  }
}
