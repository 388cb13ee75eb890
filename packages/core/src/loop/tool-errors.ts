import { inspect } from "node:util";
import { isError } from "../base/error-cause.ts";
import { errorFields } from "../base/error-fields.ts";
import { withoutSecrets } from "../base/secrets.ts";
import { jsonConverter, toJson } from "../json/to-json.ts";

/** Keeps a thrown client object, with its sockets and buffers, from filling the prompt. */
const INSPECTED = { depth: 2, maxArrayLength: 20, maxStringLength: 1_000, breakLength: Infinity };
const MAX_TEXT = 4_000;
/** Limits the depth, because causes can form a cycle. */
const MAX_CAUSES = 3;

/**
 * Describes a thrown value for a model, without secrets. Database and HTTP clients often throw
 * plain objects, which `String()` does not describe.
 */
export function errorText(error: unknown, depth = 0): string {
  if (typeof error !== "object" || error === null) return withoutSecrets(String(error));
  if (Array.isArray(error)) return errorText({ errors: error });
  const { message, ...fields } = errorFields(error);
  const hasMessage = typeof message === "string" && message !== "";
  if (!isError(error)) {
    if (!hasMessage) return inspect(fields, INSPECTED).slice(0, MAX_TEXT);
    if (Object.keys(fields).length === 0) return message;
    return `${message} ${JSON.stringify(toJson(fields))}`;
  }
  if (hasMessage) return message;
  // Node.js reports a refused connection as an AggregateError without a message.
  const { errors, cause } = error as { errors?: unknown; cause?: unknown };
  const causes: unknown[] = depth < MAX_CAUSES ? [errors ?? cause ?? []].flat() : [];
  const details = causes.length > 0 ? causes.map((one) => errorText(one, depth + 1)) : [];
  return [error.name, details.join("; ") || fields["code"]].filter(Boolean).join(": ");
}

/** Converts a tool's output to JSON. An `Error` in it keeps only its listed fields. */
export const outputJson: (output: unknown) => unknown = jsonConverter((value) =>
  isError(value) ? { ...errorFields(value), message: errorText(value) } : value,
);
