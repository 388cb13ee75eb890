import { toJson } from "@plexus/core";
import { expect, it } from "vitest";
import { errorsIn, withErrorTexts } from "./returned-errors.ts";

const error = Object.assign(new Error("down"), { toJSON: () => ({ token: "synthetic" }) });
const shown = { name: "Error", message: "DOWN" };

it.each<[string, unknown, unknown]>([
  ["itself", error, shown],
  ["twice in a list", [{ reason: error }, 1, error], [{ reason: shown }, 1, shown]],
  ["in a map and a set", new Map([["a", new Set([error])]]), { a: [shown] }],
  ["in a map of numbers", new Map([[1, error]]), [[1, shown]]],
  ["behind toJSON", { toJSON: () => ({ error }) }, { error: shown }],
])("only a message is left of an error that is returned %s", (_, output, expected) => {
  const json = toJson(output);
  expect(withErrorTexts(json, errorsIn(output), (one) => String(one.output).toUpperCase())).toEqual(
    expected,
  );
  expect(json).toEqual(toJson(output));
});
