import { sign, type KeyObject } from "node:crypto";
import { BoundedMap } from "../base/bounded.ts";
import { MeshError } from "../base/errors.ts";
import { readCertificate, type Certificate } from "./certificate.ts";
import type { KeyDirectory } from "./directory.ts";
import { readKeyring, scopeKey, type Keyring } from "./keyring.ts";
import { bytesOf, label, publicKeyOf, signingKey } from "./keys.ts";
import { TIME_BYTES, Verifier } from "./verifier.ts";

/** The contents of an identity file. */
interface IdentityFields {
  readonly format: 1;
  /** The secret key for signing messages. It is separate from the nkey, which signs whatever a broker asks it to. */
  readonly signingSecret: string;
  readonly wrappingKey: string;
  readonly certificate: string;
  readonly keyring: string;
}

const BEGIN = "-----BEGIN PLEXUS IDENTITY-----";
const END = "-----END PLEXUS IDENTITY-----";
const MAX_KEYS = 4_096;

export function writeIdentity(fields: IdentityFields): string {
  const text = Buffer.from(JSON.stringify(fields)).toString("base64");
  return `${BEGIN}\n${text.replaceAll(/.{1,76}/g, "$&\n")}${END}\n`;
}

/** A principal's keys, with one version of the key directory. */
export class Identity {
  readonly directory: KeyDirectory;
  readonly verifier: Verifier;
  readonly certificate: Certificate;
  /** The certificate in the form in which it is sent. */
  readonly certificateBytes: Buffer;
  readonly #fields: IdentityFields;
  readonly #keyring: Keyring;
  readonly #signingKey: KeyObject;
  readonly #keys = new BoundedMap<string, Buffer | undefined>(MAX_KEYS);

  /** Reads the identity from a text such as a credentials file. Undefined if there is none. Throws `INVALID_INPUT` if it is damaged. */
  static read(text: string): Identity | undefined {
    const begin = text.indexOf(BEGIN);
    if (begin < 0) return undefined;
    try {
      const body = text.slice(begin + BEGIN.length, text.indexOf(END));
      const fields = JSON.parse(Buffer.from(body, "base64").toString()) as IdentityFields;
      const keyring = readKeyring(Buffer.from(fields.keyring), fields.wrappingKey);
      if (fields.format === 1) return new Identity(fields, keyring);
    } catch {
      // Discard the parser's error, which may quote a secret.
    }
    throw new MeshError(
      "INVALID_INPUT",
      "The identity is damaged, or a newer Plexus has issued it. Issue it again.",
    );
  }

  private constructor(fields: IdentityFields, keyring: Keyring) {
    this.#fields = fields;
    this.#keyring = keyring;
    this.#signingKey = signingKey(fields.signingSecret);
    this.directory = keyring.directory;
    this.verifier = new Verifier(this.directory);
    this.certificateBytes = bytesOf(fields.certificate);
    const certificate = readCertificate(this.directory, this.certificateBytes);
    if (certificate?.publicKey !== publicKeyOf(fields.signingSecret)) {
      throw new MeshError("UNTRUSTED", "The key directory does not certify this identity.");
    }
    this.certificate = certificate;
  }

  /** Returns this identity with a keyring received from the broker, or unchanged if that keyring is not newer. Throws `UNTRUSTED`. */
  updated(bytes: Uint8Array): Identity {
    const { directory, grant } = readKeyring(bytes, this.#fields.wrappingKey, this.directory);
    if (directory.version <= this.directory.version) return this;
    return new Identity(this.#fields, { directory, grant });
  }

  /** Adopts the keyring of the identity that this one replaces, if that keyring is newer and fits this identity's root and role. */
  succeeding(earlier: Identity): Identity {
    const newer = earlier.directory.version > this.directory.version;
    const related = Object.hasOwn(earlier.directory.roots, this.certificate.rootId);
    const alike = earlier.certificate.principal.role === this.certificate.principal.role;
    const granted = Object.keys(earlier.#keyring.grant).length > 0;
    return newer && related && alike && granted
      ? new Identity(this.#fields, earlier.#keyring)
      : this;
  }

  /** Returns the encryption key of a scope in an epoch, or undefined if this role has no key for it. */
  key(scope: string, epoch: number): Buffer | undefined {
    const name = `${epoch} ${scope}`;
    if (!this.#keys.has(name)) this.#keys.set(name, scopeKey(this.#keyring.grant, scope, epoch));
    return this.#keys.get(name);
  }

  /** Signs bytes that already begin with a label, and returns the signature alone. */
  signature(labeled: Uint8Array): Buffer {
    return sign(null, labeled, this.#signingKey);
  }

  /** Signs bytes for a purpose. Returns a proof for {@link Verifier.verify}: the time, the certificate and the signature. */
  sign(purpose: string, bytes: Uint8Array, nowMs = Date.now()): Uint8Array {
    const head = Buffer.concat([Buffer.alloc(TIME_BYTES), this.certificateBytes]);
    head.writeUIntBE(nowMs, 0, TIME_BYTES);
    const signed = Buffer.concat([label("proof", this.directory.mesh, purpose), head, bytes]);
    return Buffer.concat([head, this.signature(signed)]);
  }
}
