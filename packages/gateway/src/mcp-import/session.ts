import {
  Client,
  INVALID_PARAMS,
  ProtocolError,
  SdkHttpError,
  StreamableHTTPClientTransport,
  specTypeSchemas,
  type CallToolResult,
  type ElicitRequest,
  type ElicitResult,
  type Tool,
  type Transport,
} from "@modelcontextprotocol/client";
import { TasksClientExtension } from "@modelcontextprotocol/client/ext/tasks";
import {
  isUnclear,
  outageOf,
  MAX_TIMER_MS,
  MeshError,
  raceSignal,
  settledWithin,
} from "@plexus/core";
import type { Logger } from "@plexus/mesh";
import { z } from "zod";
import { resetIdleTimer, longestMs, reasonOf, tidy } from "../imports/guard.ts";
import type { Connection, ConnectionEvents, Remote } from "../imports/remote.ts";
import type { McpServer } from "./options.ts";
import { skillCapabilities } from "./skills.ts";
import { capabilitiesOf, missingTools, type Arguments } from "./tools.ts";

const FAREWELL_MS = 1_000;
/** The JSON-RPC error code with which a server reports that the client lacks a required capability. */
const CAPABILITY_MISSING = -32_021;
const LegacyTask = z.object({ task: z.object({ taskId: z.string() }) });

/** Request options that turn off the SDK's timeout, because the signal already includes one. */
const until = (signal: AbortSignal) => ({ signal, timeout: MAX_TIMER_MS });

/** One connection to an MCP server, with either the modern or the legacy protocol. */
export class McpSession implements Connection {
  readonly #server: McpServer;
  readonly #transport: Transport;
  readonly #events: ConnectionEvents;
  readonly #log: Logger;
  readonly #tasks = new TasksClientExtension();
  readonly #client: Client;
  readonly #calls = new Set<Promise<unknown>>();
  #missing = "";

  constructor(server: McpServer, transport: Transport, events: ConnectionEvents, log: Logger) {
    const { era, answer, command, startTimeout } = server;
    const debug = (what: unknown): void => log.debug({}, reasonOf(what));
    this.#server = server;
    this.#transport = transport;
    this.#events = events;
    this.#log = log;
    this.#client = new Client(
      { name: "plexus", version: "0.10.0" },
      {
        // A program that does not answer the version probe in time is treated as a legacy server.
        versionNegotiation: { mode: era, probe: { timeoutMs: startTimeout / (command ? 4 : 1) } },
        extensions: [this.#tasks],
        capabilities: answer ? { elicitation: { form: { applyDefaults: true } } } : {},
        listChanged: {
          tools: { autoRefresh: false, debounceMs: 0, onChanged: () => events.changed() },
        },
        logger: { debug, warn: debug },
      },
    );
    if (answer) this.#client.setRequestHandler("elicitation/create", (one) => this.#answer(one));
  }

