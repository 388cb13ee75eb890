import { hkdfSync, type KeyObject } from "node:crypto";
import { isMeshError } from "@plexus/core";
import { newSecret, signingKey } from "@plexus/core/keys";
import type { Mesh } from "@plexus/mesh";

/** Keeps the secret of gateways that were given none, and the contracts that they have learned. */
export const SECRET_BUCKET = "gateway";

/** Keys that all replicas have alike, another one for each purpose. */
export class Secrets {
  /** The operator has named a secret, so no key needs the broker. */
  readonly given: boolean;
  readonly #mesh: Mesh;
  #root: string | undefined;

  constructor(mesh: Mesh, secret: string | undefined) {
    this.#mesh = mesh;
    this.#root = secret;
    this.given = secret !== undefined;
  }

  /** 32 bytes. */
  async key(purpose: string): Promise<Buffer> {
    this.#root ??= await this.#stored();
    return Buffer.from(hkdfSync("sha256", this.#root, this.#mesh.mesh, purpose, 32));
  }

  /** A private key of Ed25519. */
  async signingKey(purpose: string): Promise<KeyObject> {
    return signingKey(await this.key(`ed25519 ${purpose}`));
  }

  async #stored(): Promise<string> {
    const bucket = this.#mesh.bucket(SECRET_BUCKET);
    for (;;) {
      const found = await bucket.get("secret");
      if (found) return found.value as string;
      await bucket.put("secret", newSecret(), { revision: 0 }).catch((error: unknown) => {
        if (!isMeshError(error, "CONFLICT")) throw error;
      });
    }
  }
}
