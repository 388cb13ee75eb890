import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { encodePayload } from "./codec.ts";
import { extendTrail, loopOf, packLineage, readLineage } from "./lineage.ts";

const LETTERS = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

/** The trail of messages to these names. */
function trailOf(names: readonly string[]): readonly string[] {
  let trail: readonly string[] = [];
  for (const name of names) trail = extendTrail(trail, name);
  return trail;
}

function repeat(names: readonly string[], times: number): string[] {
  return Array.from({ length: times }, () => names).flat();
}

describe("a trail", () => {
  test("names what messages were sent to, in their order", () => {
    const trail = trailOf(["desk.start", "ticks", "pricer.price"]);
    expect(trail).toEqual(["desk.start", "ticks", "pricer.price"]);
    expect(loopOf(trail)).toBeUndefined();
  });

  test("stays small: of a long chain it keeps the first name and the last ones", () => {
    const names = Array.from({ length: 5_000 }, (_, n) => `agent-${n}.work-${"x".repeat(200)}`);
    const trail = trailOf(names);
    expect(trail[0]).toMatch(/^agent-0\./);
    expect(trail.at(-1)).toMatch(/^agent-4999\./);
    expect(packLineage({ hops: 5_000, trail }).length).toBeLessThan(2_200);
  });

  test("shows a loop of up to twelve names, whatever was before it", async () => {
    const anyLoop = fc.uniqueArray(fc.constantFrom(...LETTERS), { minLength: 1 });
    await fc.assert(
      fc.property(anyLoop, fc.integer({ min: 2, max: 9 }), fc.nat(20), (names, times, before) => {
        const way = Array.from({ length: before }, (_, n) => `way-${n}`);
        expect(loopOf(trailOf([...way, ...repeat(names, times)]))).toEqual(names);
      }),
    );
  });

  test("shows a loop that passes one name twice, and forgets one that was left", () => {
    const names = ["ask", "plan", "ask", "write"];
    expect(loopOf(trailOf(repeat(names, 5)))).toEqual(names);
    expect(loopOf(trailOf([...repeat(names, 5), "read"]))).toBeUndefined();
  });
});

describe("a lineage", () => {
  test("arrives as it was sent", () => {
    const lineage = { hops: 990, trail: ["", "a.ask", "b.ask"] };
    expect(readLineage(packLineage(lineage))).toEqual(lineage);
  });

  test("of a stranger is read as far as it makes sense, and shows nothing that cannot be printed", async () => {
    const root = { hops: 0, trail: [] };
    expect(readLineage(Uint8Array.of(0xc1))).toEqual(root);
    expect(readLineage(encodePayload([-1, 2]).slice())).toEqual(root);
    const odd = readLineage(encodePayload([3, ["\u001b[2J", 7, "a.b"], "more"]).slice());
    expect(odd).toEqual({ hops: 3, trail: ["?", "?", "a.b"] });
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 60 }), (bytes) => void readLineage(bytes)),
    );
    await fc.assert(
      fc.property(fc.array(fc.jsonValue({ maxDepth: 2 }), { maxLength: 5 }), (values) => {
        fc.pre(!JSON.stringify(values).includes("__proto__")); // which cannot be encoded
        const { trail } = readLineage(encodePayload([1, ...values]).slice());
        loopOf(extendTrail(trail, "next"));
      }),
    );
  });
});
