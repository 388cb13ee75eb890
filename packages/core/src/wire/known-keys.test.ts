import { decode, encode } from "@msgpack/msgpack";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { decodePayload } from "./codec.ts";
import { encodePlain } from "./plain-encoder.ts";

const AS_REFERENCE = { read: true, written: true };

function compared(value: unknown): typeof AS_REFERENCE {
  const bytes = encode(value);
  return {
    read: JSON.stringify(decodePayload(bytes)) === JSON.stringify(decode(bytes)),
    written: Buffer.compare(encodePlain(value)!, bytes) === 0,
  };
}

test("a key that differs from the guess in one character, at any place and length, is not taken for it", () => {
  for (let length = 1; length <= 17; length++) {
    const usual = "k".repeat(length);
    for (let at = 0; at <= length; at++) {
      const other = `${usual.slice(0, at)}j${usual.slice(at + 1)}`;
      for (const key of [usual, usual, other, other])
        expect(compared({ [key]: "value" })).toEqual(AS_REFERENCE);
    }
  }
});

test("objects that share some keys are read and written alike, in any order", async () => {
  const key = fc.constantFrom(
    "",
    "a",
    "ab",
    "abc",
    "abcd",
    "ä",
    "0",
    "7",
    "toString",
    "a".repeat(15),
  );
  const of = (value: fc.Arbitrary<unknown>) => fc.dictionary(key, value, { noNullPrototype: true });
  const value = of(fc.oneof(fc.nat(), fc.array(of(fc.string()), { maxLength: 3 })));
  await fc.assert(
    fc.property(fc.array(value), (values) => {
      for (const one of values) expect(compared(one)).toEqual(AS_REFERENCE);
    }),
  );
});

test("a guessed key is not read beyond the end of a payload that is cut short", () => {
  const bytes = encode({ first: 1, secondAndLong: 2, third: "text" });
  for (let end = 1; end < bytes.length; end++) {
    decodePayload(bytes);
    expect(() => decodePayload(bytes, 0, end)).toThrow("it ends too early");
    expect(() => decodePayload(bytes.slice(0, end))).toThrow("it ends too early");
  }
});

test("more keys than are kept change nothing", () => {
  const values = Array.from({ length: 60_000 }, (_, n) => ({ id: n, [`key${n}`]: n }));
  expect(compared(values)).toEqual(AS_REFERENCE);
});
