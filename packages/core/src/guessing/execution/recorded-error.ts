import { isError, property } from "../../base/error-cause.ts";
import { fromWireError, isMeshError, toMeshError, type WireError } from "../../base/errors.ts";

/** The stored form of an effect's error. Texts other than the message and the codes are left out, because they may be secret. */
export interface RecordedError {
  readonly wire: WireError;
  /** The name of the error's class. A `MeshError` has none, because `wire` restores it. */
  readonly kind?: string;
  readonly fields?: object;
}

const CODES = ["code", "type", "status", "statusCode"];
const MAX_FIELDS = 32;
const MAX_CODE_LENGTH = 100;

/** The classes of errors that this process has seen. JavaScript cannot look up a class by its name. */
const prototypes = new Map<string, object>(
  [TypeError, RangeError, SyntaxError, AggregateError].map((one) => [one.name, one.prototype]),
);

export function recordError(error: unknown): RecordedError {
  const wire = toMeshError(error).toJSON();
  if (isMeshError(error)) return { wire };
  const response = fieldsOf(property(error as object, "response"));
  const fields = { ...fieldsOf(error), ...(Object.keys(response).length > 0 && { response }) };
  // The message of any other value would list its texts.
  if (!isError(error)) return { wire: { ...wire, message: "" }, kind: typeof error, fields };
  const kind = error.constructor.name;
  prototypes.set(kind, Object.getPrototypeOf(error) as object);
  return { wire, kind, fields };
}

/** Returns a copy of a recorded error. It has the original's class if this process knows that class. */
export function copyError({ wire, kind, fields = {} }: RecordedError): unknown {
  const wrapped = fromWireError(wire);
  if (kind === undefined) return wrapped;
  if (kind === "string") return wire.cause?.message;
  if (kind === "number") return Number(wire.cause?.message);
  const copy = Object.assign(wrapped.cause ?? wrapped, structuredClone(fields));
  Object.setPrototypeOf(copy, prototypes.get(kind) ?? Error.prototype);
  // A getter would throw, because the copy lacks the private fields of its class.
  for (const key of gettersOf(copy))
    Object.defineProperty(copy, key, { value: property(copy, key) });
  return copy;
}

function gettersOf(from: object): string[] {
  const prototype = Object.getPrototypeOf(from) as object | null;
  if (prototype === null || prototype === Object.prototype) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(prototype));
  return [...own.flatMap(([key, one]) => ("get" in one ? key : [])), ...gettersOf(prototype)];
}

/** Copies numbers, booleans and codes. A code may come from a getter, as the `status` of a `Response` does. */
function fieldsOf(from: unknown): object {
  if (typeof from !== "object" || from === null) return {};
  const fields = [...CODES, ...Object.keys(from), ...gettersOf(from)]
    .slice(0, MAX_FIELDS)
    .flatMap((key) => {
      const value = property(from, key);
      const isCode =
        typeof value === "string" && CODES.includes(key) && value.length <= MAX_CODE_LENGTH;
      return isCode || typeof value === "number" || typeof value === "boolean"
        ? [[key, value] as const]
        : [];
    });
  return Object.fromEntries(fields);
}
