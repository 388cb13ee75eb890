import { describe, expect, test } from "vitest";
import { MeshError, fromWireError, overloaded, toMeshError } from "../base/errors.ts";
import { pushbackMs, pushbackOf } from "./pushback.ts";

const told = (retryAfterMs: unknown, retryable = true) =>
  new MeshError("MODEL_FAILED", "busy", { details: { retryAfterMs }, retryable });
const wrappedAndSent = (cause: Error) =>
  fromWireError(toMeshError(new Error("no luck", { cause })).toJSON());

describe("an error wants to be asked later", () => {
  test.each([
    [new MeshError("RATE_LIMITED", "full"), { afterMs: undefined }],
    [new MeshError("OVERLOADED", "a handler's own"), undefined],
    [new MeshError("OVERLOADED", "the broker's", { details: 10_077 }), { afterMs: undefined }],
    [overloaded("full"), { afterMs: 0 }],
    [wrappedAndSent(wrappedAndSent(told(40))), { afterMs: 40 }],
    [wrappedAndSent(told(40, false)), undefined],
    [told(1_500.2), { afterMs: 1_501 }],
    [told("soon"), undefined],
    [told(Infinity), undefined],
    [told(-1), undefined],
    [told(5, false), undefined],
    [new MeshError("CONFLICT", "no luck"), undefined],
    [
      new MeshError("AGENT_FAILED", "x", { cause: new Error("y", { cause: told(7) }) }),
      { afterMs: 7 },
    ],
    [new MeshError("CONFLICT", "its own reason", { cause: told(7) }), undefined],
  ])("%s: %o", (error, pushback) => {
    expect(pushbackOf(error)).toEqual(pushback);
  });
});

describe("the time to wait", () => {
  const backoff = { firstMs: 100, maxMs: 5_000, factor: 2 };
  const ms = (afterMs: number | undefined, times: number, leftMs = Infinity, random = 1) =>
    pushbackMs({ afterMs }, backoff, times, leftMs, () => random);

  test("grows as long as no refusal names one", () => {
    expect([1, 2, 3, 9].map((times) => ms(undefined, times))).toEqual([100, 200, 400, 5_000]);
  });

  test("is what was said and a little more, so that not everybody comes at once", () => {
    expect([ms(60_000, 9, Infinity, 0), ms(60_000, 9)]).toEqual([60_000, 66_000]);
    expect(ms(0, 9)).toBe(5_000); // a side that says "now" and refuses again is asked after a pause
  });

  test("ends before the deadline, and is none when that comes first", () => {
    expect(ms(undefined, 9, 1_000)).toBe(500);
    expect(ms(800, 9, 1_000)).toBe(900);
    expect([ms(2_000, 1, 1_000), ms(undefined, 1, 10)]).toEqual([undefined, undefined]);
  });
});
