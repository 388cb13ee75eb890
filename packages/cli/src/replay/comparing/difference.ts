import type { LabelledCall, ReplayStep } from "@plexus/assistant";
import { parseModelJson } from "@plexus/llm";
import { callKey } from "@plexus/mesh";
import { changedFields } from "./fields.ts";

/** The outcome of one step: the calls that a model has made, and its text. */
export interface Decision {
  readonly text: string;
  readonly calls: readonly LabelledCall[];
  /** The reply has ended at its limit of tokens. */
  readonly cutOff?: true;
}

/**
 * How two decisions differ, the gravest first. `cut`: only one is cut off. `tools`: other tools are called, or none. `input`: the same
 * tools get other input. `output`: structured answers have other values. `answer`: a judge finds that the texts differ in substance.
 * `wording`: the texts differ, and no judge was asked, which does not count as a change.
 */
export const KINDS = ["cut", "tools", "input", "output", "answer", "wording"] as const;

export type Difference = (typeof KINDS)[number] | "same";

/** One respect in which two decisions differ. Each has its own noise. */
export interface Aspect<Kind = (typeof KINDS)[number]> {
  readonly kind: Kind;
  /** The tool or the field, such as `search.query`. */
  readonly of: string;
}

/** How structured answers are compared. */
interface OutputRules {
  /** The JSON Schema of the assistant's `output`. */
  readonly schema?: object | undefined;
  /** Whether other sentences in a field count as other values. If not, they are left to a judge. */
  readonly countsProse?: boolean;
}

/** A text in a field is prose from this many words on. Shorter ones are taken for names and labels. */
const PROSE_WORDS = 4;

/** The risks that move a changed model step to the top of a replay's report, most serious first. */
export const RISKS = {
  "repeats-refused": "makes a call that was refused",
  "needs-approval": "new call needs approval",
  "was-refused": "the recorded call was refused",
  "had-approval": "the recorded call needed approval",
} as const;

export type Risk = keyof typeof RISKS;

export function isChange(difference: string): boolean {
  return difference !== "same" && difference !== "wording";
}

/** The gravest kind among the aspects. */
export function differenceOf(aspects: readonly Aspect[]): Difference {
  return KINDS.find((kind) => aspects.some((one) => one.kind === kind)) ?? "same";
}

/** Compares without a judge. The order of calls and of fields does not count. */
export function aspectsOf(one: Decision, other: Decision, rules: OutputRules = {}): Aspect[] {
  if (one.cutOff !== other.cutOff)
    return [{ kind: "cut", of: other.cutOff ? "the new reply" : "the earlier reply" }];
  const names = new Set([...one.calls, ...other.calls].map(({ name }) => name));
  if (names.size === 0) return answerAspects(one.text, other.text, rules);
  const aspects = [...names].flatMap((name): Aspect[] => {
    const inputsIn = ({ calls }: Decision) =>
      calls.filter((call) => call.name === name).map(({ input }) => input ?? {});
    const [before, after] = [inputsIn(one), inputsIn(other)];
    const more = after.length - before.length;
    if (more !== 0) return [{ kind: "tools", of: `${name} (${more > 0 ? "added" : "missing"})` }];
    return changedFields(before, after).map(({ path }) => ({ kind: "input", of: name + path }));
  });
  if (differenceOf(aspects) === "tools" || plain(one.text) === plain(other.text)) return aspects;
  return [...aspects, { kind: "wording", of: "the text beside calls" }];
}

function answerAspects(one: string, other: string, { schema, countsProse }: OutputRules): Aspect[] {
  if (plain(one) === plain(other)) return [];
  const wording: Aspect = { kind: "wording", of: "the text" };
  const [before, after] = [jsonIn(one), jsonIn(other)];
  const isStructured = (json: unknown) => (schema ? json !== undefined : typeof json === "object");
  if (!isStructured(before) && !isStructured(after)) return [wording];
  if (before === undefined || after === undefined) return [{ kind: "output", of: "the format" }];
  const declared = JSON.stringify(schema ?? {}); // has the values of enums, however long they are
  const isFreeText = (value: unknown) =>
    isProse(value) && !declared.includes(JSON.stringify(value));
  const aspects = changedFields([before], [after]).map(({ path, values }): Aspect =>
    !countsProse && values.length > 0 && values.every(isFreeText)
      ? wording
      : { kind: "output", of: `output${path}` },
  );
  return [...new Set(aspects)];
}

/** Marks the replayed model's tool calls that need approval, and those that a person has refused in this conversation. */
export function labelled(calls: readonly LabelledCall[], step: ReplayStep): LabelledCall[] {
  return calls.map(({ name, input }) => {
    const rule = step.candidate.tools.find((one) => one.name === name)?.approve;
    const { refused } = step.refused.find((one) => callKey(one) === callKey({ name, input })) ?? {};
    const approval = rule === true ? "needed" : "possible";
    return { name, input, ...(rule && { approval }), ...(refused && { refused }) };
  });
}

/** Lists the risks, such as a needed approval, of the tool calls that only the recorded or only the replayed reply makes. */
export function risksOf(recorded: Decision, candidate: Decision): Risk[] {
  const [added, dropped] = [onlyIn(candidate, recorded), onlyIn(recorded, candidate)];
  const needsApproval = added.some((one) => one.approval);
  const found: Record<Risk, boolean> = {
    "repeats-refused": added.some((one) => one.refused),
    "needs-approval": needsApproval,
    "was-refused": dropped.some((one) => one.refused),
    "had-approval": !needsApproval && dropped.some((one) => one.approval && !one.refused),
  };
  return (Object.keys(RISKS) as Risk[]).filter((risk) => found[risk]);
}

/** Ranks a changed step for the report, highest first: by its most serious risk, then the kind of difference, then user rating. */
export function urgencyOf(
  difference: Difference,
  risks: readonly Risk[],
  isRated: boolean,
): number {
  const all = Object.keys(RISKS);
  const gravest = risks.length === 0 ? 0 : all.length - all.indexOf(risks[0]!);
  return gravest * 100 - KINDS.findIndex((kind) => kind === difference) * 2 + Number(isRated);
}

/** Returns the tool calls of the first decision that `other` lacks. */
export function onlyIn({ calls }: Decision, other: Decision): LabelledCall[] {
  const left = other.calls.map(callKey);
  return calls.filter((call) => {
    const at = left.indexOf(callKey(call));
    return at < 0 || left.splice(at, 1).length === 0;
  });
}

export function jsonIn(text: string): unknown {
  try {
    return parseModelJson(text);
  } catch {
    return undefined;
  }
}

function plain(text: string): string {
  return text.trim().replaceAll(/\s+/g, " ");
}

export function isProse(value: unknown): boolean {
  if (typeof value !== "string") return false;
  // U+3002 is the full stop of scripts without spaces.
  return value.split(/\s+/).length >= PROSE_WORDS || value.includes("\u3002");
}
