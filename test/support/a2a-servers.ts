import { promisify } from "node:util";
import { AgentCard, Task, TaskArtifactUpdateEvent, TaskStatusUpdateEvent } from "@a2a-js/sdk";
import * as server from "@a2a-js/sdk/server";
import * as routes from "@a2a-js/sdk/server/express";
import * as rpc from "@a2a-js/sdk/server/grpc";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import * as oldServer from "a2a-v03/server";
import * as oldRoutes from "a2a-v03/server/express";
import * as oldRpc from "a2a-v03/server/grpc";
import express from "express";
import { onTestFinished } from "vitest";
import { serve } from "./a2a.ts";
import { gate } from "./mesh.ts";

type State = "working" | "completed" | "input-required" | "failed" | "canceled";

interface Voice {
  status(state: State, text?: string): void;
  chunk(text: string, append: boolean): void;
}

const contextId = "trip";
const userBuilder = routes.UserBuilder.noAuthentication;

/** A travel agent on the official SDK of one version, with one binding. It knows the messages `ask`, `fail` and `hang`, and books any other. */
export async function officialServer(
  protocolVersion: "1.0" | "0.3",
  binding: string,
  streaming = true,
) {
  const app = express();
  const grpc = new Server();
  const url = await serve(app);
  const port = await promisify(grpc.bindAsync.bind(grpc))(
    "127.0.0.1:0",
    ServerCredentials.createInsecure(),
  );
  const over = gate();
  onTestFinished(() => (over.open(), grpc.forceShutdown()));
  const travel = {
    url,
    origins: [`http://127.0.0.1:${port}`],
    heard: [] as unknown[],
    canceled: 0,
  };
  const endpoint = binding === "GRPC" ? `127.0.0.1:${port}` : `${url}/agent`;
  const common = {
    name: "Travel",
    description: "Books trips",
    version: "2.1.0",
    capabilities: { streaming },
    defaultInputModes: ["text/plain"],
    defaultOutputModes: ["text/plain"],
    skills: [{ id: "book", name: "Book", description: "Books a trip", tags: [] }],
  };
  const act = async (text: string, skill: unknown, voice: Voice): Promise<void> => {
    travel.heard.push(skill);
    if (text === "ask") return voice.status("input-required", "Where to?");
    if (text === "fail") return voice.status("failed", "Sold\u001B out");
    voice.status("working");
    voice.chunk("Booked ", false);
    if (text === "hang") return over.opened;
    voice.chunk(text, true);
    voice.status("completed");
  };
  const cancel = async (voice: Voice): Promise<void> => {
    travel.canceled++;
    voice.status("canceled");
  };
  if (protocolVersion === "1.0") {
    const card = AgentCard.fromJSON({
      ...common,
      supportedInterfaces: [{ url: endpoint, protocolBinding: binding, protocolVersion }],
    });
    const requestHandler = new server.DefaultRequestHandler(card, new server.InMemoryTaskStore(), {
      execute({ taskId: id, task, userMessage: { parts, metadata } }, bus) {
        bus.publish(
          server.AgentEvent.task(
            task ?? Task.fromJSON({ id, contextId, status: { state: "TASK_STATE_SUBMITTED" } }),
          ),
        );
        return act(parts[0]!.content!.value, metadata?.["skill"], voiceOf(id, bus));
      },
      cancelTask: (id, bus) => cancel(voiceOf(id, bus)),
    });
    app.use(
      "/.well-known/agent-card.json",
      routes.agentCardHandler({ agentCardProvider: requestHandler }),
    );
    app.use(
      "/agent",
      (binding === "JSONRPC" ? routes.jsonRpcHandler : routes.restHandler)({
        requestHandler,
        userBuilder,
      }),
    );
    grpc.addService(rpc.A2AService, rpc.grpcService({ requestHandler, userBuilder }));
  } else {
    const card = {
      ...common,
      url: endpoint,
      preferredTransport: binding,
      protocolVersion: "0.3.0",
    };
    const requestHandler = new oldServer.DefaultRequestHandler(
      card,
      new oldServer.InMemoryTaskStore(),
      {
        execute({ taskId: id, task, userMessage: { parts, metadata } }, bus) {
          if (!task) bus.publish({ kind: "task", id, contextId, status: { state: "submitted" } });
          return act((parts[0] as { text: string }).text, metadata?.["skill"], oldVoiceOf(id, bus));
        },
        cancelTask: (id, bus) => cancel(oldVoiceOf(id, bus)),
      },
    );
    app.use(
      "/.well-known/agent-card.json",
      oldRoutes.agentCardHandler({ agentCardProvider: requestHandler }),
    );
    app.use(
      "/agent",
      (binding === "JSONRPC" ? oldRoutes.jsonRpcHandler : oldRoutes.restHandler)({
        requestHandler,
        userBuilder,
      }),
    );
    grpc.addService(oldRpc.A2AService, oldRpc.grpcService({ requestHandler, userBuilder }));
  }
  return travel;
}

function voiceOf(taskId: string, bus: server.ExecutionEventBus): Voice {
  return {
    status(name, text = name) {
      const state = `TASK_STATE_${name.toUpperCase().replace("-", "_")}`;
      const status = { state, message: { messageId: name, role: "ROLE_AGENT", parts: [{ text }] } };
      bus.publish(
        server.AgentEvent.statusUpdate(
          TaskStatusUpdateEvent.fromJSON({ taskId, contextId, status }),
        ),
      );
    },
    chunk(text, append) {
      const artifact = { artifactId: "ticket", parts: [{ text }] };
      bus.publish(
        server.AgentEvent.artifactUpdate(
          TaskArtifactUpdateEvent.fromJSON({ taskId, contextId, artifact, append }),
        ),
      );
    },
  };
}

function oldVoiceOf(taskId: string, bus: oldServer.ExecutionEventBus): Voice {
  return {
    status: (state, text = state) =>
      bus.publish({
        kind: "status-update",
        taskId,
        contextId,
        final: state !== "working",
        status: {
          state,
          message: {
            kind: "message",
            messageId: state,
            role: "agent",
            parts: [{ kind: "text", text }],
          },
        },
      }),
    chunk: (text, append) =>
      bus.publish({
        kind: "artifact-update",
        taskId,
        contextId,
        append,
        artifact: { artifactId: "ticket", parts: [{ kind: "text", text }] },
      }),
  };
}
