import { execFileSync } from "node:child_process";
import { decode, encode } from "@msgpack/msgpack";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { ROOT, learn } from "./known-keys.ts";
import { decodePlain } from "./plain-decoder.ts";

const shapesOf = (key: string): number[] => learn(key, ROOT, true).shapes.map(({ count }) => count);

/** As if it had come for the 20,000th time. */
function readOften(value: object): void {
  const bytes = encode(value);
  const first = Object.keys(value)[0]!;
  // Where other tests have filled the table of keys, it begins anew after a while.
  while (learn(first, ROOT, true).text !== first);
  Object.assign(learn(first, ROOT, true), { shapes: [], unshaped: 19_999 });
  decodePlain(bytes);
}

/** With its keys' order, which equality does not heed. */
const exactly = (value: unknown): unknown => [value, JSON.stringify(value)];

const SIGNAL = {
  id: "01JZ8Q4M6T3V9K2D5XWBHN7RCE",
  a: 1,
  at: 1.5,
  aRatherLongNameOfThirtyOneBytes: "größer",
  factors: [{ name: "x", weight: -7 }],
  last: 0.25,
};

test("an object that comes often gets a shape, and is read as before", () => {
  const bytes = encode(SIGNAL);
  learn("id", ROOT, true).shapes = [];
  for (let n = 0; n < 20_000; n++) decodePlain(bytes);
  expect(shapesOf("id")).toEqual([6]);
  const read = decodePlain(encode(SIGNAL));
  expect(exactly(read)).toStrictEqual(exactly(SIGNAL));
  expect(Object.getPrototypeOf(read)).toBe(Object.prototype);
});

test("with any byte changed or cut off, a shape reads what the reference reads, or nothing", () => {
  readOften(SIGNAL);
  expect(shapesOf("id")).toEqual([6]);
  const bytes = encode(SIGNAL);
  const differences: string[] = [];
  for (let at = 0; at < bytes.length; at++) {
    for (const cut of [decodePlain(bytes, 0, at), decodePlain(bytes.slice(0, at))])
      if (typeof cut !== "symbol") differences.push(`cut at ${at}`);
    for (let byte = 0; byte < 256; byte++) {
      const changed = bytes.with(at, byte);
      const read = decodePlain(changed);
      const text = typeof read === "symbol" ? undefined : JSON.stringify(read);
      if (text === undefined || text.includes("\ufffd")) continue;
      if (text !== JSON.stringify(decode(changed))) differences.push(`${byte} at ${at}`);
    }
  }
  expect(differences).toEqual([]);
});

test("objects that begin like a shape and go on otherwise are read as they are", () => {
  const key = fc.constantFrom("a", "ab", "abc", "abcd", "abcde", "toString", "a-b");
  const leaf = fc.oneof(fc.nat(), fc.double(), fc.string(), fc.constant(null));
  const of = (value: fc.Arbitrary<unknown>) =>
    fc
      .dictionary(key, value, { minKeys: 1, maxKeys: 3, noNullPrototype: true })
      .map((rest) => Object.assign({ id: 1 }, rest));
  const object = of(fc.oneof(leaf, of(leaf)));
  const odd = object.map((one) => Object.assign(one, { ä: 1, 7: 2 }));
  fc.assert(
    fc.property(object, fc.array(fc.oneof(object, odd)), (usual, others) => {
      readOften(usual);
      for (const bytes of [usual, ...others].map((one) => encode(one)))
        expect(exactly(decodePlain(bytes))).toStrictEqual(exactly(decode(bytes)));
    }),
  );
});

test("shapes within shapes that differ at their last key are read once, and no deeper than others", () => {
  readOften({ inner: 1, usual: 1 });
  let value: unknown = 0;
  for (let depth = 0; depth < 80; depth++) value = { inner: value, other: depth };
  expect(decodePlain(encode(value))).toStrictEqual(value); // read twice at each level, it would never end
  for (let depth = 0; depth < 15; depth++) value = { inner: value, usual: depth };
  expect(decodePlain(encode(value))).toBeTypeOf("symbol");
});

test("keys that are no names get no shape", () => {
  readOften({ id: 1, '"]: process.exit(), ["': 2 });
  expect(shapesOf("id")).toEqual([]);
});

test("a process keeps a bounded number of shapes, and the newest among them", () => {
  const values = Array.from({ length: 260 }, (_, n) => ({ [`k${n}`]: n, b: 2 }));
  for (const value of values) readOften(value);
  expect(values.filter((_, n) => shapesOf(`k${n}`).length > 0).length).toBeLessThanOrEqual(256);
  expect(shapesOf("k259")).toEqual([2]);
  expect(decodePlain(encode(values))).toStrictEqual(values);
});

test("where Node may not generate code, objects are read without shapes", () => {
  const script = `
    const { decodePlain } = await import(${JSON.stringify(new URL("plain-decoder.ts", import.meta.url))});
    const bytes = Uint8Array.of(${encode(SIGNAL).join()});
    for (let n = 0; n < 21_000; n++) decodePlain(bytes);
    console.log(JSON.stringify(decodePlain(bytes)));`;
  const args = ["--disallow-code-generation-from-strings", "--input-type=module", "-e", script];
  expect(JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" }))).toEqual(SIGNAL);
});
