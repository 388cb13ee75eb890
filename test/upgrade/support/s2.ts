// nats-server compresses its snapshots with S2, which is Snappy's framing format with one more kind
// of copy. Only the generator of fixtures decompresses, and the tests send uncompressed frames.
const MAGIC = Buffer.from("\xFF\x06\0\0S2sTwO", "latin1");
const COMPRESSED = 0;
const UNCOMPRESSED = 1;
const FRAME_BYTES = 65_536;

/** Reads the integers and byte strings of a buffer in turn. */
export class Cursor {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#bytes.length;
  }

  bytes(count: number): Buffer {
    return this.#bytes.subarray(this.#at, (this.#at += count));
  }

  /** A little-endian integer of this many bytes. */
  integer(width: number): number {
    return this.bytes(width).readUIntLE(0, width);
  }

  varint(): bigint {
    const byte = this.integer(1);
    return byte < 128 ? BigInt(byte) : BigInt(byte - 128) + 128n * this.varint();
  }
}

export function varint(value: bigint): number[] {
  return value < 128n ? [Number(value)] : [Number(value % 128n) + 128, ...varint(value / 128n)];
}

export function decompress(stream: Buffer): Buffer {
  const parts: Buffer[] = [];
  for (const input = new Cursor(stream); !input.isAtEnd;) {
    const type = input.integer(1);
    const afterChecksum = input.bytes(input.integer(3)).subarray(4);
    if (type === COMPRESSED) parts.push(decompressBlock(new Cursor(afterChecksum)));
    if (type === UNCOMPRESSED) parts.push(afterChecksum);
  }
  return Buffer.concat(parts);
}

function decompressBlock(input: Cursor): Buffer {
  const output = Buffer.alloc(Number(input.varint()));
  for (let end = 0, offset = 0; !input.isAtEnd;) {
    const tag = input.integer(1);
    const [kind, size] = [tag & 3, tag >> 2];
    if (kind === 0) {
      const length = 1 + (size < 60 ? size : input.integer(size - 59));
      end += input.bytes(length).copy(output, end);
      continue;
    }
    let length = size + 1;
    if (kind === 1) {
      const near = ((size >> 3) << 8) | input.integer(1);
      // An offset of 0 repeats the last one.
      length = near === 0 ? repeatLength(size & 7, input) : (size & 7) + 4;
      offset = near || offset;
    } else offset = input.integer(kind === 2 ? 2 : 4);
    for (const last = end + length; end < last; end++) output[end] = output[end - offset]!;
  }
  return output;
}

function repeatLength(code: number, input: Cursor): number {
  return code < 5 ? code + 4 : input.integer(code - 4) + [8, 260, 65_540][code - 5]!;
}

/** Frames bytes as an S2 stream without compressing them. */
export function frame(bytes: Buffer): Buffer {
  const parts: Buffer[] = [MAGIC];
  for (const input = new Cursor(bytes); !input.isAtEnd;) {
    const data = input.bytes(FRAME_BYTES);
    const header = Buffer.alloc(8, UNCOMPRESSED);
    header.writeUIntLE(data.length + 4, 1, 3);
    header.writeUInt32LE(maskedCrc32c(data), 4);
    parts.push(header, data);
  }
  return Buffer.concat(parts);
}

function maskedCrc32c(data: Buffer): number {
  let crc = ~0;
  for (const byte of data) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82_f6_3b_78 : 0);
  }
  return (((~crc >>> 15) | (~crc << 17)) + 0xa2_82_ea_d8) >>> 0;
}
