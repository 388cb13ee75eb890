import { MeshError } from "../base/errors.ts";
import { JSON_FORM, type JsonForm } from "./json-schema.ts";
import { parseTime, parseUtcTime } from "../base/time.ts";

/** An integer from JSON, kept as digits because a JavaScript number would round it. */
export class LongInteger {
  readonly digits: string;

  constructor(digits: string) {
    this.digits = digits;
  }
}

type Node = Readonly<Record<string, unknown>>;

/** The result of converting a value that does not match the schema. */
const NONE = Symbol("none");
const MAX_DEPTH = 100;

/**
 * Converts JSON to the values that a schema expects, such as dates and bigints: the inverse of how answers are written. `schema` comes from
 * `toJsonSchema`, in this or another process. Values that do not match are left unchanged, for the contract to refuse.
 * Throws `INVALID_INPUT` for a date that is not in ISO 8601, and for a {@link LongInteger} where the schema expects no bigint.
 */
export function fromJson(schema: unknown, value: unknown): unknown {
  return settle(new Reading(schema).read(schema, value, 0), "");
}

/**
 * Like {@link fromJson}, for an event, which every host must read alike and whose sender may not be
 * able to change it. A time without a zone is UTC. A {@link LongInteger} becomes a string of digits
 * unless the schema expects a bigint, or a number that keeps it.
 * @param onTooLong gets the digits of each integer that the schema's number would round
 */
export function fromEventJson(
  schema: unknown,
  value: unknown,
  onTooLong: (digits: string) => void,
): unknown {
  const integer: Dialect["integer"] = ({ type }, { digits }) => {
    const types = new Set([type].flat());
    const wantsNumber = types.has("number") || types.has("integer");
    if (!wantsNumber || types.has("string")) return digits;
    if (fitsNumber(digits)) return Number(digits);
    onTooLong(digits);
    return digits;
  };
  return withDigits(new Reading(schema, { time: parseUtcTime, integer }).read(schema, value, 0));
}

/** True if a number is written with these digits again. Equality is not enough, as 2^60 shows. */
export function fitsNumber(digits: string): boolean {
  return String(Number(digits)) === digits;
}

/** How to read the values whose meaning JSON leaves open. */
interface Dialect {
  time(text: string): Date;
  integer(schema: Node, value: LongInteger): unknown;
}

const INPUT: Dialect = { time: parseTime, integer: (_, value) => value };

class Reading {
  readonly #root: unknown;
  readonly #dialect: Dialect;

  constructor(root: unknown, dialect = INPUT) {
    this.#root = root;
    this.#dialect = dialect;
  }

