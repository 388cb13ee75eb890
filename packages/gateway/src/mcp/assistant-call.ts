import {
  INVALID_PARAMS,
  ProtocolError,
  inputRequired,
  isSpecType,
  type CallToolResult,
  type ElicitRequestFormParams,
  type Result,
  type ServerContext,
} from "@modelcontextprotocol/server";
import { MeshError, isMeshError, type QuestionEntry } from "@plexus/core";
import { z } from "zod";
import type { PublicError } from "../base/errors.ts";
import {
  questionText,
  isEndedOrWaiting,
  type AssistantTaskView,
} from "../facade/assistant-task-view.ts";
import { AssistantTasks, type AssistantTask } from "../facade/assistant-tasks.ts";
import { formOf as valueForm } from "./forms.ts";
import { failureOf, textOf } from "./results.ts";
import type { Json } from "./schemas.ts";
import type { Peer, Service } from "./service.ts";

/** The context of an MCP request that calls an assistant's tool. */
interface Calling {
  readonly service: Service;
  readonly peer: Peer;
  readonly request: ServerContext["mcpReq"];
  readonly key: string | undefined;
  readonly showsForms: boolean;
  /** Sends a piece of text as progress. */
  report(text: string): Promise<void>;
  isCanceled(): boolean;
}

const Arguments = z.object({ message: z.string(), conversation: z.string().nullish() });
const Approval = z.object({ approved: z.boolean(), reason: z.string().max(2_000).optional() });

/** Handles one `tools/call` of an assistant. Sends a new message, or resumes the message that `requestState` names. */
export function callAssistant(name: string, input: unknown, calling: Calling): Promise<Result> {
  const { service, peer, request } = calling;
  return peer.caller.assistants.during(name, async (admitted) => {
    const tasks = new AssistantTasks(service.facade.mesh, admitted);
    const state = request.requestState();
    const task = await (state === undefined ? send(tasks, input, calling) : resume(tasks, state));
    peer.awaits?.(task.view.id);
    try {
      return await new Waiting(task, calling).outcome();
    } finally {
      if (calling.isCanceled()) await task.cancel([], service.facade.settings.limits.call);
    }
  });
}

/** Sends the message without a signal, so that a client that cancels meanwhile leaves no message that cannot be withdrawn. */
function send(tasks: AssistantTasks, input: unknown, { key }: Calling): Promise<AssistantTask> {
  const { data, error } = Arguments.safeParse(input);
  if (error) throw new MeshError("INVALID_INPUT", z.prettifyError(error));
  return tasks.send({ text: data.message, conversation: data.conversation || undefined, key });
}

/** Finds the task whose id ends a `requestState`, ignoring the question's id before it. A caller finds only its own tasks. */
function resume(tasks: AssistantTasks, state: unknown): Promise<AssistantTask> {
  return tasks.get(textOf(state).split(".").at(-1)!).catch((error: unknown) => {
    if (!isMeshError(error, "NO_TASK")) throw error;
    const text = "This requestState belongs to none of your calls of this tool.";
    throw new ProtocolError(INVALID_PARAMS, text);
  });
}

/** Waits for the answer to a message, and has the client's user decide about the calls that they may approve. */
class Waiting {
  readonly #task: AssistantTask;
  readonly #calling: Calling;
  readonly #notes: string[] = [];
  /** Whether to show forms. Becomes false once a form has returned no decision. */
  #asks: boolean;
  #reported: string;

  constructor(task: AssistantTask, calling: Calling) {
    this.#task = task;
    this.#calling = calling;
    this.#asks = calling.showsForms;
    this.#reported = calling.request.requestState() === undefined ? "" : task.view.text;
  }

