import { AgentCard, type StreamResponse } from "@a2a-js/sdk";
import { A2AError } from "@a2a-js/sdk/errors";
import type { A2ARequestHandler } from "@a2a-js/sdk/server";
import { logged } from "../base/errors.ts";
import { isAssistantTaskId } from "../facade/assistant-tasks.ts";
import {
  cancelAssistantTask,
  getAssistantTask,
  noPush,
  pageOfAssistantTasks,
  sendToAssistant,
  streamToAssistant,
  subscribeToAssistantTask,
} from "./assistants.ts";
import { taskOf } from "./events.ts";
import { sendMessage, streamMessage } from "./messages.ts";
import { deletePush, getPush, listPushes, setPush } from "./push.ts";
import { cancelTask, listTasks, subscribeToTask } from "./tasks.ts";
import { agentOf, ownTask, type RequestContext } from "./request-context.ts";

/** A minimal card for the SDK's transports, so that a task can be read even if its agent has no instance and thus no card. */
const SERVED = AgentCard.fromJSON({
  capabilities: { streaming: true },
  supportedInterfaces: ["1.0", "0.3"].map((protocolVersion) => ({
    protocolBinding: "GRPC",
    protocolVersion,
  })),
});

interface Binding {
  /** Converts an error to the form that this A2A transport (JSON-RPC, HTTP+JSON or gRPC) throws. */
  translate(error: unknown): Error;
  /** Backpressure: resolves when the client can take a further event. */
  drained?(): Promise<unknown> | undefined;
}

/** The operations of A2A for one request, as the SDK's transports call them. */
export function handlerOf(context: RequestContext, binding: Binding): A2ARequestHandler {
  const fail = (err: unknown): never => {
    const isExpected = err instanceof A2AError || context.signal.aborted;
    throw binding.translate(isExpected ? err : logged(err, context.edge.mesh.log));
  };
  async function* paced(
    events: () => Promise<AsyncIterable<StreamResponse>>,
  ): AsyncGenerator<StreamResponse, void, undefined> {
    try {
      for await (const event of await events()) {
        yield event;
        await binding.drained?.();
      }
    } catch (error) {
      fail(error);
    }
  }
  /** Whether the request is for an assistant. A task id decides if given, because an ordinary agent may once have had the same name. */
  const chats = async (task?: unknown): Promise<boolean> =>
    task ? isAssistantTaskId(task) : (await context.caller.assistant(context.agent)) !== undefined;
  const pushing = <T>(task: unknown, work: () => Promise<T>): Promise<T> =>
    (isAssistantTaskId(task) ? Promise.reject(noPush()) : work()).catch(fail);
  return {
    getAgentCard: async () => SERVED,
    getAuthenticatedExtendedAgentCard: () =>
      agentOf(context)
        .then((agent) => context.cards.of(context.caller, agent))
        .then((card) => (context.legacy ? { ...card, signatures: [] } : card))
        .catch(fail),
    sendMessage: (request) =>
      chats(request.message?.taskId)
        .then((yes) => (yes ? sendToAssistant(context, request) : sendMessage(context, request)))
        .catch(fail),
    sendMessageStream: (request) =>
      paced(async () =>
        ((await chats(request.message?.taskId)) ? streamToAssistant : streamMessage)(
          context,
          request,
        ),
      ),
    resubscribe: ({ id }) =>
      paced(async () =>
        ((await chats(id)) ? subscribeToAssistantTask : subscribeToTask)(context, id),
      ),
    getTask: ({ id }) =>
      chats(id)
        .then((yes) => (yes ? getAssistantTask(context, id) : ownTask(context, id).then(taskOf)))
        .catch(fail),
    listTasks: (request) =>
      chats()
        .then((yes) => listTasks(context, request, yes ? pageOfAssistantTasks : undefined))
        .catch(fail),
    cancelTask: ({ id }) =>
      chats(id)
        .then((yes) => (yes ? cancelAssistantTask : cancelTask)(context, id))
        .catch(fail),
    createTaskPushNotificationConfig: (config) =>
      pushing(config.taskId, () =>
        ownTask(context, config.taskId).then(() => setPush(context, config)),
      ),
    getTaskPushNotificationConfig: ({ taskId, id }) =>
      pushing(taskId, () => getPush(context, taskId, id)),
    listTaskPushNotificationConfigs: ({ taskId }) =>
      pushing(taskId, async () => ({
        configs: await listPushes(context, taskId),
        nextPageToken: "",
      })),
    deleteTaskPushNotificationConfig: ({ taskId, id }) =>
      pushing(taskId, () => deletePush(context, taskId, id)),
  };
}
