import { hash, randomBytes } from "node:crypto";

/** A key for a caller, and its hash for the gateway's options. With 256 random bits, a fast hash protects it. */
export function createApiKey(): { readonly key: string; readonly hash: string } {
  const key = `pxk_${randomBytes(32).toString("base64url")}`;
  return { key, hash: hashOf(key) };
}

export function hashOf(key: string): string {
  return `sha256:${hash("sha256", key)}`;
}
