import {
  withoutSecrets,
  type ConversationCall,
  type Job,
  type PartPiece,
  type QuestionEntry,
  type ReplyPart,
  type TurnCost,
} from "@plexus/core";
import type { ConversationEvent, EventOf } from "../client/events.ts";
import { DEFAULT_SHOWN, narrowed, showsOutput, type Shown } from "../log/shown.ts";
import { withErrorTexts } from "../returned-errors.ts";
import { askTool } from "../tool-list.ts";
import { TOOL_FAILED, toolError, turnError } from "./customer-errors.ts";

/** The fields that are copied as they are. A type or a field that is not listed here or in {@link filtered} reaches no customer. */
const FIELDS: { readonly [Type in ConversationEvent["type"]]: readonly (keyof EventOf<Type>)[] } = {
  text: ["text"],
  part: [],
  retract: [],
  progress: ["call", "value", "from"],
  data: ["call", "part", "preceding"],
  message: ["id", "text", "attachments", "parts", "metadata", "whileBusy"],
  regenerate: ["id"],
  "turn-start": ["turn", "inputs", "regenerates", "continues", "metadata", "speaker"],
  steer: ["turn", "inputs"],
  reply: ["turn", "text", "finishReason", "userTools", "leftOut", "speaker", "ms"],
  question: ["turn", "id", "answerer", "reason", "outputSchema", "from", "speaker"],
  answer: ["id", "approved", "output", "error", "ended"],
  "tool-result": ["turn", "failed", "question", "approval", "written", "ms"],
  report: ["id", "assistant", "jobs"],
  job: [],
  handoff: ["turn", "from", "to", "back"],
  "turn-end": ["turn", "inputs", "status", "text", "output", "blocked", "leftOut", "speaker", "ms"],
  title: ["title", "generated"],
  feedback: ["turn", "rating", "comment"],
  rewind: ["id", "replaces"],
  withdrawal: ["inputs"],
  deleted: ["id", "restored"],
};

/**
 * An event as a customer gets it, or undefined if its type is not listed. The cost and the model are absent where they are hidden.
 * @param current the assistant's present setting, if it is known. It narrows the setting that the event was stored with.
 */
export function customerEvent(
  event: ConversationEvent,
  current: Shown | undefined,
): ConversationEvent | undefined {
  if (!Object.hasOwn(FIELDS, event.type)) return undefined;
  const present = current ?? DEFAULT_SHOWN;
  if (event.type === "progress" && !showsProgress(event, present)) return undefined;
  if (event.type === "part") {
    // A streamed piece has no stored `show`. Its host has already left out reasoning that the writing assistant hides.
    const [piece] = shownPart(event.piece, present, ({ tool }) => showsLive(tool, present));
    return piece && { type: "part", piece, position: event.position, at: event.at };
  }
  const shown = narrowed(event.show ?? DEFAULT_SHOWN, current);
  const fields = ["type", ...FIELDS[event.type], "position", "at"];
  return { ...pick(event, fields), ...filtered(event, shown) } as ConversationEvent;
}

/** The writing host names a tool only if its assistant shows the output. After a hand-off, the conversation's assistant must show it too. */
function showsLive(tool: string | undefined, shown: Shown): boolean {
  return tool !== undefined && showsOutput(shown, tool);
}

function showsProgress({ from, isShown, tool }: EventOf<"progress">, shown: Shown): boolean {
  return from ? shown.includes("colleagues") : (isShown ?? showsLive(tool, shown));
}

const call = (one: ConversationCall) => pick(one, ["id", "name", "input"]);

const question = (one: QuestionEntry) => ({
  ...pick(one, ["type", ...FIELDS.question]),
  call: call(one.call),
});

