import { randomUUID } from "node:crypto";
import { SendMessageRequest, TaskState, type StreamResponse } from "@a2a-js/sdk";
import type { Client } from "@a2a-js/sdk/client";
import { MeshError, backoffMs, isMeshError, sleep } from "@plexus/core";
import { resetIdleTimer } from "../imports/guard.ts";
import { Answer } from "./answer.ts";
import type { Reply, InputMessage } from "./contract.ts";
import { refusalOf } from "./errors.ts";

const POLLING = { firstMs: 50, maxMs: 2_000 };
const CANCEL_MS = 5_000;

export interface RemoteAgentClient {
  readonly name: string;
  readonly client: Client;
  readonly streaming: boolean;
  readonly serviceParameters: Record<string, string>;
}

/** Sends one message, once, and yields the text of the answer. A task that the caller no longer waits for is canceled. */
export async function* converse(
  partner: RemoteAgentClient,
  said: InputMessage,
  signal: AbortSignal,
): AsyncGenerator<string, Reply> {
  const { name, client, serviceParameters } = partner;
  const answer = new Answer(name);
  let silent = true;
  try {
    for await (const event of events(partner, said, answer, signal)) {
      resetIdleTimer(signal);
      const text = answer.take(event);
      silent &&= text === "";
      if (text) yield text;
    }
  } finally {
    if (answer.running && answer.taskId) {
      const options = { serviceParameters, signal: AbortSignal.timeout(CANCEL_MS) };
      client
        .cancelTask({ id: answer.taskId, tenant: "", metadata: undefined }, options)
        .catch(() => undefined);
    }
  }
  const reply = answer.reply();
  if (silent && reply.text) yield reply.text;
  return reply;
}

/** Yields the answer's events from the stream, and polls the task if the stream ends early. */
async function* events(
  partner: RemoteAgentClient,
  said: InputMessage,
  answer: Answer,
  signal: AbortSignal,
): AsyncGenerator<StreamResponse> {
  const { name, client, serviceParameters } = partner;
  const bear = (thrown: unknown): void => {
    const error = refusalOf(name, thrown);
    const passing =
      !isMeshError(error) || error.code === "AGENT_LOST" || error.code === "RATE_LIMITED";
    if (passing) return;
    throw error.code === "INVALID_INPUT"
      ? new MeshError("AGENT_LOST", `${name} has lost the task that it had begun.`)
      : error;
  };
  try {
    for await (const event of send(partner, said, signal)) {
      yield event;
      // After a question is answered, the stream may begin with the task's old state, which still asks for input.
      const stale =
        said.taskId &&
        event.payload?.$case === "task" &&
        answer.state === TaskState.TASK_STATE_INPUT_REQUIRED;
      if (!answer.running && !stale) return;
    }
    if (!answer.running) return;
  } catch (error) {
    if (!answer.taskId) throw refusalOf(name, error);
  }
  if (!answer.taskId)
    throw new MeshError("AGENT_LOST", `${name} has ended its stream without an answer.`);
  for (let attempt = 1; ; attempt++) {
    await sleep(backoffMs(POLLING, attempt), signal);
    const task = await client
      .getTask({ id: answer.taskId, tenant: "", historyLength: 0 }, { serviceParameters, signal })
      .catch(bear);
    if (!task) continue;
    yield { payload: { $case: "task", value: task } };
    if (!answer.running) return;
  }
}

function send(
  { client, streaming, serviceParameters }: RemoteAgentClient,
  { text, data, skill, ...ids }: InputMessage,
  signal: AbortSignal,
): AsyncGenerator<StreamResponse> {
  const parts = [
    ...(text === undefined ? [] : [{ text }]),
    ...((data ?? null) === null ? [] : [{ data }]),
  ];
  const request = SendMessageRequest.fromJSON({
    message: {
      ...ids,
      messageId: randomUUID(),
      role: "ROLE_USER",
      parts,
      metadata: skill && { skill },
    },
    // Without a stream, return at once to learn the task's id, which is needed to cancel or poll the task.
    configuration: { returnImmediately: !streaming && !ids.taskId },
  });
  return client.sendMessageStream(request, { serviceParameters, signal });
}
