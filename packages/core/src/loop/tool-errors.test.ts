import { runInNewContext } from "node:vm";
import { expect, it } from "vitest";
import { errorText, outputJson } from "./tool-errors.ts";

const cyclic: Record<string, unknown> = { status: 503 };
cyclic["self"] = cyclic;

it.each<[string, unknown, string]>([
  ["an Error", new Error("no stock", { cause: "hidden" }), "no stock"],
  ["an Error of another realm", runInNewContext('new Error("no stock")'), "no stock"],
  ["an Error without a message", Object.assign(new RangeError(), { code: "E1" }), "RangeError: E1"],
  ["several errors", new AggregateError([new Error("a"), "b"]), "AggregateError: a; b"],
  ["an object with a message", { message: "denied", code: 7, socket: {} }, 'denied {"code":7}'],
  ["an object without one", { error: { reason: "full" } }, "{ error: { reason: 'full' } }"],
  ["an object that contains itself", cyclic, "{ status: 503 }"],
  ["an object without a prototype", Object.create(null), "{}"],
  ["a text", "no stock", "no stock"],
])("a model can read %s that a tool throws", (_, thrown, text) => {
  expect(errorText(thrown)).toBe(text);
});

it("an error in a tool's output keeps its message and its code, and has no stack", () => {
  const error = Object.assign(new TypeError("row not found"), { code: 404n });
  expect(outputJson({ rows: new Map([["a", [error]]]) })).toEqual({
    rows: { a: [{ name: "TypeError", message: "row not found", code: "404" }] },
  });
});

const message = "amqp://mailer:heron@queue.example is closed";
const request = { headers: { "x-auth": "heron" }, body: "heron", toJSON: () => "heron" };

it.each<[string, unknown]>([
  ["a text", message],
  ["an Error", Object.assign(new Error(message), request)],
  ["several errors", new AggregateError([new Error(message), request])],
  ["an object with a message", { message, ...request }],
  ["an object without one", { error: { reason: message, ...request }, ...request }],
  ["a list", [message, request]],
])("a model reads neither a password nor a request in %s", (_, thrown) => {
  expect(errorText(thrown)).toContain("@queue.example is closed");
  expect(errorText(thrown)).not.toContain("heron");
});

it("an error in a tool's output has no request, even if it defines its own JSON", () => {
  expect(outputJson([Object.assign(new Error(message), request)])).toEqual([
    { name: "Error", message: "amqp://[hidden]@queue.example is closed" },
  ]);
});
