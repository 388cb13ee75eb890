import { MeshError, quote, toJson } from "@plexus/core";
import type { GivenAnswer } from "../log/protocol/commands.ts";

/** The answer to a call of a tool that the user answers: a value of its output schema, or why there is none. */
export type OutputAnswer<Value = unknown> =
  | { readonly output: Value; readonly error?: never }
  | { readonly error: string; readonly output?: never };

export function isOutputAnswer(answer: unknown): answer is OutputAnswer {
  return typeof answer === "object" && answer !== null && ("output" in answer || "error" in answer);
}

/** Converts an answer to the form that the conversation's owner accepts. Throws `INVALID_INPUT`. */
export function givenOutput(question: string, answer: OutputAnswer): GivenAnswer {
  const { output, error, ...others } = answer;
  const isError = typeof error === "string" && output === undefined;
  if (Object.keys(others).length > 0 || (error !== undefined && !isError)) {
    const text = `${quote(answer)} is not a valid answer. Answer { output }, or { error } with a text.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  try {
    return {
      question,
      approved: true,
      ...(isError ? { error } : { output: toJson(output ?? null) }),
    };
  } catch (cause) {
    throw new MeshError("INVALID_INPUT", "The output cannot be written as JSON.", { cause });
  }
}
