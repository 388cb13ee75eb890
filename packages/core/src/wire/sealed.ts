import { MeshError } from "../base/errors.ts";

/** MessagePack never uses the first byte, so no frame or record begins like this. */
export const SEALED = Buffer.from("\xc1PXS\x01", "latin1");
const REFUSED = Buffer.from("\xc1PXR\x01", "latin1");

export function isSealed(bytes: Uint8Array): boolean {
  return begins(bytes, SEALED);
}

/** What takes the place of a stored message that is not believed. No reader can decode it; a dead letter keeps the original in it. */
export function refusedBytes(error: MeshError, original: Uint8Array): Uint8Array {
  return Buffer.concat([REFUSED, Buffer.from(`${error.message}\0`), original]);
}

/** Throws `UNTRUSTED` for bytes that were refused, or that are still sealed. */
export function demandUnsealed(bytes: Uint8Array): void {
  if (begins(bytes, REFUSED)) {
    throw new MeshError(
      "UNTRUSTED",
      Buffer.from(bytes.subarray(REFUSED.length, bytes.indexOf(0))).toString(),
    );
  }
  if (!isSealed(bytes)) return;
  const text =
    "The message is signed or encrypted, and this process has no identity. Name one in PLEXUS_CREDS or PLEXUS_IDENTITY.";
  throw new MeshError("UNTRUSTED", text);
}

function begins(bytes: Uint8Array, mark: Uint8Array): boolean {
  return bytes[0] === mark[0] && mark.every((byte, i) => bytes[i] === byte);
}

/** The principal that a client or an instance claims to be of: `risk-k3x9a0-1` is of `risk`. */
export function principalNameOf(sender: string): string {
  return sender.replace(/-[0-9a-z]{6}(?:-\d{1,5})?$/, "");
}

/** Frames whose signatures have proven the senders that their envelopes name. */
export const proven = new WeakSet<Uint8Array>();
