import { sign, verify } from "node:crypto";
import { MeshError } from "../base/errors.ts";
import { entryOf, type KeyDirectory } from "./directory.ts";
import {
  asBuffer,
  box,
  bytesOf,
  derive,
  keyIdOf,
  label,
  publicKeyOf,
  signingKey,
  unbox,
  verifyingKey,
} from "./keys.ts";
import { ancestry } from "./scope.ts";

/** The encryption keys of a role: by scope, one for each epoch. */
export type Grant = Readonly<Record<string, readonly string[]>>;

/** The key directory and the encryption keys that the authority sends to one principal. */
export interface Keyring {
  readonly directory: KeyDirectory;
  readonly grant: Grant;
}

interface Signed {
  readonly body: string;
  /** The signature of each root, by the root's id. */
  readonly signatures: Readonly<Record<string, string>>;
}

const KEYRING = label("keyring");

/** Returns a scope's key in an epoch, derived from a wider scope's key if necessary. Undefined if the grant has neither. */
export function scopeKey(grant: Grant, scope: string, epoch: number): Buffer | undefined {
  let key: Buffer | undefined;
  for (const one of ancestry(scope)) {
    const held = entryOf(grant, one)?.[epoch];
    key = held === undefined ? key && derive(key, one) : bytesOf(held);
  }
  return key;
}

/** Encodes a keyring as JSON that the roots sign. The grant is encrypted with a key that only the authority and the principal have. */
export function writeKeyring(
  { directory, grant }: Keyring,
  wrappingKey: string,
  roots: readonly string[],
): Buffer {
  const secret = box(bytesOf(wrappingKey), KEYRING, Buffer.from(JSON.stringify(grant)));
  const body = JSON.stringify({ directory, grant: secret.toString("base64url") });
  const signed = Buffer.concat([KEYRING, Buffer.from(body)]);
  const signatures = Object.fromEntries(
    roots.map((root) => [
      keyIdOf(publicKeyOf(root)),
      sign(null, signed, signingKey(root)).toString("base64url"),
    ]),
  );
  return Buffer.from(JSON.stringify({ body, signatures } satisfies Signed));
}

/**
 * Decodes a keyring. Throws `UNTRUSTED` unless it is for this principal, and signed by a root that is still in use.
 * @param trusted the directory whose roots are trusted. Default: the keyring's own, as is right for an identity file.
 */
export function readKeyring(
  bytes: Uint8Array,
  wrappingKey: string,
  trusted?: KeyDirectory,
): Keyring {
  try {
    const { body, signatures } = JSON.parse(asBuffer(bytes).toString()) as Signed;
    const { directory, grant } = JSON.parse(body) as { directory: KeyDirectory; grant: string };
    const { roots, ended } = trusted ?? directory;
    const signed = Buffer.concat([KEYRING, Buffer.from(body)]);
    const vouched = Object.entries(roots).some(
      ([id, key]) =>
        ended[id] === undefined &&
        verify(null, signed, verifyingKey(key), bytesOf(signatures[id] ?? "")),
    );
    if (!vouched) throw new Error("no root key has signed it");
    const plain = unbox(bytesOf(wrappingKey), KEYRING, bytesOf(grant));
    return { directory, grant: JSON.parse(plain.toString()) as Grant };
  } catch (cause) {
    const text =
      "A key directory is refused: the mesh's authority has not made it for this principal.";
    throw new MeshError("UNTRUSTED", text, { cause });
  }
}
