import { toMs } from "@plexus/core";
import { problemOf } from "../../base/json-schema-problem.ts";
import type { Note } from "./note.ts";
import type { Question, QuestionRule } from "./question.ts";

export function ruleFor(rules: readonly QuestionRule[], from: string): QuestionRule | undefined {
  return rules.find((one) => one.from === from) ?? rules.find((one) => one.from === "*");
}

/** Returns when and how a rule expires a question, unless its answer fails the question's schema. */
export function expiryByRule(
  rules: readonly QuestionRule[],
  { from, schema, askedAt }: Pick<Question, "from" | "schema" | "askedAt">,
): Note["expiry"] {
  const { expires, otherwise } = ruleFor(rules, from) ?? {};
  if (expires === undefined || (otherwise !== undefined && problemOf(schema, otherwise)))
    return undefined;
  return { at: askedAt + toMs(expires), otherwise };
}
