import { createHash, hash, sign, verify, type KeyObject } from "node:crypto";
import { BoundedSet, MeshError, encodePayload } from "@plexus/core";
import { bytesOf, label, publicKeyOf, signingKey, verifyingKey } from "@plexus/core/keys";
import type { Notary, Signed } from "@plexus/core/pbft";
import type { GroupConfig } from "./group-config.ts";
import { readSecret } from "./keys.ts";

const REMEMBERED = 4_096;

/** Signs, verifies and hashes messages with Ed25519 and SHA-256, trusting only the keys in the group's configuration. */
export class KeyNotary implements Notary {
  readonly name: string;
  readonly #label: Buffer;
  readonly #secret: KeyObject;
  readonly #keys: ReadonlyMap<string, KeyObject>;
  readonly #onForged: () => void;
  /** A cache of verified signatures, because the same signature recurs in batches and proofs, and over each broker. */
  readonly #verified = new BoundedSet<string>(REMEMBERED);

  constructor({ id, keys, machine }: GroupConfig, key: string, onForged: () => void) {
    const secret = readSecret(key);
    const own = publicKeyOf(secret);
    const name = [...keys].find(([, one]) => one === own)?.[0];
    if (name === undefined)
      throw new MeshError(
        "UNAUTHORIZED",
        `No member of ${machine.name} has the public key ${own}. List it under replicas or clients, at every member.`,
      );
    this.name = name;
    this.#label = label("pbft", id);
    this.#secret = signingKey(secret);
    this.#keys = new Map([...keys].map(([member, one]) => [member, verifyingKey(one)]));
    this.#onForged = onForged;
  }

  sign<const Body extends { type: string }>(body: Body): Signed<Body> {
    const message = { ...body, from: this.name, signature: "" };
    const text = this.#signedText(message);
    message.signature = sign(null, Buffer.from(text), this.#secret).toString("base64url");
    this.#verified.add(text + message.signature);
    return message;
  }

  verify(message: Signed): boolean {
    const { from, signature } = message;
    const text = this.#signedText(message);
    if (this.#verified.has(text + signature)) return true;
    const key = this.#keys.get(from);
    const sound = key !== undefined && verify(null, Buffer.from(text), key, bytesOf(signature));
    if (sound) this.#verified.add(text + signature);
    else this.#onForged();
    return sound;
  }

  digest(value: unknown): string {
    return hash("sha256", encodePayload(inOrder(value)), "base64url");
  }

  #signedText(message: Signed): string {
    const bytes = encodePayload(inOrder({ ...message, signature: "" }));
    return createHash("sha256").update(this.#label).update(bytes).digest("base64url");
  }
}

/** Sorts fields by name for a canonical encoding. Canonical JSON is not used, because it would spell out every byte of a batch. */
function inOrder(value: unknown): unknown {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  if (Array.isArray(value)) return value.map(inOrder);
  const ordered: Record<string, unknown> = {};
  for (const key of Object.keys(value).toSorted())
    ordered[key] = inOrder((value as typeof ordered)[key]);
  return ordered;
}
