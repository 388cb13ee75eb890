import { hash, randomUUID } from "node:crypto";
import {
  Role,
  type Message,
  type Part,
  type SendMessageRequest,
  type StreamResponse,
  type Task,
} from "@a2a-js/sdk";
import { RequestMalformedError, UnsupportedOperationError } from "@a2a-js/sdk/errors";
import { MeshError, isMeshError, quote } from "@plexus/core";
import { gatheredBytes } from "../base/settings.ts";
import type { OfferedAgent } from "../facade/offer.ts";
import type { TaskView } from "../facade/task-view.ts";
import { contextOf, messageOf, streamEvents, taskOf } from "./events.ts";
import { inputWithContext, partOf, partsOf, takesContext, valueOf } from "./parts.ts";
import { checkPush, setPush } from "./push.ts";
import { awaitTask, followTask } from "./tasks.ts";
import { agentOf, ownTask, type RequestContext } from "./request-context.ts";

const MAX_ID = 256;

/** The call that a message requests from a capability that is not durable. */
interface Call {
  readonly capability: string;
  readonly input: unknown;
  readonly streaming: boolean;
  readonly contextId: string;
  readonly key: string | undefined;
}

export async function sendMessage(
  context: RequestContext,
  request: SendMessageRequest,
): Promise<Message | Task> {
  const taken = await take(context, request);
  if ("input" in taken) return reply(context, taken);
  return request.configuration?.returnImmediately ? taskOf(taken) : awaitTask(context, taken);
}

export async function* streamMessage(
  context: RequestContext,
  request: SendMessageRequest,
): AsyncGenerator<StreamResponse> {
  const { caller, agent, signal } = context;
  const taken = await take(context, request);
  if (!("input" in taken)) yield* followTask(context, taken, "question");
  else if (taken.streaming) {
    const { capability, input, contextId } = taken;
    const known = {
      id: randomUUID(),
      agent,
      capability,
      createdAt: Date.now(),
      meta: { contextId },
    };
    yield* streamEvents(
      { ...known, state: "working" },
      await caller.stream(agent, capability, input, { signal }),
    );
  } else yield { payload: { $case: "message", value: await reply(context, taken) } };
}

/** Handles an A2A message: submits a task, answers an existing task, or returns the direct call that the caller must make. */
async function take(
  context: RequestContext,
  request: SendMessageRequest,
): Promise<TaskView | Call> {
  const message = checked(request.message);
  const push = request.configuration?.taskPushNotificationConfig;
  if (push) checkPush(context, push);
  const taken = message.taskId
    ? await answer(context, message)
    : await begin(context, message, message.metadata?.["skill"] ?? request.metadata?.["skill"]);
  if (push && "id" in taken) await setPush(context, { ...push, taskId: taken.id });
  return taken;
}

export function checked(message: Message | undefined): Message {
  if (!message?.messageId || message.role !== Role.ROLE_USER || message.parts.length === 0) {
    throw new RequestMalformedError(
      'The request needs a message such as {"messageId":"…","role":"ROLE_USER","parts":[{"text":"…"}]}.',
    );
  }
  for (const name of ["messageId", "contextId"] as const) {
    if (typeof message[name] !== "string" || message[name].length > MAX_ID)
      throw new RequestMalformedError(`${name} must be a string of at most ${MAX_ID} characters.`);
  }
  return message;
}

async function begin(
  context: RequestContext,
  { messageId, contextId: named, parts }: Message,
  skill: unknown,
): Promise<TaskView | Call> {
  const { caller, agent } = context;
  const offered = await agentOf(context);
  const capability = skillOf(context, offered, skill);
  const { input: schema, durable, streaming, noInput } = await caller.capability(agent, capability);
  // ProtoJSON reads data that are null as no content at all.
  const given = noInput ? parts.filter(({ content }) => content) : parts;
  const key = JSON.stringify(["a2a", named, messageId]);
  const tellsContext = takesContext(schema);
  // Derive a missing `contextId` from caller and message id, so that a retry has the same input and two callers never share a context.
  const contextId = named || (tellsContext ? hash("sha256", caller.owner + key).slice(0, 32) : "");
  const input = tellsContext ? inputWithContext(given, schema, contextId) : valueOf(given, schema);
  if (!durable) {
    return {
      capability,
      input,
      streaming,
      contextId: contextId || randomUUID(),
      key: offered.kind === "agent" ? undefined : key,
    };
  }
  const meta = contextId ? { contextId } : {};
  return caller.tasks.submit(agent, capability, input, { key, meta }).catch(reusedId(messageId));
}

/** Returns a handler for `catch` that explains the conflict of two messages with the same id. */
export function reusedId(messageId: string): (error: unknown) => never {
  return (error) => {
    if (!isMeshError(error, "CONFLICT")) throw error;
    const text = `Another message had the messageId ${quote(messageId)}. Give each its own.`;
    throw new RequestMalformedError(text);
  };
}

function skillOf(
  { options: { skills } }: RequestContext,
  { name, capabilities }: OfferedAgent,
  named: unknown,
): string {
  const all = Object.keys(capabilities);
  const only = all.length === 1 ? all[0] : undefined;
  const skill = named ?? (Object.hasOwn(skills, name) ? skills[name] : only);
  if (typeof skill === "string") return skill;
  throw new RequestMalformedError(
    `${name} has the skills ${all.join(", ")}. Name one in the message: "metadata":{"skill":"${all[0]}"}.`,
  );
}

async function answer(
  context: RequestContext,
  { taskId, contextId, parts, metadata }: Message,
): Promise<TaskView> {
  const { question, ...view } = await ownTask(context, taskId);
  if (contextId && contextId !== contextOf(view))
    throw new RequestMalformedError(`Task ${taskId} has another contextId.`);
  if (question === undefined)
    throw new UnsupportedOperationError(
      `Task ${taskId} is ${view.state} and asks you nothing. A message without taskId begins a new one.`,
    );
  if ((metadata?.["question"] ?? question.id) !== question.id)
    throw new UnsupportedOperationError(
      `Task ${taskId} asks another question now. GetTask tells which.`,
    );
  await context.caller.tasks.answer(taskId, valueOf(parts, question.schema), question.id);
  return { ...view, state: "working" };
}

async function reply(context: RequestContext, call: Call): Promise<Message> {
  const { caller, agent, signal } = context;
  const { capability, input, key, contextId } = call;
  const parts = call.streaming
    ? await gathered(context, call)
    : partsOf(await caller.call(agent, capability, input, { signal, key }));
  return messageOf(parts, { contextId });
}

/** Collects a stream into parts: its chunks with adjacent text joined, then its result if that adds anything. */
async function gathered(
  { caller, agent, signal, edge }: RequestContext,
  { capability, input }: Call,
): Promise<Part[]> {
  const stream = await caller.stream(agent, capability, input, { signal });
  const values: unknown[] = [];
  let room = gatheredBytes(edge.settings.limits);
  for await (const chunk of stream) {
    room -= JSON.stringify(chunk).length;
    if (room < 0)
      throw new MeshError(
        "MESSAGE_TOO_LARGE",
        "The answer is too long for one message. Ask for a stream.",
      );
    const joins = typeof chunk === "string" && typeof values.at(-1) === "string";
    values.push(joins ? (values.pop() as string) + chunk : chunk);
  }
  const result = await stream.result;
  const saysMore = values.length === 0 || (result !== null && result !== values[0]);
  return [...values.map(partOf), ...(saysMore ? partsOf(result) : [])];
}
