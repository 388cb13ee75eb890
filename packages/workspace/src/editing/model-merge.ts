import { MeshError, raceSignal, type Duration } from "@plexus/core";
import { z } from "zod";
import { regionsOf, type Overlap } from "../base/text-merge.ts";
import type { MergeInput, SemanticMerge } from "../client/conflict.ts";
import { clipped, inPlaceOfLines, withLf } from "./excerpts.ts";
import type { TreeTest } from "./findings.ts";
import { describeMergeLoss } from "./merge-loss.ts";

interface MergeCall {
  readonly agent?: string;
  readonly tenant?: string;
  readonly run?: string;
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
}

/** The model client that a merge uses. `Models` of plexus/llm implements it. */
export interface MergeModels {
  object(
    route: string,
    ask: { system: string; prompt: string; temperature: number; schema: z.ZodType },
    options: MergeCall,
  ): Promise<{ readonly object: unknown; readonly costUsd: number }>;
}

/** The report of why a model's merge of one file was accepted or rejected. */
export interface MergeProof {
  readonly path: string;
  readonly intents: { readonly ours: string; readonly theirs: string };
  /** True if the merge keeps both sides' additions and removals, and passes `validate`. */
  readonly kept: boolean;
  readonly tests: "passed" | "failed" | "not run";
  readonly accepted: boolean;
  readonly problem?: string;
  readonly costUsd: number;
}

/** Options of {@link modelMerge}. */
export interface ModelMergeOptions {
  /** Tests the workspace with the merge applied. The merge is rejected unless the tests pass. */
  readonly test?: TreeTest;
  /** Validates a merged file, for example with a parser. Throws to reject the merge. */
  readonly validate?: (text: string, path: string) => unknown;
  /** Options of each model call, such as its budget scopes and timeout. */
  readonly call?: MergeCall;
  readonly onProof?: (proof: MergeProof) => void;
}

const SYSTEM =
  "Two agents have changed the same lines of one file. You get the text as both found it (base), as each has it (ours, theirs), and " +
  "what each was about. Answer with the complete text that keeps what both want, in their own words, and change nothing else. " +
  "Lines in <before> and <after> only show the surroundings: leave them out.";
/** The model rewrites a file of up to this many characters whole. In a longer file it rewrites only the conflicting lines. */
const MAX_WHOLE = 8_000;
const MAX_OVERLAP = 32_000;
const MAX_OVERLAPS = 10;
const AROUND = 1_000;

/**
 * Creates the conflict strategy `semantic`, in which a model merges two changes of a file. An answer counts only if it passes
 * the checks. After an answer that loses something, the model is asked once more.
 */
export function modelMerge(
  models: MergeModels,
  route: string,
  options: ModelMergeOptions = {},
): Required<SemanticMerge> {
  const { test, validate, call = {}, onProof } = options;
  const schema = z.object({ text: z.string() });
  /** The reports of merges whose tests have not run yet, keyed by the conflicting path's record, as several merges may run at once. */
  const waiting = new WeakMap<MergeInput["clash"], MergeProof>();
  const either = (signal?: AbortSignal): AbortSignal =>
    AbortSignal.any([signal, call.signal].filter((one) => one !== undefined));
  return {
    async merge(input) {
      const { path, clash, intent = "not stated" } = input;
      const rivals = clash.theirs.commits.map((one) =>
        one.intent ? `${one.message} (${one.intent})` : one.message,
      );
      const intents = { ours: intent, theirs: rivals.join("; ") || "not stated" };
      const proof = {
        path,
        intents,
        kept: false,
        tests: "not run" as const,
        accepted: false,
        costUsd: 0,
      };
      const ask = async (question: string): Promise<string> => {
        const prompt = `File: ${path}\nOurs is about: ${intents.ours}\nTheirs is about: ${intents.theirs}\n\n${question}`;
        const answer = await models.object(
          route,
          { system: SYSTEM, prompt, schema, temperature: 0 },
          { ...call, signal: either(input.signal) },
        );
        proof.costUsd += answer.costUsd;
        return schema.parse(answer.object).text;
      };
      try {
        const text = await mergeFile(input, ask);
        await validate?.(text, path);
        waiting.set(clash, { ...proof, kept: true });
        return text;
      } catch (error) {
        onProof?.({ ...proof, problem: messageOf(error) });
        throw error;
      }
    },
    async check(tree, about) {
      let outcome: Pick<MergeProof, "tests" | "accepted" | "problem"> = {
        tests: "not run",
        accepted: true,
      };
      try {
        if (test) {
          const signal = either(about?.signal);
          const { passed, text } = await raceSignal(test(tree, signal), signal);
          if (typeof passed !== "boolean")
            throw new MeshError("INVALID_OUTPUT", "test must return { passed, text }.");
          outcome = passed
            ? { tests: "passed", accepted: true }
            : { tests: "failed", accepted: false, problem: clipped(text, 4_000) };
        }
      } catch (error) {
        outcome = { tests: "not run", accepted: false, problem: messageOf(error) };
      }
      for (const clash of about?.clashes ?? []) {
        const proof = waiting.get(clash);
        if (proof) onProof?.({ ...proof, ...outcome });
      }
      return outcome.accepted;
    },
  };
}

async function mergeFile(
  { path, base = "", ours, theirs }: MergeInput,
  ask: (question: string) => Promise<string>,
): Promise<string> {
  const fail = (why: string): never => {
    throw new MeshError("CONFLICT", `The merge of ${path} ${why}.`);
  };
  if (ours === undefined || theirs === undefined)
    return fail("cannot keep both sides: one has removed the file");
  const whole = [{ base, ours, theirs }];
  const regions = sizeOf(whole[0]!) <= MAX_WHOLE ? whole : (regionsOf(base, ours, theirs) ?? whole);
  const overlaps = regions.filter((one) => typeof one !== "string");
  if (overlaps.length > MAX_OVERLAPS || overlaps.some((one) => sizeOf(one) > MAX_OVERLAP))
    fail("is too large for a model");
  let merged = "";
  for (const [i, region] of regions.entries()) {
    if (typeof region === "string") {
      merged += region;
      continue;
    }
    const next = regions[i + 1];
    const question = blocks({
      ...(merged !== "" && { before: merged.slice(-AROUND) }),
      ...region,
      ...(typeof next === "string" && { after: next.slice(0, AROUND) }),
    });
    let text = await ask(question);
    const first = describeMergeLoss(text, region);
    if (first)
      text = await ask(
        `${question}\n\n${blocks({ refused: text })}\nThat answer was refused: ${first}.`,
      );
    const lost = first && describeMergeLoss(text, region);
    if (lost) fail(`drops what one of both wanted: ${lost}`);
    merged += inPlaceOfLines(region.theirs || region.ours, text);
  }
  return merged;
}

function blocks(texts: Readonly<Record<string, string>>): string {
  return Object.entries(texts)
    .map(([name, text]) => `<${name}>\n${withLf(text).toWellFormed()}</${name}>`)
    .join("\n\n");
}

function sizeOf({ base, ours, theirs }: Overlap): number {
  return Math.max(base.length, ours.length, theirs.length);
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
