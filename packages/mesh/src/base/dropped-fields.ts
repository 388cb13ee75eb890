import {
  unknownFields,
  MeshError,
  fieldName,
  isMeshError,
  knownToSender,
  validate,
  type FieldPath,
} from "@plexus/core";
import type { z } from "zod";
import { nowMs } from "./clock.ts";
import type { Logger } from "./log.ts";
import { outsideSchema } from "./schema-issues.ts";

/** Each dropped field causes at most one warning in this period. */
const PERIOD_MS = 600_000;
/** The most dropped-field warnings per capability and period, so that a caller cannot flood the log with made-up field names. */
const MAX_WARNINGS = 20;
const MAX_PLACES = 1_000;
const NAMED = 5;
const MAX_NAME = 100;

/** Formats the first few field names for an error or log message. */
export function fieldNames(fields: readonly FieldPath[]): string {
  const names = [...new Set(fields.map((field) => fieldName(field).slice(0, MAX_NAME)))];
  return names.slice(0, NAMED).join(", ") + (names.length > NAMED ? " and others" : "");
}

/** The unknown input fields that one capability or command has dropped in the current warning period. */
interface Seen {
  readonly untilMs: number;
  readonly places: Set<string>;
  warnings: number;
}

const atOnce = (): boolean => true;
const seenBy = new WeakMap<Logger, Map<string, Seen>>();

/** An input, with the capability or command that received it. */
interface Parsing {
  readonly owner: string;
  readonly name: string;
  readonly schema: z.ZodType;
  readonly given: unknown;
  /** True to name each field only once in the life of the process. */
  readonly once?: boolean;
}

/**
 * Parses the input of a call or command. Throws `INVALID_INPUT` if it does not match, or has a
 * field that only the sender's contract knows. Warns of other fields that it drops.
 */
export function parseInput(
  log: Logger,
  parsing: Parsing,
  contentType: string | undefined,
): unknown {
  const { owner, name, schema, given } = parsing;
  const unknown = typeof given === "object" ? unknownFields(schema, given) : [];
  const isMeant = unknown.length === 0 ? undefined : knownToSender(contentType);
  const lost = isMeant ? unknown.filter(isMeant) : [];
  if (lost.length > 0) {
    const text = `${owner}.${name} has not run: the host's contract does not know the field ${fieldNames(lost)}. Start a host that knows it.`;
    throw new MeshError("INVALID_INPUT", text, { details: { mismatch: "fields" } });
  }
  const parsed = validate(schema, given);
  if (!parsed.success) throw outsideSchema(`${owner}.${name}`, parsed.error);
  if (unknown.length > 0) warnOfDropped(log, parsing, parsed.data);
  return parsed.data;
}

/** True if {@link parseInput} has refused a field, which another host may know. */
export function isUnknownField(error: unknown): boolean {
  return isMeshError(error, "INVALID_INPUT") && Object(error.details).mismatch === "fields";
}

/** Whether parsing dropped a field, at any depth. Runs on every event, so it reads no schema and builds no field paths. */
export function lacksField(given: unknown, parsed: unknown): boolean {
  return given !== parsed && findMissing(given, parsed, undefined, atOnce);
}

/** Logs a warning about input fields that the host's contract does not know. */
export function warnOfDropped(log: Logger, parsing: Parsing, parsed: unknown): void {
  const { owner, name, schema, given, once } = parsing;
  const seen = seenOf(log, `${owner}.${name}`, once ? Infinity : PERIOD_MS);
  const { places } = seen;
  if (seen.warnings >= MAX_WARNINGS) return;
  if (places.size >= MAX_PLACES) places.clear();
  const before = places.size;
  findMissing(given, parsed, "", (place) => places.add(place!).size >= MAX_PLACES);
  if (places.size === before) return;
  const unknown = unknownFields(schema, given); // ask the schema, because a transform may drop known fields
  if (unknown.length === 0) return;
  seen.warnings++;
  const text = `${owner}.${name} runs without a part of its input. The host's contract does not know the field ${fieldNames(unknown)}.`;
  log.warn({ agent: owner, capability: name }, text);
}

function seenOf(log: Logger, name: string, periodMs: number): Seen {
  const all = seenBy.getOrInsertComputed(log, () => new Map());
  const now = nowMs();
  if (now >= (all.get(name)?.untilMs ?? 0)) {
    all.set(name, { untilMs: now + periodMs, places: new Set(), warnings: 0 });
  }
  return all.get(name)!;
}

/**
 * Calls `found` for each field of `given` that `parsed` lacks, until `found` returns true. `place` is the field path so far; if it is
 * undefined, no paths are built.
 */
function findMissing(
  given: unknown,
  parsed: unknown,
  place: string | undefined,
  found: (place: string | undefined) => boolean,
): boolean {
  if (typeof given !== "object" || given === null || given === parsed) return false;
  if (Array.isArray(given) || given instanceof Map || given instanceof Set) {
    const [all, kept] = [listOf(given), listOf(parsed)];
    for (let i = 0; i < all.length; i++)
      if (findMissing(all[i], kept[i], place, found)) return true;
    return false;
  }
  if (ArrayBuffer.isView(given)) return false;
  const fields = given as Record<string, unknown>;
  for (const key in fields) {
    const kept = (parsed as Record<string, unknown> | null | undefined)?.[key];
    const field = fields[key];
    if (field === kept || field === undefined) continue;
    const inner = place === undefined ? undefined : `${place}.${key}`;
    if (kept === undefined && found(inner)) return true;
    if (findMissing(field, kept, inner, found)) return true;
  }
  return false;
}

function listOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return value instanceof Map || value instanceof Set ? [...value.values()] : [];
}
