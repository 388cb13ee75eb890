import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { decodePayload, encodePayload } from "../wire/codec.ts";
import { causeLines } from "./error-cause.ts";
import { MeshError, fromWireError, isMeshError, toMeshError } from "./errors.ts";

function overTheWire(error: unknown): MeshError {
  return fromWireError(decodePayload(Uint8Array.from(encodePayload(toMeshError(error).toJSON()))));
}

const refused = Object.assign(new Error("connect ECONNREFUSED 127.0.0.1:9"), {
  code: "ECONNREFUSED",
  syscall: "connect",
});

describe("an error that has traveled", () => {
  test("still says why: the cause of what a handler threw, with its code", () => {
    const arrived = overTheWire(new TypeError("fetch failed", { cause: refused }));
    const thrown = arrived.cause as Error;
    expect(thrown).toBeInstanceOf(Error);
    expect(thrown).toMatchObject({ name: "TypeError", message: "fetch failed" });
    expect(thrown.cause).toMatchObject({ message: refused.message, code: "ECONNREFUSED" });
    expect(causeLines(arrived)).toStrictEqual(["connect ECONNREFUSED 127.0.0.1:9"]);
  });

  test("keeps the errors of an AggregateError, which itself may say nothing", () => {
    const v6 = Object.assign(new Error("connect ECONNREFUSED ::1:9"), { code: "ECONNREFUSED" });
    const both = Object.assign(new AggregateError([v6, refused]), { code: "ECONNREFUSED" });
    const arrived = overTheWire(new TypeError("fetch failed", { cause: both }));
    expect(causeLines(arrived)).toStrictEqual([
      "AggregateError: ECONNREFUSED",
      "- connect ECONNREFUSED ::1:9",
      "- connect ECONNREFUSED 127.0.0.1:9",
    ]);
    expect(((arrived.cause as Error).cause as AggregateError).errors).toHaveLength(2);
  });

  test("has Plexus errors among its causes as such", () => {
    const inner = new MeshError("BUDGET_EXCEEDED", "Nothing is left.");
    const { cause } = overTheWire(new MeshError("AGENT_FAILED", "No answer.", { cause: inner }));
    expect(isMeshError(cause, "BUDGET_EXCEEDED")).toBe(true);
  });

  test("tells the same when it travels once more", () => {
    const once = overTheWire(new Error("a", { cause: new RangeError("b", { cause: refused }) }));
    expect(overTheWire(once).toJSON()).toStrictEqual(once.toJSON());
  });

  test("carries no stack trace, and none of where it was rebuilt", () => {
    const error = toMeshError(new TypeError("outer", { cause: refused }));
    expect(JSON.stringify(error)).not.toContain(import.meta.filename);
    expect((overTheWire(error).cause as Error).stack).toBe("TypeError: outer");
  });
});

describe("no secret leaves with an error", () => {
  test.each([
    "nats://ada:hunter2@broker:4222",
    "postgres://ada:hunter2@db/orders refused",
    "https://example.com/v1?api_key=hunter2&x=1",
    `Authorization: Bearer hunter2${"x".repeat(20)}`,
    `Incorrect API key provided: sk-hunter2${"a1".repeat(10)}`,
  ])("%s", (text) => {
    const error = new MeshError("AGENT_FAILED", text, { cause: new Error(text, { cause: text }) });
    expect(JSON.stringify(error)).not.toContain("hunter2");
  });

  test("nor any value of an object that was thrown as a cause", () => {
    const cause = { config: { headers: { key: "hunter2" } }, password: "hunter2" };
    const wire = toMeshError(new Error("x", { cause })).toJSON();
    expect(wire.cause?.cause?.message).toBe("an object with config, password");
  });

  test("ordinary words stay", () => {
    const text =
      "password: Too short; Unexpected token: x; basic understanding of skeleton_names_in_code";
    expect(new MeshError("AGENT_FAILED", text).toJSON().message).toBe(text);
  });
});

describe("causes of every kind are harmless", () => {
  const loop: Error & { cause?: unknown } = new Error("one");
  loop.cause = new Error("two", { cause: loop });
  const throwing = new Proxy(
    {},
    {
      get: () => {
        throw new Error("no");
      },
      ownKeys: () => {
        throw new Error("no");
      },
    },
  );
  const { proxy: revoked, revoke } = Proxy.revocable({}, {});
  revoke();
  const endless = Object.defineProperty(new Error("endless"), "cause", {
    get: (): unknown => Object.create(endless) as unknown,
  });
  const wide = new AggregateError(
    Array.from({ length: 10_000 }, () => new AggregateError([refused], "x".repeat(1e6))),
  );

  test.each<[string, unknown]>([
    ["a cycle", loop],
    ["a text", new Error("x", { cause: "y".repeat(5_000_000) })],
    ["a symbol", new Error("x", { cause: Symbol("s") })],
    ["a huge object", new Error("x", { cause: Array.from({ length: 1e6 }, () => ({})) })],
    ["getters that throw", new Error("x", { cause: throwing })],
    ["a revoked proxy", new Error("x", { cause: revoked })],
    ["a chain without end", endless],
    ["ten thousand errors in one", wide],
  ])("%s", (_, thrown) => {
    const error = toMeshError(thrown);
    const bytes = encodePayload(error.toJSON()).length;
    expect(bytes).toBeLessThan(8_192 + 6_000);
    expect(causeLines(overTheWire(error)).join("").length).toBeLessThan(6_000);
  });

  test("whatever a peer sends as a cause", async () => {
    await fc.assert(
      fc.property(fc.anything({ withBigInt: true, withMap: true }), (cause) => {
        const error = fromWireError({ code: "TIMEOUT", message: "m", retryable: false, cause });
        expect(error.cause === undefined || error.cause instanceof Error).toBe(true);
        expect(encodePayload(error.toJSON()).length).toBeLessThan(20_000);
      }),
      { numRuns: 500, seed: 14 },
    );
  });
});
