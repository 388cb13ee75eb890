// Schemas and helpers that the request parsers of all APIs share.
import { isDeeperJson, quote, tooDeep, tryParseJson } from "@plexus/core";
import type { JsonSchema } from "@plexus/llm";
import { z } from "zod";
import type { ChatTool } from "./dialect.ts";
import { BadParameter } from "./wire.ts";

export const UNHONOURED = "this gateway cannot honour it; leave it out";

/** A parameter that is accepted only with these values, because clients send the default explicitly. */
export const only = <T extends string | number | boolean>(...values: T[]) =>
  z.literal(values, UNHONOURED).nullish();
export const between = (min: number, max: number) => z.number().min(min).max(max).nullish();
/** A parameter that does not change the answer. */
export const ignored = z.unknown().optional();
export const jsonSchema = z.record(z.string(), z.unknown());
export const effort = z
  .enum(["none", "minimal", "low", "medium", "high", "xhigh", "max"])
  .nullish();

/** The fields that a function tool and a response format have in common. */
export const described = {
  name: z.string().min(1),
  description: z.string().nullish(),
  strict: z.boolean().nullish(),
};
type Described = z.output<z.ZodObject<typeof described>>;

/** A list, or a text that stands for a list of one. */
export function listOf<S extends z.ZodType>(item: S, ofText: (text: string) => object) {
  return z.preprocess(
    (given) => (typeof given === "string" ? [ofText(given)] : given),
    z.array(item, "expected a text or a list"),
  );
}

/** The error setting for a union by `type`. Its message names the unsupported type. */
export function unknownType(what: string, advice: string) {
  return {
    error: ({ input }: { input?: unknown }) => {
      const { type } = Object(input) as { type?: unknown };
      return `this gateway takes no ${what} of the type ${quote(type)}; ${advice}`;
    },
  };
}

/** Validates a value, and throws a `BadParameter` if it is invalid. `placeOf` maps a path in `value` to a path in the request. */
export function readAs<S extends z.ZodType>(
  schema: S,
  value: unknown,
  placeOf = (path: readonly PropertyKey[]) => path,
): z.output<S> {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const { path, message } = parsed.error.issues[0]!;
  throw new BadParameter(placeOf(path).join(".").slice(0, 200), message);
}

export function toolOf(
  { name, description, strict }: Described,
  input: JsonSchema | null | undefined,
): ChatTool {
  return {
    name,
    description: description ?? "",
    input: { type: "object", ...input },
    strict: strict === true,
  };
}

export function schemaOf({ description, schema }: Described & { schema: JsonSchema }): JsonSchema {
  return { ...(description && { description }), ...schema };
}

/** Parses a tool call's arguments. Invalid JSON, which a model may have written, stays a string. */
export function inputOf(text: string): unknown {
  if (isDeeperJson(text)) throw tooDeep("The JSON in a tool call's arguments");
  return tryParseJson(text || "{}", text);
}

export function argumentsOf(input: unknown): string {
  return typeof input === "string" ? input : JSON.stringify(input);
}
