// The file format of llama.cpp, version 3: https://github.com/ggml-org/ggml/blob/master/docs/gguf.md

/** A value of the metadata. A number is written as an unsigned integer, and those of a list as signed ones. */
export type Metadata =
  | string
  | number
  | boolean
  | { readonly float: number }
  | { readonly texts: readonly string[] }
  | { readonly integers: readonly number[] };

/** Weights of 32 bits. The first dimension is the length of a row. */
export interface Tensor {
  readonly dimensions: readonly number[];
  readonly values: Float32Array;
}

const TYPE = { uint32: 4, int32: 5, float32: 6, bool: 7, string: 8, array: 9 };
const TENSOR_OF_FLOATS = 0;
const ALIGNMENT = 32;

/** The bytes of a model's file. */
export function encodeGguf(
  metadata: Readonly<Record<string, Metadata>>,
  tensors: Readonly<Record<string, Tensor>>,
): Buffer {
  const [keys, named] = [Object.entries(metadata), Object.entries(tensors)];
  const header = [Buffer.from("GGUF"), word(3), long(named.length), long(keys.length)];
  for (const [key, value] of keys) header.push(text(key), ...typed(value));
  const blocks: Buffer[] = [];
  for (const [name, { dimensions, values }] of named) {
    const offset = blocks.reduce((sum, block) => sum + block.length, 0);
    header.push(text(name), word(dimensions.length), ...dimensions.map(long));
    header.push(word(TENSOR_OF_FLOATS), long(offset));
    blocks.push(aligned([Buffer.from(values.buffer)]));
  }
  return Buffer.concat([aligned(header), ...blocks]);
}

function typed(value: Metadata): Buffer[] {
  if (typeof value === "string") return [word(TYPE.string), text(value)];
  if (typeof value === "number") return [word(TYPE.uint32), word(value)];
  if (typeof value === "boolean") return [word(TYPE.bool), Buffer.of(Number(value))];
  if ("float" in value) {
    return [word(TYPE.float32), Buffer.from(Float32Array.of(value.float).buffer)];
  }
  const [type, items] =
    "texts" in value
      ? [TYPE.string, value.texts.map(text)]
      : [TYPE.int32, value.integers.map(word)];
  return [word(TYPE.array), word(type), long(items.length), ...items];
}

function word(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

function long(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes;
}

function text(value: string): Buffer {
  const bytes = Buffer.from(value);
  return Buffer.concat([long(bytes.length), bytes]);
}

function aligned(parts: readonly Buffer[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return Buffer.concat(parts, Math.ceil(length / ALIGNMENT) * ALIGNMENT);
}
