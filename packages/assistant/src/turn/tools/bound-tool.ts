import {
  conversationAt,
  errorText,
  currentWork,
  renewTimeouts,
  toJson,
  withTimeout,
  type ApprovalStatus,
  type ConversationCall,
  type LoopTool,
  type MessageContext,
  type PromptMessage,
  type ToolLabels,
  type ToolResultEntry,
} from "@plexus/core";
import type { Tool, ToolContext, ToolSpec } from "@plexus/llm";
import { shownBy, showsOutput } from "../../log/shown.ts";
import { messagesOf } from "../../log/transcript.ts";
import { declaredInput } from "./approved-input.ts";
import { errorsIn, toCustomerJson } from "../../returned-errors.ts";
import { functionBounds, type OptionSite, type TurnSetting } from "../context/setting.ts";
import { PartWriter } from "./writer.ts";

/** The place where a call runs: a turn, or the host of a job, which has no `turn` and no `state`. */
export type CallScope = OptionSite &
  Pick<TurnSetting, "mesh" | "about" | "progress"> &
  Partial<Pick<TurnSetting, "state" | "turn">>;

/** The information that a tool gets about one call before it runs. */
export interface CallSite {
  readonly call: ConversationCall;
  /** The inputs that will be passed to `check`. */
  readonly inputs: readonly unknown[];
  /** True when the model has just made the call. False when the call is resumed after waiting for approval. */
  readonly isNew: boolean;
  readonly values: MessageContext;
  readonly signal: AbortSignal;
  /** The messages before the reply that has made the call. */
  history(): readonly PromptMessage[];
  /** Sets the tool output that clients get, where it differs from the output that `run` returns for the model. */
  keepFull(output: unknown): void;
}

/** A tool that may have to prepare each call asynchronously. */
export interface BindableTool extends Tool {
  /** The fields of an AI SDK tool that are passed on to the model provider. */
  readonly offer?: Pick<ToolSpec, "provider" | "options">;
  /** The display fields of an AI SDK tool, which are passed on to the chat UI in the browser. */
  readonly labels?: ToolLabels;
  /** The tool's rule in the assistant's `toolApproval`. `source` is the fixed status, or the code of the function. */
  readonly policy?: {
    readonly source: ApprovalStatus | string;
    decide(input: unknown, site: CallSite): Promise<ApprovalStatus>;
  };
  /** The tool only starts or manages jobs, so an eval needs no stub for it. */
  readonly managesJobs?: true;
  /** Replaces `run` in a turn. It gets the input as the model wrote it, because a parsed input may not be storable or parse twice. */
  startJob?(input: unknown, context: ToolContext, isApproved: boolean): unknown;
  /** `bind` calls functions of the application, such as `onInputAvailable`. */
  readonly hasInputHooks?: true;
  bind?(site: CallSite): Promise<Pick<Tool, "check" | "approve" | "run">>;
}

/** A tool for one call. */
export interface BoundTool extends LoopTool, Pick<Tool, "show"> {
  /** The output for readers, set after the tool has run if it differs from the model's. */
  fullOutput?: unknown;
  /** The errors in the output for readers, set after the tool has run. */
  errors?: NonNullable<ToolResultEntry["errors"]>;
  readonly writer?: PartWriter;
  readonly policy?: (input: unknown, signal: AbortSignal) => Promise<ApprovalStatus>;
}

/** Larger progress is not sent. The broker's messages have 1 MiB by default. */
const MAX_PROGRESS_BYTES = 256 * 1024;

/** Gives a tool the conversation, the context of the turn, and the way to report the progress of this call. */
export async function bindTool(
  setting: CallScope,
  given: LoopTool,
  call: ConversationCall,
  isNew: boolean,
): Promise<BoundTool> {
  const { thread, values, state, turn } = setting;
  const tool = given as BindableTool;
  const { name, description, schema, timeout, wait, policy } = tool;
  const described = { name, description, schema, timeout, wait };
  const site = (signal: AbortSignal): CallSite => ({
    call,
    inputs: policy || tool.approve ? [call.input, declaredInput(tool, call.input)] : [call.input],
    isNew,
    values,
    signal,
    history: () =>
      state && turn ? [...state.messages, ...messagesOf(turn).slice(0, isNew ? -2 : 0)] : [],
    keepFull: (output) =>
      Object.assign(bound, { fullOutput: toJson(output), errors: errorsIn(output) }),
  });
  let own: Pick<Tool, "check" | "approve" | "run"> = tool;
  try {
    const bounds = { what: `The input check of tool ${name}`, ...functionBounds(setting) };
    if (tool.bind) own = await withTimeout((signal) => tool.bind!(site(signal)), bounds);
  } catch (error) {
    setting.effects.signal.throwIfAborted();
    return { ...described, check: (value) => ({ value }), run: () => Promise.reject(error) };
  }
  const { approve } = own;
  const scope = { conversation: conversationAt(thread), ...values };
  const writer = new PartWriter(call.id, setting.progress);
  const bound: BoundTool = {
    ...described,
    writer,
    ...(tool.show && { show: true }),
    ...(policy && {
      policy: (input: unknown, signal: AbortSignal) => policy.decide(input, site(signal)),
    }),
    approve:
      typeof approve === "function"
        ? (input, bounds) => approve(input, { ...scope, ...bounds! })
        : approve,
    check: (input) => own.check(input),
    async run(input, context) {
      if (tool.startJob) return tool.startJob(call.input, context, !isNew);
      const work = currentWork();
      const write: PartWriter["write"] = (part) => {
        writer.write(part);
        renewTimeouts(work);
      };
      const output = await own.run(input, {
        ...context,
        ...scope,
        ...(turn && { writer: { write } }), // a job belongs to no answer
        progress: reporter(setting, tool, call.id, context.signal),
      });
      bound.errors ??= errorsIn(output);
      return output;
    },
  };
  return bound;
}

/** Sends copies of a call's progress to the readers. A value that cannot be sent is logged once, and does not fail the call. */
function reporter(setting: CallScope, { name, show }: Tool, id: string, signal: AbortSignal) {
  const { assistant, mesh, thread } = setting;
  const marks = show
    ? { isShown: show }
    : showsOutput(shownBy(assistant.show), name) && { tool: name };
  let hasWarned = false;
  return (given: unknown, from?: readonly string[]): void => {
    if (signal.aborted) return;
    try {
      // Customers who get progress get it whole, and a generator may yield an error as its result.
      const value = toCustomerJson(given ?? null);
      if (Buffer.byteLength(JSON.stringify(value)) > MAX_PROGRESS_BYTES)
        throw new RangeError(`it has more than ${MAX_PROGRESS_BYTES} bytes`);
      setting.progress({ call: id, value, ...(from && { from }), ...marks });
    } catch (err) {
      const text = `progress of tool ${name} is not shown: ${errorText(err)}`;
      if (!hasWarned) mesh.log.warn({ assistant: assistant.name, conversation: thread }, text);
      hasWarned = true;
    }
  };
}
