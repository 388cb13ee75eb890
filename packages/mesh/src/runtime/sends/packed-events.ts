// A handler often passes its event on. Its outbox then repeats what two topics hold already, and
// compressing it with that event as the dictionary leaves only what the handler has added.
import zlib from "node:zlib";
import { decodePayload, encodePayload } from "@plexus/core";
import type { EmittedEvent } from "./emitted-event.ts";

/** A smaller saving is not worth a write. */
const MIN_BYTES = 1_024;
/** Compressing this much blocks the process for a few milliseconds. */
const MAX_BYTES = 512 * 1_024;

export function isWorthPacking(bytes: number): boolean {
  return bytes >= MIN_BYTES && bytes <= MAX_BYTES;
}

/**
 * Returns undefined unless the record shrinks to a quarter. The broker appends the new record, and
 * frees the disk of the old one only when half of its file is deleted.
 * @param otherBytes the size of the rest of the record
 */
export function packEvents(
  events: readonly EmittedEvent[],
  dictionary: Uint8Array,
  otherBytes: number,
): Uint8Array | undefined {
  const bytes = events.reduce((sum, { payload }) => sum + payload.length, 0);
  if (!isWorthPacking(bytes)) return undefined;
  const plain = encodePayload(events);
  const params = { [zlib.constants.ZSTD_c_checksumFlag]: 1 };
  const options = { dictionary, params, pledgedSrcSize: plain.length };
  const packed = zlib.zstdCompressSync(plain, options);
  return packed.length + otherBytes <= (plain.length + otherBytes) / 4 ? packed : undefined;
}

/** Throws if the dictionary is not the one that the events were packed with. */
export function unpackEvents(packed: Uint8Array, dictionary?: Uint8Array): EmittedEvent[] {
  return decodePayload(zlib.zstdDecompressSync(packed, { dictionary })) as EmittedEvent[];
}
