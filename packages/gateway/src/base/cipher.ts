import { box, unbox } from "@plexus/core/keys";

/** JSON that opens only with the same key and for the same owner. */
export function encrypt(key: Buffer, owner: string, value: unknown): Buffer {
  return box(key, Buffer.from(owner), Buffer.from(JSON.stringify(value)));
}

/** Throws for another key or owner. */
export function decrypt(key: Buffer, owner: string, bytes: Uint8Array): unknown {
  return JSON.parse(unbox(key, Buffer.from(owner), bytes).toString());
}
