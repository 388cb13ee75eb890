import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";

const [NONCE, TAG] = [12, 16];

/** JSON that opens only with the same key and for the same owner. */
export function encrypt(key: Buffer, owner: string, value: unknown): Buffer {
  const nonce = randomBytes(NONCE);
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(Buffer.from(owner));
  const text = [cipher.update(JSON.stringify(value)), cipher.final()];
  return Buffer.concat([nonce, ...text, cipher.getAuthTag()]);
}

/** Throws for another key or owner. */
export function decrypt(key: Buffer, owner: string, bytes: Uint8Array): unknown {
  const nonce = bytes.subarray(0, NONCE);
  const cipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: TAG });
  cipher.setAAD(Buffer.from(owner)).setAuthTag(bytes.subarray(-TAG));
  const text = [cipher.update(bytes.subarray(NONCE, -TAG)), cipher.final()];
  return JSON.parse(Buffer.concat(text).toString());
}
