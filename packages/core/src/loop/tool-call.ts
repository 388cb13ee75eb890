import { setImmediate as nextTurn } from "node:timers/promises";
import { types } from "node:util";
import { onAbort, raceSignal } from "../base/abort.ts";
import { toMs, toTimerMs, type Duration } from "../base/duration.ts";
import { MeshError, quote } from "../base/errors.ts";
import { silence } from "../base/ambient/silence.ts";
import { tracedTool } from "../base/ambient/traced-tool.ts";
import { WorkTimeout } from "../resilience/work-timeout.ts";
import { checkCall, type GuardedTool } from "./approval.ts";
import { toolBan } from "./tool-ban.ts";
import { errorText, outputJson } from "./tool-errors.ts";
import type { PromptTool } from "./tool-search.ts";
import { mayWait, toolPostponement, type Postponable } from "./tool-wait.ts";
import { currentWork } from "../base/ambient/work.ts";

/** A tool as the loop executes it. */
export interface LoopTool extends Omit<PromptTool, "run">, Omit<GuardedTool, "schema"> {
  readonly timeout?: Duration | undefined;
  readonly wait?: Duration | undefined;
  run(
    input: unknown,
    context: { readonly signal: AbortSignal; readonly key: string; readonly timeoutMs?: number },
  ): unknown;
}

/** A call of a tool that a model asks for. */
export interface LoopCall {
  readonly id: string;
  readonly name: string;
  readonly input: unknown;
}

/** The result of a tool call. If `failed` is set, `output` says why. */
export interface LoopResult {
  readonly id: string;
  readonly name: string;
  readonly output: unknown;
  readonly failed?: boolean;
}

/**
 * The three ways in which a call can end for its step. A `deferred` call gets its result after the loop has ended, and the model reads
 * `output` as a receipt until then.
 */
export interface CallOutcome {
  readonly is: "done" | "failed" | "deferred";
  readonly output: unknown;
}

/** Converts the result of a finished call to an outcome. */
export function outcomeOfResult(result: LoopResult): CallOutcome {
  const { id: _, name: __, failed, ...rest } = result;
  return { ...rest, is: failed ? "failed" : "done" };
}

/** The result that the model reads for an outcome. */
export function resultOfOutcome({ id, name }: LoopCall, { is, ...rest }: CallOutcome): LoopResult {
  return { id, name, ...rest, ...(is === "failed" && { failed: true }) };
}

/** A call with its result. */
export interface AnsweredCall {
  readonly call: LoopCall;
  readonly result: LoopResult;
}

/** The limits that can end a tool call before the tool has answered. */
export interface ToolLimits {
  /** Stops the loop. */
  readonly signal: AbortSignal | undefined;
  /** The timeout of each call. It overrides the tool's own timeout. */
  readonly toolTimeout: Duration | undefined;
  /** Whether a tool without a timeout is ended when it shows no progress for `silence.ms`. If false, it may take any time. */
  readonly endsSilent: boolean;
  /** Whether a tool that ignores `signal` is waited for, so that its result is recorded for the next attempt. */
  readonly awaitsStopped: boolean;
  readonly postponable: Postponable;
  /** Replaces the text that the model reads after a timeout. */
  readonly timeoutText?: string;
}