  read(schema: unknown, value: unknown, depth: number): unknown {
    if (!isNode(schema) || depth > MAX_DEPTH) return value;
    const { $ref, anyOf, oneOf, allOf } = schema;
    if (typeof $ref === "string") return this.read(this.#find($ref), value, depth + 1);
    const choices = anyOf ?? oneOf;
    if (Array.isArray(choices)) {
      const choose = (given: unknown) => choices.find((one) => this.#fits(one, given, depth + 1));
      // Prefer an option that takes any digits, so that an id's type does not depend on its value.
      const plain = value instanceof LongInteger ? this.#dialect.integer({}, value) : value;
      const fitting = choose(plain) ?? choose(value);
      return this.read(fitting ?? onlyForm(choices), value, depth + 1);
    }
    if (Array.isArray(allOf)) {
      return allOf.reduce<unknown>((read, one) => this.read(one, read, depth + 1), value);
    }
    const form = schema[JSON_FORM] as JsonForm | undefined;
    if (form === "set" && Array.isArray(value)) {
      return new Set(value.map((item) => this.#element(schema["items"], item)));
    }
    if (form === "map") return this.#map(schema, value);
    if (form !== undefined) return scalar(form, value, this.#dialect);
    if (value instanceof LongInteger) return this.#dialect.integer(schema, value);
    if (Array.isArray(value)) {
      const { prefixItems, items } = schema;
      const first = Array.isArray(prefixItems) ? prefixItems : [];
      return value.map((item, at) => this.read(first[at] ?? items, item, depth + 1));
    }
    if (!isNode(value)) return value;
    const properties = isNode(schema["properties"]) ? schema["properties"] : {};
    const entries = Object.entries(value).map(([key, item]) => {
      const own = Object.hasOwn(properties, key) ? properties[key] : schema["additionalProperties"];
      return [key, this.read(own, item, depth + 1)];
    });
    return Object.fromEntries(entries) as unknown;
  }

  /** Reads an element of a Map or Set, whose schema has its own `$ref` definitions. */
  #element(schema: unknown, value: unknown): unknown {
    return new Reading(schema, this.#dialect).read(schema, value, 0);
  }

  #map({ additionalProperties: values, items }: Node, value: unknown): unknown {
    if (isNode(items) && Array.isArray(value) && value.every((pair) => Array.isArray(pair))) {
      const [key, item] = items["prefixItems"] as [unknown, unknown];
      return new Map(
        value.map((pair) => [this.#element(key, pair[0]), this.#element(item, pair[1])]),
      );
    }
    if (!isNode(value) || items !== undefined) return value;
    return new Map(Object.entries(value).map(([key, item]) => [key, this.#element(values, item)]));
  }

  /** Whether a value could match a schema. Used to choose among the options of a union. */
  #fits(schema: unknown, value: unknown, depth: number): boolean {
    if (!isNode(schema) || depth > MAX_DEPTH) return true;
    const { $ref, anyOf, oneOf, allOf, type, enum: values } = schema;
    if (typeof $ref === "string") return this.#fits(this.#find($ref), value, depth + 1);
    const choices = anyOf ?? oneOf;
    if (Array.isArray(choices)) return choices.some((one) => this.#fits(one, value, depth + 1));
    if (Array.isArray(allOf)) return allOf.every((one) => this.#fits(one, value, depth + 1));
    if (value instanceof LongInteger) value = this.#dialect.integer(schema, value);
    if ("const" in schema && schema["const"] !== value) return false;
    if (Array.isArray(values) && !values.includes(value)) return false;
    const form = schema[JSON_FORM] as JsonForm | undefined;
    if (form === "date" || form === "bigint" || form === "bytes") {
      return attempt(form, value, this.#dialect) !== NONE;
    }
    if (typeof type === "string" && !isOfType(type, value)) return false;
    if (!isNode(value)) return true;
    const properties = isNode(schema["properties"]) ? schema["properties"] : {};
    const required = Array.isArray(schema["required"]) ? schema["required"] : [];
    if (!required.every((name) => Object.hasOwn(value, name as string))) return false;
    return Object.entries(value).every(([key, item]) => {
      if (Object.hasOwn(properties, key)) return this.#fits(properties[key], item, depth + 1);
      return schema["additionalProperties"] !== false;
    });
  }

  #find(ref: string): unknown {
    let found = this.#root;
    for (const name of ref.split("/").slice(1)) {
      const key = decodeURIComponent(name).replaceAll("~1", "/").replaceAll("~0", "~");
      found = isNode(found) && Object.hasOwn(found, key) ? found[key] : undefined;
    }
    return found;
  }
}

/** Returns the only non-null option of a union, such as a nullable Date. It gives the best error for a value that fits no option. */
function onlyForm(choices: readonly unknown[]): unknown {
  const others = choices.filter((one) => !isNode(one) || one["type"] !== "null");
  return others.length === 1 ? others[0] : undefined;
}

function scalar(form: JsonForm, value: unknown, dialect: Dialect): unknown {
  const read = attempt(form, value, dialect);
  if (read !== NONE) return read;
  if (form === "date" && typeof value === "string") return dialect.time(value);
  return value;
}

function attempt(form: JsonForm, value: unknown, dialect: Dialect): unknown {
  if (form === "bigint") {
    if (value instanceof LongInteger) return BigInt(value.digits);
    if (Number.isSafeInteger(value)) return BigInt(value as number);
    return typeof value === "string" && /^-?\d+$/.test(value) ? BigInt(value) : NONE;
  }
  if (typeof value !== "string") return NONE;
  if (form === "date") {
    try {
      return dialect.time(value);
    } catch {
      return NONE;
    }
  }
  const bytes = Buffer.from(value, "base64");
  return bare(bytes.toString("base64")) === bare(value) ? new Uint8Array(bytes) : NONE;
}

/** Normalizes base64 or base64url to the standard alphabet, without padding. */
function bare(base64: string): string {
  return base64
    .replaceAll("-", "+")
    .replaceAll("_", "/")
    .replace(/(?<!=)=+$/, "");
}

/** Throws for any `LongInteger` that is left after conversion, because the schema expects no bigint there. */
function settle(value: unknown, path: string): unknown {
  if (value instanceof LongInteger) {
    const where = path === "" ? "" : ` at ${path.slice(1)}`;
    const text = `${value.digits.slice(0, 40)}${where} is more than a number of JavaScript keeps exactly. Write it as a text, in double quotes.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (Array.isArray(value)) value.forEach((item, at) => settle(item, `${path}.${at}`));
  else if (isNode(value)) {
    for (const [key, item] of Object.entries(value)) settle(item, `${path}.${key}`);
  } else if (value instanceof Map) {
    for (const [key, item] of value) {
      settle(key, path);
      settle(item, `${path}.${String(key)}`);
    }
  } else if (value instanceof Set) for (const item of value) settle(item, path);
  return value;
}

/** Replaces each `LongInteger` that the schema does not describe by its digits. */
function withDigits(value: unknown): unknown {
  if (value instanceof LongInteger) return value.digits;
  if (Array.isArray(value)) return value.map(withDigits);
  if (value instanceof Set) return new Set([...value].map(withDigits));
  if (value instanceof Map) return new Map(withDigits([...value]) as [unknown, unknown][]);
  if (!isNode(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, withDigits(item)]));
}

function isOfType(type: string, value: unknown): boolean {
  if (type === "array") return Array.isArray(value);
  if (type === "object") return isNode(value);
  if (type === "null") return value === null;
  if (type === "integer") return Number.isInteger(value);
  return typeof value === type;
}

function isNode(value: unknown): value is Node {
  if (typeof value !== "object" || value === null) return false;
  return Object.getPrototypeOf(value) === Object.prototype;
}
