import { MeshError, quote } from "../base/errors.ts";

/**
 * Throws `INVALID_CONTRACT` unless `spec` and each of its named `parts` is an object. The error tells JavaScript users, who have no type
 * check, which part is missing.
 * @param of names the contract in the error, such as `Agent a`
 */
export function assertParts(of: string, spec: unknown, parts: readonly string[] = []): void {
  if (typeof spec !== "object" || spec === null) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `${of}: its declaration is an object, not ${quote(spec)}.`,
    );
  }
  for (const part of parts) {
    const value = (spec as Record<string, unknown>)[part];
    if (typeof value === "object" && value !== null) continue;
    throw new MeshError("INVALID_CONTRACT", `${of}: ${part} is an object, not ${quote(value)}.`);
  }
}

/** Creates a check that throws `INVALID_CONTRACT` unless its condition holds. The error's message is `prefix`, followed by `text`. */
export function asserterFor(prefix: string): (condition: boolean, text: string) => void {
  return (condition, text) => {
    if (!condition) throw new MeshError("INVALID_CONTRACT", `${prefix} ${text}.`);
  };
}
