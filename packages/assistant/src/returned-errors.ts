import { types } from "node:util";
import { errorText, toJson, type ToolResultEntry } from "@plexus/core";
import { marksOf } from "./user-facing-error.ts";

type ReturnedError = NonNullable<ToolResultEntry["errors"]>[number];

/** Finds the errors in a tool's output, and the paths that they have once `toJson` has converted the output. */
export function errorsIn(output: unknown): ReturnedError[] {
  const found: ReturnedError[] = [];
  const ancestors = new Set<object>();
  const visit = (value: unknown, path: readonly string[]): void => {
    if (typeof value !== "object" || value === null || ancestors.has(value)) return;
    if (types.isNativeError(value) || value instanceof Error)
      return void found.push({ path, output: errorText(value), ...marksOf(value) });
    if (ArrayBuffer.isView(value) || Symbol.asyncIterator in value) return;
    ancestors.add(value);
    if ("toJSON" in value && typeof value.toJSON === "function") visit(value.toJSON(), path);
    else for (const [key, item] of fieldsOf(value)) visit(item, [...path, key]);
    ancestors.delete(value);
  };
  visit(output, []);
  return found;
}

function fieldsOf(value: object): [string, unknown][] {
  if (value instanceof Map && [...value.keys()].every((key) => typeof key === "string"))
    return [...(value as Map<string, unknown>)];
  return Object.entries(value instanceof Map || value instanceof Set ? [...value] : value);
}

/** Copies a JSON value, and leaves only a message of each error. The other fields of an error often hold a request with its headers. */
export function withErrorTexts(
  json: unknown,
  errors: readonly ReturnedError[],
  textOf: (error: ReturnedError) => string | undefined,
): unknown {
  if (errors.length === 0) return json;
  const root: Record<string, unknown> = { json: structuredClone(json) };
  for (const error of errors) {
    const path = ["json", ...error.path];
    const last = path.pop()!;
    const parent = path.reduce(
      (at, key) => Object(Object.hasOwn(at, key) ? at[key] : {}) as typeof root,
      root,
    );
    parent[last] = { name: "Error", message: textOf(error) ?? "" };
  }
  return root["json"];
}

/** Converts a value that customers get whatever `show` says. Of its errors, only a `UserFacingError` keeps its message. */
export function toCustomerJson(value: unknown): unknown {
  return withErrorTexts(toJson(value), errorsIn(value), (one) => one.userText);
}
