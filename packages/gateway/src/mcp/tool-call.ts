import {
  INVALID_PARAMS,
  ProtocolError,
  SdkError,
  inputRequired,
  type CallToolResult,
  type ClientCapabilities,
  type Result,
  type ServerContext,
} from "@modelcontextprotocol/server";
import { declaresTasksExtension } from "@modelcontextprotocol/server/ext/tasks";
import { MeshError, ignoring, isMeshError, quote } from "@plexus/core";
import { Disclosed } from "../base/errors.ts";
import type { TaskView } from "../facade/task-view.ts";
import { callAssistant } from "./assistant-call.ts";
import { answerForms, elicitationsOf } from "./forms.ts";
import { shownError, failureOf, resultOf, textOf } from "./results.ts";
import type { Json } from "./schemas.ts";
import type { Peer, Service } from "./service.ts";
import { errorOf, handleOf, tasksMissing } from "./tasks.ts";
import type { MeshTool } from "./tools.ts";

/** The `_meta` field for an idempotency key, which makes a call safe to repeat. */
export const IDEMPOTENCY_KEY = "plexus/idempotencyKey";
const MAX_STREAMED = 1_000_000;
const MAX_REFUSED_ANSWERS = 5;

/** One `tools/call` of a capability. */
export class ToolCall {
  readonly #service: Service;
  readonly #peer: Peer;
  readonly #tool: MeshTool;
  readonly #context: ServerContext;
  readonly #showsForms: boolean;
  #progress = -1;
  #refusedAnswers = 0;

  constructor(
    service: Service,
    peer: Peer,
    tool: MeshTool,
    context: ServerContext,
    { elicitation }: ClientCapabilities = {},
  ) {
    this.#service = service;
    this.#peer = peer;
    this.#tool = tool;
    this.#context = context;
    this.#showsForms =
      elicitation !== undefined && (elicitation.form !== undefined || !elicitation.url);
  }