/** Throws `INVALID_CONTRACT` if two tools have the same name, or if a timeout or a wait is not a valid duration. */
export function checkTools(
  tools: readonly Pick<LoopTool, "name" | "timeout" | "wait">[],
  toolTimeout: Duration | undefined,
): void {
  const byName = new Map(tools.map((one) => [one.name, one]));
  const twice = tools.find((one) => byName.get(one.name) !== one);
  if (twice !== undefined) {
    const text = `Two tools are called ${quote(twice.name)}: give one of them another name.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  for (const timeout of [toolTimeout, ...tools.map((one) => one.timeout)]) {
    if (timeout !== undefined) toTimerMs(timeout);
  }
  for (const { wait = 0 } of tools) toMs(wait);
}

/** Throws `INVALID_CONTRACT` for a tool that only an assistant can offer. */
export function checkRunnable(tools: readonly Pick<LoopTool, "name">[]): void {
  for (const tool of tools) {
    if ("background" in tool) {
      const text = `Tool ${tool.name} runs in the background, so only an assistant() can offer it. Here, leave the option background out.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    if (!("byUser" in tool) && !("inputSchema" in tool && !("run" in tool))) continue;
    const what =
      "byUser" in tool
        ? `Tool ${tool.name} is answered by the user`
        : "A tool is one of the AI SDK";
    const text = `${what}, so only an assistant() can offer it. Here, use a tool() with a run function.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
}

/** The result of a call that has failed, or was not made. */
export function failedCall({ id, name }: LoopCall, why: string): LoopResult {
  return { id, name, output: why, failed: true };
}

/**
 * Executes one tool call. A failure becomes the call's result, for the model to read. Rejects only
 * if the loop's signal has fired, or if the tool's outage postpones or ends the loop.
 * @param onError gets the tool's exception, or the error of its timeout
 * @param onRun is called just before the tool runs
 */
export async function callTool(
  tool: LoopTool | undefined,
  call: LoopCall,
  key: string,
  limits: ToolLimits,
  onError?: (error: unknown) => void,
  onRun?: () => void,
): Promise<LoopResult> {
  const { id, name } = call;
  if (toolBan.refuse) return toolBan.refuse(name);
  if (tool === undefined) return failedCall(call, `There is no tool ${name}.`);
  const timeout = limits.toolTimeout ?? tool.timeout;
  const timeoutMs = timeout === undefined ? undefined : toTimerMs(timeout);
  const silentMs = timeoutMs === undefined && limits.endsSilent ? silence.ms : undefined;
  const waitMs = timeoutMs ?? silentMs;
  const work = currentWork();
  const waits = mayWait(work, tool, limits.postponable);
  const late = new AbortController();
  const expire = (): void => {
    const text = `The tool has not answered within its timeout of ${waitMs} ms. It may have taken effect all the same.`;
    // A command that has found no host is an outage, and not the tool's own slowness.
    const absence = waits ? limit?.failHostless() : undefined;
    late.abort(absence ?? new DOMException(limits.timeoutText ?? text, "TimeoutError"));
  };
  const limit = waitMs === undefined ? undefined : new WorkTimeout(waitMs, expire, silentMs);
  const signal = limits.signal ? AbortSignal.any([limits.signal, late.signal]) : late.signal;
  // A stopped tool that ignores its signal must not keep a drained process alive until the timeout.
  const ignoreStop = onAbort(signal, () => void limit?.timer?.unref());
  try {
    signal.throwIfAborted();
    const checked = checkCall(tool, call.input);
    if (!("value" in checked)) {
      return failedCall(call, `The input does not match: ${checked.problem}`);
    }
    onRun?.();
    const context = { signal, key, ...(timeoutMs !== undefined && { timeoutMs }) };
    const run = async (): Promise<unknown> => tool.run(checked.value, context);
    const ends = limits.awaitsStopped ? late.signal : signal;
    const output = await tracedTool(call, () => raceSignal(limit?.around(run) ?? run(), ends));
    if (isLazy(output)) return failedCall(call, LAZY);
    return { id, name, output: outputJson(output ?? null) };
  } catch (error) {
    if (limits.signal?.aborted) throw error;
    // The timeout has also aborted the tool's request. Let a `breaker()` around it judge that error.
    if (late.signal.aborted && waits) await nextTurn();
    const postponed = toolPostponement(work, tool, key, error, limits.postponable);
    if (postponed) throw postponed;
    onError?.(error);
    return failedCall(call, errorText(error));
  } finally {
    ignoreStop();
    limit?.clear();
  }
}

const LAZY =
  "The tool has returned a generator or a stream in place of a result, so its work may not have been done.";

/** True for a generator or stream. JSON would turn it into `{}`, and the call would count as done although the generator never ran. */
function isLazy(output: unknown): boolean {
  if (types.isGeneratorObject(output) || output instanceof ReadableStream) return true;
  const {
    next,
    pipe,
    [Symbol.asyncIterator]: iterate,
  } = Object(output) as Record<PropertyKey, unknown>;
  return iterate !== undefined && typeof (next ?? pipe) === "function";
}
