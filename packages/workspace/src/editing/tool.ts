import { toJsonSchema, tryParseJson, type Duration } from "@plexus/core";
import { z } from "zod";

/** A tool in the form that `llm.run` and `modelAgent` accept. */
export interface EditorTool {
  readonly name: string;
  readonly description: string;
  readonly schema: Record<string, unknown>;
  readonly timeout?: Duration;
  check(input: unknown): { readonly value: unknown } | { readonly problem: string };
  run(input: unknown, context: Call): Promise<string>;
}

interface Call {
  readonly signal: AbortSignal;
  readonly key: string;
}

/** The timeout of tools that wait for tests, a merge or a vote. */
export const SLOW = { timeout: "15m" } as const;

/** Defines a tool that tolerates common mistakes in a model's input. See {@link repairToolInput}. */
export function editorTool<Shape extends z.ZodRawShape>(
  name: string,
  description: string,
  shape: Shape,
  run: (input: z.output<z.ZodObject<Shape>>, call: Call) => Promise<string>,
): EditorTool {
  const form = z.strictObject(shape);
  const { $schema: _, ...schema } = toJsonSchema(form, "input");
  return {
    name,
    description,
    schema,
    check(input) {
      const parsed = form.safeParse(repairToolInput(shape, input));
      if (parsed.success) return { value: parsed.data };
      const problem =
        typeof input === "string"
          ? "It is no valid JSON object: escape quotes and line breaks in texts."
          : z.prettifyError(parsed.error).slice(0, 1_000);
      return {
        problem: `${problem}\n${name} takes a JSON object { ${Object.keys(shape).join(", ")} }.`,
      };
    },
    run: (input, call) => run(input as z.output<z.ZodObject<Shape>>, call),
  };
}

/** Repairs a model's input: drops fields that are null, and parses numbers, booleans and lists that were sent as text. */
export function repairToolInput(shape: z.ZodRawShape, input: unknown): unknown {
  if (input && typeof input !== "object") return input;
  return Object.fromEntries(
    Object.entries(input ?? {})
      .filter(([, value]) => value !== null)
      .map(([key, value]) => [key, Object.hasOwn(shape, key) ? meant(shape[key]!, value) : value]),
  );
}

function meant(field: z.core.$ZodType, value: unknown): unknown {
  if (typeof value !== "string" || z.safeParse(field, value).success) return value;
  return tryParseJson(value, value);
}