/** Builds the fields that depend on the `show` setting, or whose nested fields need an allowlist of their own. */
function filtered(event: ConversationEvent, shown: Shown): object {
  const cost = (one: TurnCost | undefined) =>
    one && shown.includes("cost")
      ? pick(one, ["inputTokens", "outputTokens", "costUsd", "unpriced"])
      : undefined;
  const costField = (one: TurnCost | undefined) => cost(one) && { cost: cost(one) };

  switch (event.type) {
    case "reply": {
      const model = shown.includes("model") && { model: event.model };
      const parts = event.parts && { parts: shownParts(event.parts, shown) };
      return { toolCalls: event.toolCalls.map(call), ...parts, ...model, ...cost(event) };
    }
    case "tool-result":
      return {
        call: call(event.call),
        output: shownOutput(event, shown),
        ...costField(event.cost),
      };
    case "question":
      return question(event);
    case "answer":
      if (shown.includes("staff")) return pick(event, ["by", "reason"]);
      return event.isUsersReason ? pick(event, ["reason"]) : {};
    case "report": {
      // A report is the late answer of an assistant that was asked as a tool.
      const text = showsOutput(shown, askTool(event.assistant)) ? event.text : "";
      return { text, waiting: event.waiting.map(call), ...costField(event.cost) };
    }
    case "job":
      return { job: { ...shownJob(event.job, shown), ...costField(event.job.cost) } };
    case "turn-end": {
      const error = event.error && { error: turnError(event.error, event.turn, shown) };
      return { questions: event.questions.map(question), ...error, ...cost(event) };
    }
    default:
      return {};
  }
}

function shownOutput(event: EventOf<"tool-result">, shown: Shown): unknown {
  const { failed, output, errors = [], jobs, diagnostic } = event;
  if (failed) return toolError(event, shown);
  if (!event.isShown && !showsOutput(shown, event.call.name)) return null;
  if (!jobs || !diagnostic) return withErrorTexts(output, errors, (one) => toolError(one, shown));
  // The results of these jobs quote an exception, or an error whose words are for operators.
  if (!shown.includes("diagnostics") || !shown.includes("exceptions")) return { jobs };
  const waited = output as { results: string };
  return { ...waited, results: withoutSecrets(waited.results) };
}

// oxfmt-ignore
const JOB_FIELDS = ["id", "parent", "kind", "name", "status", "assistant", "askedAt", "dueAt", "startedAt", "endedAt", "finishedAnyway"];

/** Customers see the calls of their own assistant anyway. The calls and the text of the assistants below it need `show.colleagues`. */
function shownJob(job: Job, shown: Shown): object {
  const showsOwn = job.parent === undefined || shown.includes("colleagues");
  const isOwnTool = job.parent === undefined && job.kind !== "assistant";
  const hasProgress = isOwnTool ? showsOutput(shown, job.name) : shown.includes("colleagues");
  const { fault, error: output } = job;
  const error = output && toolError({ output, ...(fault ?? { diagnostic: "JOB" }) }, shown);
  const showsError = (showsOwn && fault) || shown.includes("diagnostics");
  return pick({ ...job, error }, [
    ...JOB_FIELDS,
    ...(showsOwn ? ["input"] : []),
    ...(hasProgress ? ["progress"] : []),
    ...(showsError ? ["error"] : []),
  ]);
}

/** The types of parts and pieces that every customer gets. */
const ALWAYS = /^(?:text|call$|file$|data-|tool-input-|provider-call$)/;

type ProviderResult = Extract<ReplyPart, { type: "provider-result" }>;

function shownParts(parts: readonly ReplyPart[], shown: Shown): ReplyPart[] {
  const calls = parts.filter((one) => one.type === "provider-call");
  const hasOutput = ({ id }: ProviderResult) =>
    showsOutput(shown, calls.find((one) => one.id === id)?.name);
  return parts.flatMap((one) => shownPart(one, shown, hasOutput));
}

function shownPart<Part extends ReplyPart | PartPiece>(
  part: Part,
  shown: Shown,
  hasOutput: (result: ProviderResult) => boolean,
): Part[] {
  const { type } = part;
  if (part.type === "provider-result") {
    const instead = part.failed ? TOOL_FAILED : null;
    const output = hasOutput(part) ? part.output : instead;
    return [{ ...pick(part, ["type", "id", "failed"]), output } as Part];
  }
  if (type.startsWith("reasoning")) return shown.includes("reasoning") ? [part] : [];
  if (type.startsWith("source-")) return shown.includes("sources") ? [part] : [];
  if ("citations" in part && !shown.includes("sources"))
    return [pick(part, ["type", "length"]) as Part];
  return ALWAYS.test(type) ? [part] : [];
}

function pick(from: object, fields: readonly string[]): object {
  const picked: Record<string, unknown> = {};
  for (const field of fields) {
    const value = (from as Record<string, unknown>)[field];
    if (value !== undefined) picked[field] = value;
  }
  return picked;
}
