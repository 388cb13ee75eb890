// Reads a CPU profile of a Go program. The field numbers are those of pprof's profile.proto.
import { gunzipSync } from "node:zlib";

type Field = number | Buffer;

/** Each distinct stack, as the names of its functions, with the number of its samples. */
export function stacksOf(gzipped: ArrayBuffer): { stack: string; samples: number }[] {
  const {
    2: samples = [],
    4: locations = [],
    5: functions = [],
    6: texts = [],
  } = fieldsOf(gunzipSync(gzipped));
  const names = new Map(
    functions.map(fieldsOf).map(({ 1: id, 2: name }) => [Number(id), String(texts[Number(name)])]),
  );
  const nameOf = (line: Field) => names.get(Number(fieldsOf(line)[1]));
  const frames = new Map(
    locations.map(fieldsOf).map(({ 1: id, 4: lines = [] }) => [Number(id), lines.map(nameOf)]),
  );
  return samples.map(fieldsOf).map(({ 1: ids = [], 2: values = [] }) => ({
    stack: ids
      .flatMap(numbersOf)
      .flatMap((id) => frames.get(id))
      .join(" "),
    samples: values.flatMap(numbersOf)[0]!,
  }));
}

function fieldsOf(message: Field): Record<number, Field[] | undefined> {
  const fields: Record<number, Field[]> = {};
  const cursor = { bytes: message as Buffer, at: 0 };
  while (cursor.at < cursor.bytes.length) {
    const [tag, value] = [varint(cursor), varint(cursor)];
    const hasLength = tag % 8 === 2;
    (fields[tag >> 3] ??= []).push(
      hasLength ? cursor.bytes.subarray(cursor.at, (cursor.at += value)) : value,
    );
  }
  return fields;
}

function numbersOf(field: Field): number[] {
  if (typeof field === "number") return [field];
  const numbers = [];
  for (const cursor = { bytes: field, at: 0 }; cursor.at < field.length;)
    numbers.push(varint(cursor));
  return numbers;
}

function varint(cursor: { bytes: Buffer; at: number }): number {
  for (let value = 0, scale = 1; ; scale *= 128) {
    const byte = cursor.bytes[cursor.at++] ?? 0;
    value += (byte % 128) * scale;
    if (byte < 128) return value;
  }
}