  async open(signal: AbortSignal, onClose: () => void): Promise<this> {
    try {
      await raceSignal(this.#client.connect(this.#transport, until(signal)), signal);
    } catch (error) {
      await this.close();
      throw error;
    }
    Object.assign(this.#client, { onclose: onClose });
    if (this.#client.getProtocolEra() === "modern") completeByDefault(this.#transport);
    return this;
  }

  async describe(signal: AbortSignal): Promise<Remote> {
    const wanted = this.#server.tools;
    const { tools } = await this.#client.listTools({}, { ...until(signal), cacheMode: "bypass" });
    const missing = missingTools(tools, wanted);
    if (missing && missing !== this.#missing) this.#log.warn({}, missing);
    this.#missing = missing;
    const about = this.#client.getServerVersion();
    return {
      description: about?.description ?? about?.title ?? about?.name,
      version: about?.version,
      capabilities: {
        ...capabilitiesOf(tools, wanted, (tool, input, own) =>
          this.#track(this.#call(tool, input, own)),
        ),
        ...(this.#server.skills && skillCapabilities(this.#client, (call) => this.#track(call))),
      },
    };
  }

  async close(): Promise<void> {
    const transport = this.#transport;
    // Let calls finish: a call that the server refuses for its stale session can be retried, but a call that is cut off cannot.
    await settledWithin(Promise.allSettled(this.#calls), FAREWELL_MS);
    if (transport instanceof StreamableHTTPClientTransport)
      await settledWithin(transport.terminateSession(), FAREWELL_MS);
    await this.#client.close();
    await transport.close();
  }

  async #track<T>(call: Promise<T>): Promise<T> {
    this.#calls.add(call);
    try {
      return await call;
    } catch (error) {
      throw this.#explain(error);
    } finally {
      this.#calls.delete(call);
    }
  }

  async #call(tool: Tool, input: Arguments, signal: AbortSignal): Promise<CallToolResult> {
    // Drop the output schema, because the gateway never compiles a remote schema.
    const { outputSchema: _, ...toolDefinition } = tool;
    const params = { name: tool.name, arguments: input };
    const options = { ...until(signal), toolDefinition, onprogress: () => resetIdleTimer(signal) };
    if (this.#client.getProtocolEra() === "modern") {
      const outcome = await this.#tasks.callTool(params, options);
      return outcome.kind === "result" ? outcome.result : this.#task(outcome.task.taskId, signal);
    }
    return tool.execution?.taskSupport === "required"
      ? this.#legacyTask(params, signal)
      : this.#client.callTool(params, options);
  }

  async #task(id: string, signal: AbortSignal): Promise<CallToolResult> {
    const answered = new Set<string>();
    let declined = "";
    const ended = await this.#tasks
      .waitFor(id, {
        signal,
        onUpdate: async (task) => {
          resetIdleTimer(signal);
          if (task.status !== "input_required") return;
          for (const [key, request] of Object.entries(task.inputRequests)) {
            if (answered.has(key)) continue;
            answered.add(key);
            const answer = await this.#answer(request as ElicitRequest);
            if (answer.action === "decline") declined = ` ${unanswered(request as ElicitRequest)}`;
            await this.#tasks.update(id, { [key]: answer }, until(signal));
          }
        },
      })
      .catch((error: unknown) => {
        this.#tasks.cancel(id).catch(() => undefined);
        throw afterStart(error);
      });
    if (ended.status === "completed") return { content: [], ...ended.result };
    const why = ended.status === "failed" ? ended.error.message : "it was canceled";
    throw new MeshError("AGENT_FAILED", `The server's task has failed: ${tidy(why)}${declined}`);
  }

  async #legacyTask(call: object, signal: AbortSignal): Promise<CallToolResult> {
    const client = this.#client;
    const params = { ...call, task: { ttl: longestMs(this.#server) } };
    const { task } = await client.request(
      { method: "tools/call", params },
      LegacyTask,
      until(signal),
    );
    try {
      const request = { method: "tasks/result", params: task };
      return await client.request(request, specTypeSchemas.CallToolResult, until(signal));
    } catch (error) {
      client.request({ method: "tasks/cancel", params: task }, z.unknown()).catch(() => undefined);
      throw error instanceof SdkHttpError ? new Error(error.message) : afterStart(error);
    }
  }

  async #answer({ params }: ElicitRequest): Promise<ElicitResult> {
    const content =
      "requestedSchema" in params &&
      (await this.#server.answer?.({ message: params.message, schema: params.requestedSchema }));
    return content ? { action: "accept", content } : { action: "decline" };
  }

  #explain(error: unknown): unknown {
    if (error instanceof ProtocolError) {
      if (
        error.code === CAPABILITY_MISSING &&
        JSON.stringify(error.data ?? "").includes("elicitation")
      )
        return new MeshError("AGENT_FAILED", `${reasonOf(error)} ${unanswered()}`);
      const wrong = error.code === INVALID_PARAMS;
      return new MeshError(wrong ? "INVALID_INPUT" : "AGENT_FAILED", reasonOf(error));
    }
    if (!(error instanceof SdkHttpError)) return error;
    const { status, message } = error;
    if (status === 429)
      return new MeshError("RATE_LIMITED", "The MCP server asks for fewer calls.");
    const stale = status === 404 || (status === 400 && /session|not initialized/i.test(message));
    if (!stale || this.#transport.sessionId === undefined) return error;
    const lost = new MeshError("AGENT_LOST", "The MCP server has ended the session.", {
      retryable: true,
    });
    this.#events.lost(lost);
    return lost;
  }
}

/** Hides an outage that follows the start of a tool, because a caller that waits would repeat it. */
function afterStart(error: unknown): unknown {
  return outageOf(error)?.kind === "down" || isUnclear(error) ? new Error(reasonOf(error)) : error;
}

function unanswered(request?: ElicitRequest): string {
  const question = request ? JSON.stringify(tidy(request.params.message)) : "a question";
  return `The server asks ${question}, which the gateway cannot answer. The import's option "answer" fills in forms.`;
}

/** Defaults a missing `resultType` to "complete". The SDK would reject such a result. */
function completeByDefault(transport: Transport): void {
  const deliver = transport.onmessage!;
  const onmessage: typeof deliver = (message, extra) => {
    if ("result" in message) message.result["resultType"] ??= "complete";
    deliver(message, extra);
  };
  Object.assign(transport, { onmessage });
}
