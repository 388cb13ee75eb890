import { isDeepStrictEqual } from "node:util";
import { quote, raceSignal, toMeshError } from "@plexus/core";
import { askJudge, parseModelJson, type CallOptions, type Models } from "@plexus/llm";
import { assertFile } from "../../arguments/read-text.ts";
import { loadModule } from "../../arguments/load-module.ts";
import { UsageError } from "../../terminal/exit-codes.ts";
import type { Prompt } from "./prompt.ts";

/** The quality of an answer, from 0 to 1. The score is absent if there was nothing to check the answer against. */
export interface Verdict {
  readonly score?: number;
  readonly problem?: string;
}

export type Judge = (text: string, row: Prompt["row"], signal: AbortSignal) => Promise<Verdict>;

/** Loads the check that a module exports. Without a module, answers are compared with `expected`. */
export async function loadJudge(path: string | undefined): Promise<Judge> {
  if (path === undefined) return async (text, { expected }) => byExpectation(text, expected);
  await assertFile(path);
  const { default: main, check = main } = await loadModule(path);
  if (typeof check !== "function")
    throw new UsageError(
      `${path} exports no check. Write: export default (answer, { expected }) => answer === expected;`,
    );
  return async (text, row, signal) => {
    let said: unknown;
    try {
      said = await raceSignal(Promise.resolve((check as Judge)(text, row, signal)), signal);
    } catch (error) {
      return { score: 0, problem: `the check has thrown ${String(error)}` };
    }
    if (typeof said === "string") return { score: 0, problem: said };
    if (typeof said === "boolean" || (typeof said === "number" && said >= 0 && said <= 1))
      return { score: Number(said) };
    throw new UsageError(
      `The check of ${path} has returned ${quote(said)}. Return true, false, a score from 0 to 1, or a text that says what is wrong.`,
    );
  };
}

/** Has a model judge by a criterion, or else by agreement with `expected`. If the judge fails, the trial has its error. */
export function modelJudge(
  llm: Models,
  route: string,
  given: string | undefined,
  options: Pick<CallOptions, "budget" | "onCharge">,
): Judge {
  const criterion = given ?? "The answer agrees with the reference in substance.";
  return async (answer, { prompt: context, expected }, signal) => {
    if (given === undefined && expected === undefined) return {};
    const reference = typeof expected === "string" ? expected : JSON.stringify(expected);
    const question = { criterion, answer, context, reference };
    try {
      const { pass, reason } = await askJudge(llm, route, question, { ...options, signal });
      return pass ? { score: 1 } : { score: 0, problem: reason };
    } catch (error) {
      const { code, message } = toMeshError(error);
      return { error: code, problem: `the judge has failed: ${message}` };
    }
  };
}

function byExpectation(text: string, expected: unknown): Verdict {
  if (expected === undefined) return {};
  return matches(text, expected)
    ? { score: 1 }
    : { score: 0, problem: `expected ${JSON.stringify(expected)}` };
}

function matches(text: string, expected: unknown): boolean {
  if (typeof expected === "string" && expected.startsWith("{")) {
    try {
      return matches(text, JSON.parse(expected));
    } catch {
      // The text only begins like JSON, so compare it as plain text.
    }
  }
  if (typeof expected === "object") {
    try {
      if (isDeepStrictEqual(asTexts(parseModelJson(text)), asTexts(expected))) return true;
      if (text.includes("[")) return false;
    } catch {
      // The answer is not JSON, but an expected list may also name several right answers.
    }
    return Array.isArray(expected) && expected.some((one) => matches(text, one));
  }
  const words = folded(typeof expected === "string" ? expected : JSON.stringify(expected)).replace(
    /(?<=.)\.$/,
    "",
  );
  // Match whole tokens: "4" is not in "42", "-4" or "4.5", nor "valid" in "invalid". Scripts without case have no such boundaries.
  const before = /^\d/.test(words)
    ? String.raw`(?<!\d[.,]?|\p{LC}|\B-)`
    : /^\p{LC}/u.test(words)
      ? String.raw`(?<!\p{LC})`
      : "";
  const after = /\d$/.test(words)
    ? String.raw`(?![.,]?\d)`
    : /\p{LC}$/u.test(words)
      ? String.raw`(?!\p{LC})`
      : "";
  const literal = words.replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`);
  return new RegExp(before + literal + after, "u").test(folded(text));
}

/** Converts all scalars to strings for comparison, because a YAML file's numbers are read as strings. */
function asTexts(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value), (_, one: unknown) =>
    typeof one === "string" || (one && typeof one === "object") ? one : JSON.stringify(one),
  );
}

function folded(text: string): string {
  return text.normalize("NFKC").toLowerCase().replaceAll(/\s+/g, " ").trim();
}
