import {
  callTool,
  type ConversationCall,
  type ToolLimits,
  type ToolResultEntry,
} from "@plexus/core";
import { isUnattended, isWatched } from "../../log/unattended.ts";
import { marksOf } from "../../user-facing-error.ts";
import type { BoundTool, CallScope } from "./bound-tool.ts";
import { UNKNOWN_TOOL, countToolCall, reportToolFailure } from "./tool-outcomes.ts";

/** The result of a call, which a turn stores in a `tool-result` entry and a job in its outcome. */
export type CallResult = Omit<ToolResultEntry, "type" | "turn" | "call">;

/** The limits of a tool's call. A stopped call waits for a tool that ignores its signal, so that the conversation has its result. */
export function limitsOf({ assistant, effects, turn }: CallScope): ToolLimits {
  const { toolTimeout } = assistant;
  const postponable = turn && isUnattended(turn) && !isWatched(turn) ? "yes" : "never";
  return {
    signal: effects.signal,
    toolTimeout,
    endsSilent: true,
    awaitsStopped: true,
    postponable,
  };
}

/**
 * Executes a call that has passed its approval, in a turn or in a job. It parses the input, runs the tool within its limits, counts and
 * logs the outcome, and marks errors for the customers' view. Rejects only if the call was stopped or postponed.
 */
export async function runCall(
  scope: CallScope,
  tool: BoundTool | undefined,
  call: ConversationCall,
  key: string,
  limits: ToolLimits,
): Promise<CallResult> {
  const began = performance.now();
  let thrown: { err: unknown } | undefined;
  let hasRun = false;
  const onError = (err: unknown) => void (thrown = { err });
  const onRun = () => void (hasRun = true);
  const { output, failed } = await callTool(tool, call, key, limits, onError, onRun);
  const marks = thrown ? marksOf(thrown.err) : {};
  const label = tool?.name ?? UNKNOWN_TOOL;
  if (failed && marks.userText === undefined)
    reportToolFailure(scope, { call, output }, { label, thrown });
  else countToolCall(scope, label, failed ? "declined" : "ok");
  const { fullOutput, show, errors = [] } = (failed ? undefined : tool) ?? {};
  const written = tool?.writer?.close() ?? [];
  return {
    output,
    ...(fullOutput !== undefined && { fullOutput }),
    ...(show && { isShown: true }),
    ...(errors.length > 0 && { errors }),
    ...(written.length > 0 && { written }),
    ...(failed && { failed }),
    ...(failed && !hasRun && { notRun: true }),
    ...marks,
    ms: Math.ceil(performance.now() - began), // readActivity takes 0 for a call that has not run
  };
}
