// The own path for plain values remembers keys and texts from message to message. So these tests give it long series of messages
// that are nearly alike, and compare each with @msgpack/msgpack. PLEXUS_SIM_SEED chooses other series.
import { inspect } from "node:util";
import { decode, encode } from "@msgpack/msgpack";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { sized } from "../../../../test/support/size.ts";
import { isMeshError } from "../base/errors.ts";
import { decodePayload, encodePayload } from "./codec.ts";

const key = fc.oneof(
  { weight: 8, arbitrary: fc.constantFrom("id", "a", "ab", "abc", "abd", "abcd", "abcdefgh") },
  fc.string({ unit: fc.constantFrom("a", "b"), maxLength: 33, size: "max" }),
  fc.constantFrom("", "0", "7", "ä", "toString", "length"),
);
const integer = fc
  .tuple(fc.nat(53), fc.integer({ min: -1, max: 1 }), fc.constantFrom(1, -1))
  .map(([bits, off, sign]) => sign * (2 ** bits + off));
const text = fc.oneof(
  fc.string({ unit: fc.constantFrom("a", "b", "B"), maxLength: 14 }),
  fc.string({ unit: "binary", maxLength: 70, size: "max" }),
  fc.constantFrom("\ufeffx", "한", "x".repeat(31), "x".repeat(256)),
);
const leaf = fc.oneof(
  { weight: 6, arbitrary: fc.oneof(integer, fc.double(), text, fc.boolean()) },
  fc.constantFrom(null, undefined),
);
const rare = fc.oneof(fc.uint8Array({ maxLength: 300 }), fc.date({ noInvalidDate: true }));
const { record } = fc.letrec((tie) => ({
  record: fc.dictionary(key, tie("value"), { maxKeys: 18, noNullPrototype: true }),
  value: fc.oneof(
    { maxDepth: 2 },
    { weight: 60, arbitrary: leaf },
    { weight: 6, arbitrary: tie("record") },
    { weight: 4, arbitrary: fc.array(tie("value"), { maxLength: 17 }) },
    rare,
  ),
}));
/** Changes of one message: other values for its keys, further keys, or fewer. */
const series = fc
  .tuple(record, fc.array(fc.dictionary(key, leaf, { maxKeys: 2 }), { minLength: 8 }))
  .map(([usual, changes]) =>
    [usual].concat(changes.map((change) => Object.assign({}, usual, change))),
  );

const reference = (value: unknown): Uint8Array => encode(value, { ignoreUndefined: true });

/** With its keys' order, which equality does not heed. */
const exactly = (value: unknown): string =>
  inspect(value, { depth: null, maxArrayLength: null, breakLength: Infinity });

function ifValid(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    if (isMeshError(error, "BAD_MESSAGE")) return undefined;
    throw error;
  }
}

const numRuns = sized(90, 300);

test("each message of a series is written and read as @msgpack/msgpack does it", async () => {
  await fc.assert(
    fc.property(series, fc.uint8Array({ maxLength: 5 }), (values, beside) => {
      for (const value of values) {
        const bytes = reference(value);
        expect(Buffer.compare(encodePayload(value), bytes)).toBe(0);
        const frame = Buffer.concat([beside, bytes, beside]);
        const read = decodePayload(frame, beside.length, beside.length + bytes.length);
        expect(exactly(read)).toBe(exactly(decode(bytes)));
      }
    }),
    { numRuns },
  );
});

test("a damaged message of a series is read as @msgpack/msgpack reads it, or refused", async () => {
  let compared = 0;
  await fc.assert(
    fc.property(series, fc.nat(), fc.nat(255), (values, position, byte) => {
      for (const bytes of values.map(reference)) {
        decodePayload(bytes);
        const damaged = bytes.with(position % bytes.length, byte);
        const read = ifValid(() => decodePayload(damaged));
        // Each has its own stand-in for bytes that are not UTF-8, and the library lacks our extensions.
        if (read === undefined || /\ufffd|\\ud|Map|Set|\dn\b/i.test(exactly(read))) continue;
        expect(exactly(read)).toBe(exactly(decode(damaged)));
        compared++;
      }
    }),
    { numRuns },
  );
  expect(compared).toBeGreaterThan(numRuns / 3);
});
