import {
  allCalls,
  isPostponement,
  outcomeOfResult,
  approvalDecisionOn,
  toJson,
  checkCall,
  withinCallLimits,
  type ApprovalStatus,
  type CallOutcome,
  type ConversationCall,
  type LoopTool,
  type PlannedCall,
  type QuestionEntry,
  type ToolResultEntry,
} from "@plexus/core";
import type { UserOutput } from "@plexus/llm";
import { owedCalls, refusalText } from "../../log/deferred.ts";
import { POSTPONED_KEY, postponedEffect, sendsOfCall } from "./postponed-calls.ts";
import { requestOf } from "../../log/running-turn.ts";
import { MAX_QUESTIONS } from "../../log/state.ts";
import {
  callEffect,
  outcomeEffect,
  recordOf,
  replyEffect,
  resultOf,
} from "../../log/transcript.ts";
import { keepingSends } from "./call-sends.ts";
import { changeSince, forApproval } from "./approved-input.ts";
import { bindTool, type BoundTool } from "./bound-tool.ts";
import { bindNewCall } from "./call-gates.ts";
import { approvedKey, callKey, isSameCall, questionId } from "./call-key.ts";
import { limitsOf, runCall, type CallResult } from "./run-call.ts";
import { functionBounds, type TurnSetting } from "../context/setting.ts";
import { countToolCall, reportToolFailure } from "./tool-outcomes.ts";
import { admitOutput, resultOfOutput, whyUserCannotAnswer } from "./user-calls.ts";
import { noteOf } from "../../log/notes.ts";

type CallEntry = ToolResultEntry | QuestionEntry;

/** Executes the calls that the model makes in one turn. A call that needs approval is deferred, with a `question` as its entry. */
export class StepCalls {
  readonly #setting: TurnSetting;
  /** The calls of one step run at the same time, so the state may not have their questions yet. */
  readonly #asked: ConversationCall[] = [];

  constructor(setting: TurnSetting) {
    this.#setting = setting;
  }

