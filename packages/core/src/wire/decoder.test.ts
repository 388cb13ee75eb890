import { Decoder, encode } from "@msgpack/msgpack";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";

import { sized } from "../../../../test/support/size.ts";
import { decode, type Cut } from "./decoder.ts";

const key = fc
  .string({ maxLength: 40 })
  .filter((text) => !/^(__proto__|constructor|prototype)$/.test(text));
const anyValue = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 5 },
    fc.constant(null),
    fc.boolean(),
    fc.nat(),
    fc.integer({ min: -32, max: 0 }),
    fc.maxSafeInteger(),
    fc.date({ noInvalidDate: true }),
    fc.uint8Array(),
    fc.double(),
    fc.string({ unit: "binary", maxLength: 300 }).filter((text) => !text.startsWith("\ufeff")),
    fc.array(tie("value"), { maxLength: 40 }),
    fc.dictionary(key, tie("value"), {
      maxKeys: 20,
      noNullPrototype: true,
    }),
  ),
})).value;

const view: Cut = (buffer, offset, length) => new Uint8Array(buffer, offset, length);
const read = (bytes: Uint8Array, to = bytes.length) => decode(bytes, 0, to, view);
const nested = (depth: number) => new Uint8Array(depth + 1).fill(0x91, 0, depth);

describe("decode", () => {
  it.each([{}, { forceFloat32: true }])(
    "gives what the library gives, with %o",
    async (options) => {
      await fc.assert(
        fc.property(anyValue, (value) => {
          const bytes = encode(value, options);
          expect(read(bytes)).toStrictEqual(new Decoder().decode(bytes));
        }),
        { numRuns: sized(300, 1_000) },
      );
    },
  );

  it("reads texts, lists and objects whose lengths need four bytes", () => {
    const list = Array.from({ length: 70_000 }, (_, n) => n);
    const value = ["ü".repeat(70_000), list, Object.fromEntries(list.map((n) => [`k${n}`, n]))];
    expect(JSON.stringify(read(encode(value)))).toBe(JSON.stringify(value));
  });

  it("reads a key that another program has written as a number", () => {
    expect(read(Uint8Array.of(0x81, 7, 1))).toStrictEqual({ 7: 1 });
  });

  it.each([0, 255, 256, 65_536])("cuts %i bytes out of the message, if it has them all", (size) => {
    const value = [new Uint8Array(size).fill(7), "after"];
    const message = Uint8Array.of(0, ...encode(value)).subarray(1);
    expect(read(message)).toStrictEqual(value);
    expect(() => read(message, message.length - 7)).toThrow("it ends too early");
  });

  it("reads a hundred lists in each other, and no more", () => {
    expect((read(nested(100)) as unknown[]).flat(Infinity)).toEqual([0]);
    expect(() => read(nested(101))).toThrow("deeper than 100 levels");
  });

  it.each([
    ["nothing", new Uint8Array(0)],
    ["half a number", Uint8Array.of(0xcd, 1)],
    ["half a text", Uint8Array.of(0xd9)],
    ["a list of four billion", Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff)],
    ["a list longer than the message", Uint8Array.of(0xdc, 0xff, 0xff, 0)],
    ["a value and a half", Uint8Array.of(1, 2)],
    ["objects as keys without end", new Uint8Array(100_000).fill(0x81)],
    ["the key __proto__", encode(JSON.parse('{"__proto__":1}'))],
  ])("refuses %s", (_name, bytes) => {
    expect(() => read(bytes)).toThrow(expect.objectContaining({ code: "BAD_MESSAGE" }));
  });
});
