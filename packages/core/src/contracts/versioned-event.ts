import type { z } from "zod";
import { MeshError } from "../base/errors.ts";
import { asArriving } from "../wire/recorded.ts";
import { asserterFor } from "./declaration.ts";
import { isSchema, notSchema } from "./schema.ts";
import { token } from "../base/token.ts";
import { validate } from "./validate.ts";

/** Turns the data of one version of an event into that of the next one. Pure. */
// oxlint-disable-next-line typescript/no-explicit-any -- an upcaster names the shape that it knows was recorded
export type Upcast = (data: any) => unknown;

/** An event whose shape has changed since the first ones were recorded. */
export interface VersionedEvent<Schema extends z.ZodType = z.ZodType> {
  /** The version with which new events are recorded. A stored event without a version has version 1. */
  readonly version: number;
  readonly schema: Schema;
  /** An upgrade function for each old version that may still be stored: `{ 1: (data) => … }` converts version 1 to version 2. */
  readonly upcast: Readonly<Record<number, Upcast>>;
}

/** Declares one event type: either a schema, or a schema with a version and upgrade functions for older versions. */
export type EventSpec = z.ZodType | VersionedEvent;

/** The current schema of an event type. */
export type SchemaOf<Spec extends EventSpec> =
  Spec extends VersionedEvent<infer Schema> ? Schema : Spec extends z.ZodType ? Spec : never;

/** The stored form of an event. A missing version means version 1. */
export type RecordedEvent = readonly [type: string, data: unknown, version?: number];

/** The kinds of events that a contract knows, and how each is recorded and read. */
export class EventTypes {
  readonly #owner: string;
  readonly #types = new Map<string, VersionedEvent>();

  /**
   * Throws `INVALID_CONTRACT` if an event type is malformed.
   * @param owner names the contract in error messages, such as "Journal orders"
   */
  constructor(owner: string, specs: Readonly<Record<string, EventSpec>>) {
    this.#owner = owner;
    for (const [type, spec] of Object.entries(specs)) {
      token(`${owner}: event name`, type);
      this.#types.set(type, resolve(`${owner}: event ${type}`, spec));
    }
  }

  /**
   * Converts an event to its stored form, in the current version. Throws `INVALID_CONTRACT` for an event type that the contract does not
   * have, and `INVALID_INPUT` for data that does not match the schema.
   * @param parsed record the schema's parsed output instead of the given data
   */
  record(type: string, data: unknown, parsed = false): RecordedEvent {
    const known = this.#types.get(type);
    if (known === undefined) {
      throw new MeshError("INVALID_CONTRACT", `${this.#owner} has no event ${type}.`);
    }
    let given = data;
    let result = validate(known.schema, given);
    if (!result.success) {
      given = asArriving(data);
      if (given !== data) result = validate(known.schema, given);
    }
    if (!result.success) {
      const why = issues(result.error);
      throw new MeshError("INVALID_INPUT", `${this.#owner}: event ${type}: ${why}`, {
        details: result.error.issues,
      });
    }
    const kept = parsed ? result.data : given;
    return known.version === 1 ? [type, kept] : [type, kept, known.version];
  }

  /**
   * Upgrades the data of a stored event to the current version, and parses it. Throws `INCOMPATIBLE_EVENT`, which names the contract, the
   * event and its version.
   */
  read([type, data, version = 1]: RecordedEvent): unknown {
    const known = this.#types.get(type);
    if (known === undefined)
      throw this.#incompatible(type, version, "the contract has no such event");
    const current = version === known.version ? data : this.#upcast(known, type, data, version);
    const result = validate(known.schema, current);
    if (result.success) return result.data;
    throw this.#incompatible(type, version, issues(result.error), result.error);
  }

  /** @internal The current version, the schema and the upcasters of an event type. */
  specOf(type: string): VersionedEvent | undefined {
    return this.#types.get(type);
  }

  #upcast(known: VersionedEvent, type: string, data: unknown, version: number): unknown {
    if (!(version < known.version)) {
      const text = `the contract knows it up to version ${known.version}`;
      throw this.#incompatible(type, version, text);
    }
    let current = data;
    for (let from = version; from < known.version; from++) {
      const upcast = known.upcast[from];
      if (upcast === undefined) {
        throw this.#incompatible(type, version, `there is no upcaster from version ${from}`);
      }
      try {
        current = upcast(current);
      } catch (cause) {
        const why = cause instanceof Error ? cause.message : String(cause);
        const text = `the upcaster from version ${from} failed: ${why}`;
        throw this.#incompatible(type, version, text, cause);
      }
    }
    return current;
  }

  #incompatible(type: string, version: number, why: string, cause?: unknown): MeshError {
    const text = `${this.#owner}: a stored event ${type} of version ${version} cannot be read: ${why}.`;
    return new MeshError("INCOMPATIBLE_EVENT", text, { cause, details: { type, version } });
  }
}

/** Packs an event for the event list of a record. Avoids `undefined`, which would be encoded as null inside an array. */
export function packEvent([type, data, version = 1]: RecordedEvent): readonly unknown[] {
  if (version === 1) return data === undefined ? [type] : [type, data];
  return data === undefined ? [type, null, version, true] : [type, data, version];
}

/** The inverse of {@link packEvent}. Throws `BAD_MESSAGE` if the value is not a packed event. */
export function unpackEvent(packed: unknown): RecordedEvent {
  if (Array.isArray(packed)) {
    const [type, data, version, empty] = packed as [unknown, unknown, unknown, unknown];
    if (typeof type === "string") {
      if (version === undefined) return [type, data];
      if (Number.isSafeInteger(version) && (version as number) >= 1) {
        return [type, empty === true ? undefined : data, version as number];
      }
    }
  }
  throw new MeshError("BAD_MESSAGE", "Not a recorded event: it is not [type, data, version].");
}

function resolve(what: string, spec: EventSpec): VersionedEvent {
  const assert = asserterFor(what);
  if (isSchema(spec)) return { version: 1, schema: spec, upcast: {} };
  const { version, schema, upcast = {} } = (spec ?? {}) as Partial<VersionedEvent>;
  assert(isSchema(schema), `${notSchema(schema ?? spec)}, nor { version, schema, upcast }`);
  assert(Number.isSafeInteger(version) && version! >= 1, "needs a version, a whole number from 1");
  for (const [from, step] of Object.entries(upcast)) {
    const number = Number(from);
    assert(
      Number.isInteger(number) && number >= 1 && number < version!,
      `has an upcaster from ${from}, which leads to no version up to ${version}`,
    );
    assert(
      typeof step === "function",
      `has an upcaster from version ${from} that is not a function`,
    );
  }
  return { version: version!, schema: schema!, upcast };
}

function issues(error: z.ZodError): string {
  return error.issues
    .slice(0, 5)
    .map(({ path, message }) =>
      path.length > 0 ? `${path.map(String).join(".")}: ${message}` : message,
    )
    .join("; ");
}