  async run(values: Json | undefined): Promise<Result> {
    const { agent, capability, kind, inputOf } = this.#tool;
    const { signal, _meta } = this.#context.mcpReq;
    const key = _meta?.[IDEMPOTENCY_KEY];
    if (key !== undefined && (typeof key !== "string" || key === ""))
      throw new ProtocolError(
        INVALID_PARAMS,
        `${IDEMPOTENCY_KEY} must be a text that is not empty.`,
      );
    const input = inputOf(values);
    try {
      if (kind === "chat") return await this.#chat(input, key);
      if (kind === "task") return await this.#task(input, key);
      if (kind === "stream") return await this.#stream(input, key);
      return this.#result(await this.#peer.caller.call(agent, capability, input, { signal, key }));
    } catch (error) {
      if (error instanceof ProtocolError || signal.aborted) throw error;
      return failureOf(shownError(error, this.#service.facade.mesh.log));
    }
  }

  #result(value: unknown): CallToolResult {
    return resultOf(value, this.#peer.era, this.#tool.listed.outputSchema);
  }

  /** Reports progress only if it has increased, as MCP requires even when a task restarts. */
  async #report(
    progress: number,
    rest: { message: string | undefined; total?: number },
  ): Promise<void> {
    const { notify, _meta: { progressToken } = {} } = this.#context.mcpReq;
    if (progressToken === undefined || progress <= this.#progress) return;
    this.#progress = progress;
    await notify({
      method: "notifications/progress",
      params: { progressToken, progress, ...rest },
    });
    await this.#peer.drained?.();
  }

  /** Calls a streaming capability. The result repeats the chunks, because models do not see progress notifications. */
  async #stream(input: unknown, key: string | undefined): Promise<CallToolResult> {
    const { agent, capability } = this.#tool;
    if (key !== undefined)
      throw new MeshError("INVALID_INPUT", "A tool that streams takes no idempotency key.");
    const stream = await this.#peer.caller.stream(agent, capability, input, {
      signal: this.#context.mcpReq.signal,
    });
    let text = "";
    let count = 0;
    for await (const chunk of stream) {
      const message = textOf(chunk);
      if (text.length <= MAX_STREAMED) text += typeof chunk === "string" ? chunk : `${message}\n`;
      await this.#report(++count, { message });
    }
    const value = await stream.result;
    const result = this.#result(value);
    if (text === "" || text === value) return result;
    if (text.length > MAX_STREAMED)
      text = `${text.slice(0, MAX_STREAMED).toWellFormed()}\n[The rest is left out.]`;
    // Drop the structured content, because some clients would show only that.
    const { structuredContent: _, content, ...rest } = result;
    return { ...rest, content: [{ type: "text", text }, ...(value === null ? [] : content)] };
  }

  #chat(input: unknown, key: string | undefined): Promise<Result> {
    return callAssistant(this.#tool.agent, input, {
      service: this.#service,
      peer: this.#peer,
      request: this.#context.mcpReq,
      key,
      showsForms: this.#showsForms,
      report: (message) => this.#report(Math.max(0, this.#progress) + 1, { message }),
      isCanceled: () => this.#isCanceled(key),
    });
  }

  /** Whether the client wants the work to end. A client with an idempotency key may disconnect and return for the result. */
  #isCanceled(key: string | undefined): boolean {
    const { signal } = this.#context.mcpReq;
    if (!signal.aborted) return false;
    if (!(signal.reason instanceof SdkError)) return true;
    return key === undefined && this.#peer.leavingCancels?.() === true;
  }

  async #task(input: unknown, key: string | undefined): Promise<Result> {
    const { agent, capability, needsTask } = this.#tool;
    const { tasks } = this.#peer.caller;
    const { signal, requestState, inputResponses = {} } = this.#context.mcpReq;
    const takesTasks = declaresTasksExtension(this.#context);
    if (needsTask && !takesTasks) throw tasksMissing();
    const state = requestState();
    const task = await (state === undefined
      ? tasks.submit(agent, capability, input, { key })
      : this.#resumed(state));
    await this.#answer(task, inputResponses);
    if (takesTasks) return handleOf(task);
    this.#peer.awaits?.(task.id);
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), this.#service.facade.settings.limits.call);
    try {
      return await this.#outcome(task, AbortSignal.any([signal, late.signal]));
    } catch (error) {
      if (late.signal.aborted)
        throw new Disclosed("TIMEOUT", `Task ${task.id} has not ended yet, and goes on.`, {
          retryable: false,
        });
      if (this.#isCanceled(key)) await tasks.cancel(task.id);
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Finds the task whose id ends a `requestState`. The state needs no signature, because a caller finds only its own tasks. */
  async #resumed(state: unknown): Promise<TaskView> {
    const id = textOf(state).split(".").at(-1)!;
    const task = await this.#peer.caller.tasks.get(id).catch(ignoring("NO_TASK"));
    if (task?.agent === this.#tool.agent && task.capability === this.#tool.capability) return task;
    throw new ProtocolError(
      INVALID_PARAMS,
      "This requestState belongs to none of your calls of this tool.",
    );
  }

  async #outcome(known: TaskView, signal: AbortSignal): Promise<Result> {
    for (;;) {
      for await (const task of this.#peer.caller.tasks.watch(known, { signal })) {
        if (task.state === "completed") return this.#result(task.result);
        if (task.endedAt !== undefined) return failureOf(errorOf(task));
        if (task.progress !== undefined)
          await this.#report(task.progress, { total: 1, message: task.note });
        if (!task.questions) continue;
        if (!task.question) throw waitsForStaff(task);
        if (!this.#showsForms || this.#refusedAnswers >= MAX_REFUSED_ANSWERS)
          throw unanswered(task);
        if (this.#peer.era === "modern")
          return inputRequired({
            inputRequests: elicitationsOf(task),
            requestState: `${task.question.id}.${known.id}`,
          });
        await this.#ask(task, signal);
        break; // watch again, because a rejected answer may leave the task unchanged
      }
    }
  }

  async #ask(task: TaskView, signal: AbortSignal): Promise<void> {
    const [key, request] = Object.entries(elicitationsOf(task))[0]!;
    const timeout = this.#service.facade.settings.limits.call;
    const response = await this.#context.mcpReq.send(request, { signal, timeout }).catch(() => {
      throw unanswered(task);
    });
    // While the form was open, an operator may have answered, and the task may ask something else.
    await this.#answer(await this.#peer.caller.tasks.get(task.id), { [key]: response });
  }

  /** Passes form responses to the task. A question whose answer is invalid stays open, and is asked again. */
  async #answer(task: TaskView, responses: Json): Promise<void> {
    const declined = await answerForms(this.#peer.caller, task, responses).catch(
      (error: unknown) => {
        if (!isMeshError(error, "INVALID_INPUT")) throw error;
        this.#refusedAnswers++;
      },
    );
    if (!declined) return;
    const text = `Task ${task.id} has asked ${quote(declined.text)}, and is canceled because this client has declined or dismissed the form. A client that runs without a person does that with every form, so calling again will not help there.`;
    throw new Disclosed("CANCELED", text, { retryable: false });
  }
}

function waitsForStaff({ id }: TaskView): MeshError {
  const text = `Task ${id} waits for an answer from staff, and then goes on. Do not call again.`;
  return new MeshError("INPUT_REQUIRED", text, { retryable: false });
}

function unanswered({ id, question }: TaskView): MeshError {
  const text = `Task ${id} waits for a person's answer to ${quote(question?.text)}, and this client cannot get one. Do not call again: an operator can answer with plexus workflow resume.`;
  return new MeshError("INPUT_REQUIRED", text, { retryable: false });
}
