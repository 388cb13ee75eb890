import { verify, type KeyObject } from "node:crypto";
import { BoundedMap } from "../base/bounded.ts";
import { readCertificate, type Certificate, type Principal } from "./certificate.ts";
import type { KeyDirectory } from "./directory.ts";
import { SIGNATURE_BYTES, asBuffer, label, verifyingKey } from "./keys.ts";
import { Rejection } from "./rejection.ts";

export const TIME_BYTES = 6;
const MAX_KNOWN = 16_384;

/** Checks signatures against one version of a key directory. It needs no secret and no broker. */
export class Verifier {
  readonly directory: KeyDirectory;
  readonly #known = new BoundedMap<string, Certificate & { readonly key: KeyObject }>(MAX_KNOWN);

  constructor(directory: KeyDirectory) {
    this.directory = directory;
  }

  /**
   * Verifies a proof for these bytes and this purpose, and returns its signer. Throws `UNTRUSTED` unless the key was valid at the time that
   * the proof names.
   * @param storedAt the key must also have been valid at this time, because the holder of a revoked key can name any time
   */
  verify(
    purpose: string,
    bytes: Uint8Array,
    proof: Uint8Array,
    storedAt = 0,
  ): Principal & { readonly signedAt: number } {
    const { mesh, skewMs } = this.directory;
    const head = asBuffer(proof).subarray(0, -SIGNATURE_BYTES);
    const signed = Buffer.concat([label("proof", mesh, purpose), head, bytes]);
    const signer = this.signer(head.subarray(TIME_BYTES), signed, proof.subarray(-SIGNATURE_BYTES));
    if (signer instanceof Rejection) throw signer.toError("A record");
    const signedAt = head.readUIntBE(0, TIME_BYTES);
    const lapse = this.lapse(signer, Math.max(signedAt, storedAt) - skewMs);
    if (lapse) throw lapse.toError("A record");
    return { ...signer.principal, signedAt };
  }

  /** Returns the parsed certificate if a root has signed it and its key has made the signature, and otherwise a rejection. */
  signer(certificate: Buffer, signed: Uint8Array, signature: Uint8Array): Certificate | Rejection {
    const text = certificate.toString("latin1");
    let known = this.#known.get(text);
    if (known === undefined) {
      const read = readCertificate(this.directory, certificate);
      if (read === undefined) return new Rejection("forged");
      this.#known.set(text, (known = { ...read, key: verifyingKey(read.publicKey) }));
    }
    return verify(null, signed, known.key, signature) ? known : new Rejection("tampered");
  }

  /** Returns a rejection if the certificate is revoked or expired at `atMs`, and otherwise undefined. */
  lapse({ principal, keyId, rootId }: Certificate, atMs: number): Rejection | undefined {
    const { ended } = this.directory;
    const { name, expiresAt = Infinity } = principal;
    if (atMs >= Math.min(ended[keyId] ?? Infinity, ended[rootId] ?? Infinity)) {
      return new Rejection("revoked", name);
    }
    return atMs >= expiresAt ? new Rejection("expired", name) : undefined;
  }
}
