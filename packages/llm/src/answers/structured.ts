import {
  JSON_FORM,
  MeshError,
  fromJson,
  isMeshError,
  toJsonSchema,
  longNumberProblem,
} from "@plexus/core";
import { z } from "zod";
import type { JsonSchema, ModelReply, ModelRequest } from "../base/model.ts";
import { parseAnswer } from "../providers/sent-request.ts";

/** The result of validating a value against a schema. */
export type Checked = { readonly value: unknown } | Problem;

interface Problem {
  readonly problem: string;
}

const MAX_PROBLEM = 1_000;

/** A zod schema for values that come as JSON: a Date as text in ISO 8601, a bigint as its digits, bytes as base64, a Map as an object. */
export class JsonForm {
  /** The JSON Schema that is sent to providers. */
  readonly schema: JsonSchema;
  readonly #zod: z.ZodType;
  readonly #described: JsonSchema;

  /** Throws `INVALID_CONTRACT` if JSON Schema cannot express the schema. `what` names the schema's owner in the message. */
  constructor(schema: z.ZodType, what: string) {
    this.#zod = schema;
    try {
      const { $schema: _dialect, ...described } = toJsonSchema(schema, "input");
      this.#described = described;
    } catch (error) {
      const text = `${what} has a schema that cannot be sent to a model as JSON Schema: ${(error as Error).message}`;
      throw new MeshError("INVALID_CONTRACT", text, { cause: error });
    }
    const nothing = schema.def.type === "void" || schema.def.type === "undefined";
    this.schema = nothing
      ? { type: "object", properties: {}, additionalProperties: false }
      : withoutForms(this.#described);
  }

  /** Validates a JSON value. Returns `given`, the zod schema's input, and `value`, its output. */
  read(json: unknown): { readonly given: unknown; readonly value: unknown } | Problem {
    const problem = longNumberProblem(this.#described, json);
    if (problem !== undefined) return { problem };
    try {
      const given = fromJson(this.#described, json);
      const parsed = this.#zod.safeParse(given);
      if (parsed.success) return { given, value: parsed.data };
      // Models send an empty object when they call a tool that has no arguments.
      const nothing = isEmpty(json) ? this.#zod.safeParse(undefined) : parsed;
      if (nothing.success) return { given: undefined, value: nothing.data };
      return { problem: z.prettifyError(parsed.error).slice(0, MAX_PROBLEM) };
    } catch (error) {
      if (isMeshError(error, "INVALID_INPUT")) return { problem: error.message };
      throw error;
    }
  }

  /** Reads an answer that should match the schema. */
  readText(text: string): Checked {
    let json: unknown;
    try {
      json = parseAnswer(text);
    } catch (error) {
      return { problem: `It is not JSON: ${(error as Error).message}` };
    }
    return this.read(json);
  }
}

/** The request that shows a model what is wrong with its answer. */
export function repairRequest(
  request: ModelRequest,
  reply: ModelReply,
  problem: string,
): ModelRequest {
  return {
    promptCache: false, // no later request will share this prefix
    ...request,
    messages: [
      ...request.messages,
      { role: "assistant", text: reply.text === "" ? "(nothing)" : reply.text },
      {
        role: "user",
        text: `Your answer does not match the schema. ${problem}\nAnswer again, with nothing but the corrected JSON.`,
      },
    ],
  };
}

/** Removes Plexus's own `JSON_FORM` keyword, because providers may reject unknown keywords. */
function withoutForms(schema: JsonSchema): JsonSchema {
  return JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === JSON_FORM && typeof value === "string" ? undefined : value,
  ) as JsonSchema;
}

function isEmpty(value: unknown): boolean {
  return typeof value === "object" && value !== null && Object.keys(value).length === 0;
}
