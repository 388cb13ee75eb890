import assert from "node:assert/strict";
import { inspect } from "node:util";
import { expect, it } from "vitest";
import { MeshError } from "../base/errors.ts";
import { failureFacts, withFacts } from "./failure-facts.ts";

class Declined extends Error {}

it.each([
  ["a MeshError", () => new MeshError("TIMEOUT", "Too late.")],
  ["a frozen error of a user", () => Object.freeze(new Declined("No."))],
  ["a plain object", () => ({ status: 503 })],
])("%s keeps its facts, and shows them to nobody", (_, make) => {
  const error = make();
  const looks = () => [inspect(error, { showHidden: true }), JSON.stringify(error)];
  const before = looks();
  expect(withFacts(error, { failedTask: "pack" })).toBe(error);
  withFacts(error, { hostFaultMs: 0 });
  expect(failureFacts(error)).toEqual({ failedTask: "pack", hostFaultMs: 0 });
  expect(looks()).toEqual(before);
  assert.deepEqual(error, make());
  expect(error).toStrictEqual(make());
  for (const other of [make(), structuredClone(error), Object.create(error)])
    expect(failureFacts(other)).toEqual({});
});

it.each([undefined, null, "declined", 503])("the thrown value %s has no facts", (thrown) => {
  expect(failureFacts(withFacts(thrown, { isFinal: true }))).toEqual({});
});
