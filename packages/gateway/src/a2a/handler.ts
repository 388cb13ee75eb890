import { AgentCard, type StreamResponse } from "@a2a-js/sdk";
import { A2AError } from "@a2a-js/sdk/errors";
import type { A2ARequestHandler } from "@a2a-js/sdk/server";
import { isMeshError } from "@plexus/core";
import { taskOf } from "./events.ts";
import { sendMessage, streamMessage } from "./messages.ts";
import { deletePush, getPush, listPushes, setPush } from "./push.ts";
import { cancelTask, listTasks, subscribeToTask } from "./tasks.ts";
import { agentOf, ownTask, type Visit } from "./visit.ts";

/** All that the SDK's transports ask of a card. The task of an agent that has no instance, and so no card, can still be read. */
const SERVED = AgentCard.fromJSON({
  capabilities: { streaming: true },
  supportedInterfaces: ["1.0", "0.3"].map((protocolVersion) => ({
    protocolBinding: "GRPC",
    protocolVersion,
  })),
});

interface Binding {
  /** What to throw in the place of an error. */
  translate(error: unknown): Error;
  /** Resolves when the reader can take a further event. */
  drained?(): Promise<unknown> | undefined;
}

/** The operations of A2A for one request, as the SDK's transports call them. */
export function handlerOf(visit: Visit, binding: Binding): A2ARequestHandler {
  const fail = (err: unknown): never => {
    if (!isMeshError(err) && !(err instanceof A2AError) && !visit.signal.aborted)
      visit.edge.mesh.log.error({ err }, "the gateway has failed at a request of A2A");
    throw binding.translate(err);
  };
  async function* paced(
    events: AsyncIterable<StreamResponse>,
  ): AsyncGenerator<StreamResponse, void, undefined> {
    try {
      for await (const event of events) {
        yield event;
        await binding.drained?.();
      }
    } catch (error) {
      fail(error);
    }
  }
  return {
    getAgentCard: async () => SERVED,
    getAuthenticatedExtendedAgentCard: () =>
      agentOf(visit)
        .then((agent) => visit.cards.of(visit.caller, agent))
        .then((card) => (visit.legacy ? { ...card, signatures: [] } : card))
        .catch(fail),
    sendMessage: (request) => sendMessage(visit, request).catch(fail),
    sendMessageStream: (request) => paced(streamMessage(visit, request)),
    resubscribe: ({ id }) => paced(subscribeToTask(visit, id)),
    getTask: ({ id }) => ownTask(visit, id).then(taskOf, fail),
    listTasks: (request) => listTasks(visit, request).catch(fail),
    cancelTask: ({ id }) => cancelTask(visit, id).catch(fail),
    createTaskPushNotificationConfig: (config) =>
      ownTask(visit, config.taskId)
        .then(() => setPush(visit, config))
        .catch(fail),
    getTaskPushNotificationConfig: ({ taskId, id }) => getPush(visit, taskId, id).catch(fail),
    listTaskPushNotificationConfigs: ({ taskId }) =>
      listPushes(visit, taskId).then((configs) => ({ configs, nextPageToken: "" }), fail),
    deleteTaskPushNotificationConfig: ({ taskId, id }) => deletePush(visit, taskId, id).catch(fail),
  };
}