  async outcome(): Promise<Result> {
    const { service, peer, request } = this.#calling;
    const { signal, inputResponses = {} } = request;
    const timeout = service.facade.settings.limits.call;
    for (const one of this.#task.view.questions) {
      if (Object.hasOwn(inputResponses, one.id)) await this.#decide(one, inputResponses[one.id]);
    }
    for (;;) {
      const view = await this.#rest(timeout);
      const question = view.questions.find(({ answerer }) => answerer === "user");
      if (view.state !== "input_required" || !question || !this.#asks) return this.#result(view);
      const form = { method: "elicitation/create", params: formOf(question) } as const;
      if (peer.era === "modern") {
        const requestState = `${question.id}.${view.id}`;
        return inputRequired({ inputRequests: { [question.id]: form }, requestState });
      }
      const response = await request.send(form, { signal, timeout }).catch(() => undefined);
      await this.#decide(question, response);
    }
  }

  async #rest(timeout: number): Promise<AssistantTaskView> {
    const { signal } = this.#calling.request;
    for await (const view of this.#task.watch([signal], timeout)) {
      // Progress cannot be retracted, so report only appended text. The result has the final text.
      const known = view.text.startsWith(this.#reported) ? this.#reported.length : Infinity;
      this.#reported = view.text;
      if (view.text.length > known) await this.#calling.report(view.text.slice(known));
      if (isEndedOrWaiting(view)) break;
    }
    signal.throwIfAborted();
    return this.#task.view;
  }

  /** Applies the response to a form. Declining refuses the tool call. A dismissed or invalid form leaves the question open. */
  async #decide(question: QuestionEntry, response: unknown): Promise<void> {
    const { action, content } = isSpecType.ElicitResult(response) ? response : {};
    const accepted = action === "accept" ? answerIn(question, content) : undefined;
    const answer = action === "decline" ? { approved: false } : accepted;
    if (answer === undefined) {
      this.#asks = false;
      return;
    }
    try {
      await this.#task.answer(answer, { question: question.id });
      if (action === "decline")
        this.#notes.push(
          `This client has declined the form, so ${question.call.name} was refused.`,
        );
    } catch (error) {
      if (question.outputSchema && isMeshError(error, "INVALID_INPUT")) {
        this.#notes.push(error.message);
        this.#asks = false;
        return;
      }
      if (!isMeshError(error, "CONFLICT")) throw error;
      await this.#task.refresh(); // another answer came first
    }
  }

  /** Builds the tool result. A failure also includes the conversation's id. */
  #result(view: AssistantTaskView): CallToolResult {
    const { conversation, text, output, state, questions } = view;
    const open = state === "input_required" ? questions : [];
    const forStaff = open.filter(({ answerer }) => answerer === "staff");
    const notes = [
      ...this.#notes,
      ...forStaff.map(
        (one) => `${questionText(one)} Ask in this conversation later for the outcome.`,
      ),
    ];
    const hint = `To go on with this conversation, give "conversation": ${JSON.stringify(conversation)}.`;
    const content = [text, [...notes, hint].join("\n")]
      .filter(Boolean)
      .map((one) => ({ type: "text" as const, text: one }));
    const error = errorOf(view);
    if (error) {
      const failure = failureOf(error);
      return { ...failure, content: [...failure.content, ...content] };
    }
    const more = { ...(output !== undefined && { output }), ...(notes.length > 0 && { notes }) };
    return { content, structuredContent: { conversation, text, ...more } };
  }
}

function answerIn({ outputSchema: schema }: QuestionEntry, content: unknown) {
  return schema
    ? { output: valueForm({ schema }).read((content ?? {}) as Json) }
    : Approval.safeParse(content).data;
}

function formOf(question: QuestionEntry): ElicitRequestFormParams {
  if (question.outputSchema) {
    const requestedSchema = valueForm({ schema: question.outputSchema }).schema;
    return { mode: "form", message: questionText(question), requestedSchema };
  }
  const approved = { type: "boolean", title: "Approve" } as const;
  const reason = { type: "string", title: "Reason for a refusal" } as const;
  return {
    mode: "form",
    message: questionText(question),
    requestedSchema: { type: "object", properties: { approved, reason }, required: ["approved"] },
  };
}

const failure = (code: string, message: string) => ({ code, message, retryable: false });

/** The error to report, if any. Waiting for staff is not a failure, because the conversation can continue meanwhile. */
function errorOf({
  state,
  error,
  questions: [question],
}: AssistantTaskView): PublicError | undefined {
  if (state === "completed" || state === "failed") return error;
  if (state === "canceled") return failure("CANCELED", "The assistant's turn was ended.");
  if (state !== "input_required")
    return failure("TIMEOUT", "The assistant has not answered yet. Its turn goes on.");
  if (question?.answerer !== "user") return undefined;
  if (question.outputSchema) {
    const text = `The assistant asks its user: ${questionText(question)} This client has given no valid answer in a form. Give the answer as the next message of this conversation.`;
    return failure("INPUT_REQUIRED", text);
  }
  const text = `The assistant asks its user: ${questionText(question)} This client cannot get the answer, as it has shown no form or the form was dismissed. Do not call again for it: staff can answer in the inbox.`;
  return failure("INPUT_REQUIRED", text);
}
