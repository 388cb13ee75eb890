import type { Question } from "./question.ts";

/** A predefined answer that a user interface can offer as a button. */
export interface QuestionChoice {
  readonly label: string;
  readonly answer: unknown;
}

interface Schema {
  readonly type?: unknown;
  readonly const?: unknown;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
}

const MAX_CHOICES = 6;
const APPROVES = /^(approved?|accept(ed)?|allow(ed)?|confirm(ed)?|ok)$/i;

/** Returns the answer buttons for a question, or none if it needs a form. @param by the value for an answer field named `by` */
export function choicesOf(
  { schema, value }: Pick<Question, "schema" | "value">,
  by: string,
): QuestionChoice[] {
  const { anyOf = [], properties = {}, required = [], enum: listed } = schema as Schema;
  const booleans = [schema as Schema, ...anyOf].filter((one) => one.type === "boolean");
  const isTaken = ({ answer }: QuestionChoice) =>
    booleans.some((one) => (one.const ?? answer) === answer);
  if (booleans.length > 0) return yesOrNo((yes) => yes).filter(isTaken);
  const values =
    listed ?? (anyOf.every((one) => "const" in one) ? anyOf.map((one) => one.const) : []);
  if (values.length > 0 && values.length <= MAX_CHOICES)
    return values.map((answer) => ({ label: String(answer), answer }));
  const verdict = Object.keys(properties).find(
    (name) => APPROVES.test(name) && properties[name]!.type === "boolean",
  );
  if (verdict === undefined) return [];
  // Fill other required fields from the question, because an answer may have to repeat a value such as an order id.
  const known: Record<string, unknown> = { ...(typeof value === "object" && value), by };
  const others = required.filter((name) => name !== verdict);
  if (
    !others.every((name) => typeof known[name] === "string" && properties[name]?.type === "string")
  )
    return [];
  return yesOrNo((yes) => ({
    ...Object.fromEntries(others.map((name) => [name, known[name]])),
    [verdict]: yes,
  }));
}

function yesOrNo(answer: (yes: boolean) => unknown): QuestionChoice[] {
  return [
    { label: "Approve", answer: answer(true) },
    { label: "Reject", answer: answer(false) },
  ];
}
