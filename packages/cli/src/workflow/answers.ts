import { fromJson, raceSignal, parseAnswer } from "@plexus/core";
import { localPerson, type Mesh } from "@plexus/mesh";
import { oneLine } from "../terminal/output.ts";
import { schemaText } from "../terminal/schema-text.ts";
import type { OutcomeOptions } from "./outcome-options.ts";

const LOOK_MS = 3_000;
const WORDS = new Map([
  ["any", "any text, or JSON"],
  ["string", "a text"],
  ["number", "a number"],
  ["integer", "a whole number"],
  ["bigint", "a whole number"],
  ["boolean", "true or false"],
  ["date-time", "a time, such as 2026-01-31T09:00Z"],
]);

/** Which answers a question takes, in words. Without a JSON Schema, all that is known is how answers are read. */
export function answersOf(schema: unknown): string {
  if (typeof schema !== "object" || schema === null) return "a text, or JSON";
  const { anyOf, enum: values } = schema as { anyOf?: unknown[]; enum?: unknown[] };
  if (anyOf) return anyOf.map(answersOf).join("; or ");
  if (values) return new Intl.ListFormat("en", { type: "disjunction" }).format(values.map(asTyped));
  const type = oneLine(schemaText(schema));
  return WORDS.get(type) ?? (/^[{[]|\[]$/.test(type) ? `JSON: ${type}` : type);
}

/** A word needs no quotes, unless it would be read as something else. */
function asTyped(value: unknown): string {
  const isWord =
    typeof value === "string" && /^[\w-]+$/.test(value) && parseAnswer(value) === value;
  return isWord ? value : oneLine(JSON.stringify(value));
}

/** What was typed, as the question takes it: a Date from ISO 8601, say. */
export function answerTo(schema: unknown, text: string): unknown {
  const answer = parseAnswer(text);
  try {
    return fromJson(schema, answer);
  } catch {
    return answer; // the question says why it is not taken, and stays open
  }
}

/** The schema of an open question, or of the only one. None if the state cannot be read: then answering says why. */
export async function schemaOf(
  interrupt: string | undefined,
  { executed, thread, signal }: OutcomeOptions,
): Promise<unknown> {
  const reading = raceSignal(executed.graph.getState(thread), AbortSignal.timeout(LOOK_MS));
  const state = await raceSignal(
    reading.catch(() => undefined),
    signal,
  );
  return state?.answerSchemas?.[interrupt ?? state.interrupts[0]?.id ?? ""];
}

/** Who answers at this terminal. */
export function answererIn(mesh: Mesh): { by: string } {
  return { by: mesh.principal?.name ?? localPerson() };
}
