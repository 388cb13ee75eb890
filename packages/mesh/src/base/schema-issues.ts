import { MeshError, ofOperation, type ErrorCode } from "@plexus/core";

interface ParseError {
  readonly issues: readonly { path: readonly PropertyKey[]; message: string }[];
}

/** Converts a failed schema parse to a `MeshError`, with the issues as its details. */
export function outsideSchema(what: string, error: ParseError, code: ErrorCode = "INVALID_INPUT") {
  return ofOperation(new MeshError(code, `${what}: ${explain(error)}`, { details: error.issues }));
}

/** Formats the first five issues of a failed parse on one line. */
export function explain(error: ParseError): string {
  return error.issues
    .slice(0, 5)
    .map(
      ({ path, message }) =>
        `${path.length > 0 ? `${path.map(String).join(".")}: ` : ""}${message}`,
    )
    .join("; ");
}
