import { property } from "./error-cause.ts";
import { withoutSecrets } from "./secrets.ts";

/** Clients attach their whole request to an error, under names that no list could exclude. */
const LISTED = [
  "name",
  "message",
  "code",
  "status",
  "statusCode",
  "errno",
  "syscall",
  "retryable",
  "reason",
  "details",
  "hint",
  "error",
  "errors",
];
const MAX_DEPTH = 4;
const MAX_ITEMS = 10;

/** Copies what a log or a model may read of a thrown value: its listed fields, without secrets. */
export function errorFields(thrown: object, depth = 0): Record<string, unknown> {
  const copy = (value: unknown): unknown => {
    if (typeof value === "string") return withoutSecrets(value);
    if (typeof value !== "object" || value === null) return value;
    return depth < MAX_DEPTH ? errorFields(value, depth + 1) : "[nested]";
  };
  const fields: Record<string, unknown> = {};
  for (const name of LISTED) {
    const value = property(thrown, name);
    if (value === undefined || typeof value === "function") continue;
    fields[name] = Array.isArray(value) ? value.slice(0, MAX_ITEMS).map(copy) : copy(value);
  }
  return fields;
}
