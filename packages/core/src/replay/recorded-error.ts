import { isDeepStrictEqual } from "node:util";
import { isError, property } from "../base/error-cause.ts";
import { fromWireError, isMeshError, toMeshError, type WireError } from "../base/errors.ts";

/** What a `catch` block may read of an error. Texts other than the message and the codes are left out, because they may be secret. */
export interface RecordedError {
  readonly wire: WireError;
  /** The name of the error's class. A `MeshError` has none, because `wire` restores it. */
  readonly kind?: string;
  readonly fields?: object;
  /** Some of the error's properties were left out. */
  readonly isPartial?: boolean;
}

const CODES = new Set(["code", "type"]);
const MAX_FIELDS = 32;
const MAX_CODE_LENGTH = 100;

/** The classes of errors that this process has seen. JavaScript cannot look up a class by its name. */
const prototypes = new Map<string, object>(
  [Error, TypeError, RangeError, SyntaxError, AggregateError].map((one) => [
    one.name,
    one.prototype,
  ]),
);

export function recordError(error: unknown): RecordedError {
  const wire = toMeshError(error).toJSON();
  if (isMeshError(error)) return { wire };
  const kind = isError(error) ? error.constructor.name : typeof error;
  if (isError(error)) prototypes.set(kind, Object.getPrototypeOf(error) as object);
  const fields = fieldsOf(error, 2);
  const isKept = (key: string): boolean =>
    key === "name" || isDeepStrictEqual(property(fields, key), property(error as object, key));
  return {
    wire,
    kind,
    fields,
    isPartial: !isError(error) || "cause" in error || !Object.keys(error).every(isKept),
  };
}

/** Whether a `catch` block may treat the copy differently than the original. */
export function mayDiffer({ kind, isPartial }: RecordedError): boolean {
  return kind !== undefined && (isPartial === true || !prototypes.has(kind));
}

/** Returns a copy of a recorded error. It has the original's class if this process knows that class. */
export function copyError({ wire, kind, fields = {} }: RecordedError): unknown {
  const wrapped = fromWireError(wire);
  if (kind === undefined) return wrapped;
  if (kind === "string") return wire.cause?.message;
  const copy = Object.assign(wrapped.cause ?? wrapped, structuredClone(fields));
  return Object.setPrototypeOf(copy, prototypes.get(kind) ?? Error.prototype);
}

/** Copies numbers, booleans and codes, such as `status` and `response.status`. */
function fieldsOf(from: unknown, depth: number): object {
  if (typeof from !== "object" || from === null || ArrayBuffer.isView(from)) return {};
  const keys = Object.keys(from).filter((key) => !/^(_|cause$|errors$)/.test(key));
  const fields = keys.slice(0, MAX_FIELDS).flatMap((key): [string, unknown][] => {
    const value = property(from, key);
    const isCode = typeof value === "string" && CODES.has(key) && value.length <= MAX_CODE_LENGTH;
    if (isCode || typeof value === "number" || typeof value === "boolean") return [[key, value]];
    return value && typeof value === "object" && depth > 1 ? [[key, fieldsOf(value, 1)]] : [];
  });
  return Object.fromEntries(fields);
}