  run(step: number, calls: readonly PlannedCall[]): Promise<CallOutcome[]> {
    const reply = replyEffect(step);
    return allCalls(calls.map((one, index) => this.#outcome(callEffect(reply, index), one)));
  }

  async #outcome(name: string, planned: PlannedCall): Promise<CallOutcome> {
    const { turn, effects } = this.#setting;
    const known = recordOf(turn, name) as CallEntry | undefined;
    const entry = known ?? (await this.#execute(name, planned));
    const outcome = outcomeOfResult(resultOf(entry.call, entry));
    if (entry.type === "question") return { ...outcome, is: "deferred" };
    // Another assistant, asked as a tool, has deferred calls of its own. This conversation shows their questions too.
    const { asked = [] } = entry;
    for (const question of asked) await effects.record(`question.${question.id}`, () => question);
    return outcome;
  }

  async #execute(name: string, { call, tool: planned }: PlannedCall): Promise<CallEntry> {
    const named: (LoopTool & { readonly byUser?: UserOutput }) | undefined = planned;
    const setting = this.#setting;
    const { assistant, effects, remarks } = setting;
    // Some servers ignore the choice.
    if (assistant.toolChoice === "none")
      return effects.record(name, () => failedEntry(setting, call, "No tool may be called now."));
    const tool = named && (await bindNewCall(setting, named, call));
    const ruling = tool && (await decisionOn(setting, tool, call, name));
    return effects.record(name, async (effectKey): Promise<CallEntry> => {
      const key = callKey(setting, name) ?? effectKey;
      const automatic = automaticApproval(ruling?.status, key);
      if (ruling?.is === "refuse") return { ...refusedEntry(setting, call, ruling), ...automatic };
      if (named?.byUser) return this.#request(call, tool!, named.byUser, key);
      if (ruling?.is === "ask") return this.#question(call, tool!, key, ruling.status);
      const result = await runInTurn(setting, name, tool, call, key);
      return { ...resultEntry(setting, call), ...result, ...automatic, ...remarks.get(key) };
    });
  }

  /** Asks the user for a call's value. An equal call may be open already, because the page that was to answer it may be gone. */
  #request(
    { id, name, input }: ConversationCall,
    tool: LoopTool,
    { schema }: UserOutput,
    key: string,
  ): CallEntry {
    const setting = this.#setting;
    const call = { id, name, input };
    const checked = checkCall(tool, input);
    const others = this.#asked.filter(
      (one) => !setting.state.questions.some((open) => open.call.id === one.id),
    );
    const obstacle =
      "value" in checked
        ? whyUserCannotAnswer(setting, others.length)
        : `The input does not match: ${checked.problem}`;
    if (obstacle) return failedEntry(setting, call, obstacle);
    this.#asked.push(call);
    // The page gets the input as a `run` function would, with the schema's defaults.
    const read = "value" in checked && { input: toJson(checked.value ?? input) };
    const asked = { turn: setting.turn.id, id: questionId(key), call: { ...call, ...read } };
    return { type: "question", ...asked, answerer: "user", outputSchema: schema };
  }

  /** Builds the approval question for a call. A duplicate of a waiting call is declined, so that one request is not approved twice. */
  #question(
    { id, name, input: given }: ConversationCall,
    tool: LoopTool,
    key: string,
    status: ApprovalStatus | undefined,
  ): CallEntry {
    const { assistant, state, turn } = this.#setting;
    const { input, reading } = forApproval(tool, given);
    const call = { id, name, input };
    const answered = state.waiting.flatMap((one) => (one.type === "answer" ? [one.question] : []));
    const open = [...state.questions, ...answered].map((one) => one.call);
    const refusal = [...open, ...this.#asked].some((one) => isSameCall(one, call))
      ? "The same call waits for approval already. It has not run yet."
      : open.length >= MAX_QUESTIONS && `${MAX_QUESTIONS} calls wait for approval already.`;
    if (refusal) return declinedEntry(this.#setting, call, refusal);
    this.#asked.push(call);
    const answerer = status || assistant.userApproves?.includes(name) ? "user" : "staff";
    const reason = status?.reason !== undefined && { reason: status.reason };
    return {
      type: "question",
      turn: turn.id,
      id: questionId(key),
      call,
      answerer,
      reading,
      ...reason,
    };
  }
}

/** Records a result for each deferred call that the turn owes: it runs an approved call, or records why the call has not run. */
export async function settleOwedCalls(setting: TurnSetting): Promise<void> {
  for (const answer of owedCalls(setting.turn)) {
    const { id, approved, question } = answer;
    const named = approved
      ? setting.tools.find(({ name, byUser }) => name === question.call.name && !byUser)
      : undefined;
    const given = approved && question.outputSchema && (await admitOutput(setting, answer));
    const tool = named && (await bindTool(setting, named, question.call, false));
    // As in the AI SDK, `toolApproval` can still deny a call that a person has approved.
    const ruling =
      tool?.policy &&
      (await decisionOn(setting, { ...tool, approve: false }, question.call, `recheck.${id}`));
    await setting.effects.record(outcomeEffect(id), async (key) => {
      if (given) {
        const result = await resultOfOutput(setting, answer, given);
        return { ...resultEntry(setting, question.call), ...result, ms: 0, question: id };
      }
      if (!approved)
        return { ...declinedEntry(setting, question.call, refusalText(answer)), question: id };
      if (ruling?.is === "refuse")
        return { ...refusedEntry(setting, question.call, ruling), question: id };
      const isApproved = question.owed?.postponed?.isApproved ?? true;
      const obstacle = isApproved && tool && changeSince(question, tool);
      const ownKey = question.owed?.postponed?.key ?? approvedKey(setting, id) ?? key;
      const entry = obstacle
        ? failedEntry(setting, question.call, obstacle)
        : await runInTurn(setting, outcomeEffect(id), tool, question.call, ownKey);
      return {
        ...resultEntry(setting, question.call),
        ...entry,
        ...setting.remarks.get(ownKey),
        question: id,
      };
    });
  }
}

/** Runs a call. If the call postpones the turn, records its key, because it may outlive the turn. */
async function runInTurn(
  setting: TurnSetting,
  effect: string,
  tool: BoundTool | undefined,
  call: ConversationCall,
  key: string,
): Promise<CallResult> {
  const { effects, turn } = setting;
  const limits = limitsOf(setting);
  const wasPostponed = recordOf(turn, postponedEffect(effect)) !== undefined;
  const isRepeat = wasPostponed || turn.interrupted?.begun.includes(effect) === true;
  const run = () =>
    withinCallLimits(requestOf(turn)?.callLimits, isRepeat, () =>
      runCall(setting, tool, call, key, limits),
    );
  const keepsSends = limits.postponable === "yes" || sendsOfCall(turn, effect).length > 0;
  try {
    return await effects.beginCall(effect, () =>
      keepsSends ? keepingSends(setting, effect, run) : run(),
    );
  } catch (error) {
    if (isPostponement(error))
      await effects.record(postponedEffect(effect), () => POSTPONED_KEY.of(key));
    throw error;
  }
}

/** Applies a tool's approval rules to a call, and records their decision. */
async function decisionOn(
  setting: TurnSetting,
  tool: BoundTool,
  call: ConversationCall,
  name: string,
) {
  const effect = async <T>(rule: string, run: () => Promise<T>) =>
    (await setting.effects.record(rule, async () => noteOf(await run()))).value;
  return approvalDecisionOn(tool, call.input, name, {
    effect,
    policy: tool.policy,
    ...functionBounds(setting),
  });
}

/** The field by which a page shows that `toolApproval` has approved or denied a call. */
function automaticApproval(
  status: ApprovalStatus | undefined,
  key: string,
): Pick<ToolResultEntry, "approval"> {
  if (status?.type !== "approved" && status?.type !== "denied") return {};
  const reason = status.reason !== undefined && { reason: status.reason };
  return {
    approval: {
      id: questionId(key),
      approved: status.type === "approved",
      isAutomatic: true,
      ...reason,
    },
  };
}

/** A denial by `toolApproval` is no fault, and customers may read its reason. */
function refusedEntry(
  setting: TurnSetting,
  call: ConversationCall,
  { why, status }: { readonly why: string; readonly status?: ApprovalStatus },
): ToolResultEntry {
  return status
    ? { ...declinedEntry(setting, call, why), userText: why }
    : failedEntry(setting, call, why);
}

function failedEntry(setting: TurnSetting, call: ConversationCall, why: string): ToolResultEntry {
  reportToolFailure(setting, { call, output: why });
  return { ...resultEntry(setting, call), output: why, failed: true, notRun: true, ms: 0 };
}

function declinedEntry(setting: TurnSetting, call: ConversationCall, why: string): ToolResultEntry {
  countToolCall(setting, call.name, "declined");
  return { ...resultEntry(setting, call), output: why, failed: true, notRun: true, ms: 0 };
}

/** The common fields of a `tool-result` entry. The call is stored without the fields that only the provider needs. */
function resultEntry({ turn }: TurnSetting, { id, name, input }: ConversationCall) {
  return { type: "tool-result", turn: turn.id, call: { id, name, input } } as const;
}
