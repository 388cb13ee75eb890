import {
  GRAPH_PREFIX,
  assistantOf,
  type SpanAttributes,
  type SpanStart,
  type Scope,
} from "@plexus/core";
// OpenTelemetry's semantic conventions 1.45 for messaging, and its GenAI conventions 0.1.0.
import type { Traced, TracedKind } from "../../runtime/spans.ts";

const VERBS = { call: "call", task: "submit", event: "publish", command: "send", run: "send" };

/** The span of a sender. A `producer` awaits no answer. */
export function sending(
  kind: "client" | "producer",
  work: TracedKind,
  id: string,
  target: string,
  name: string | undefined,
): SpanStart {
  const to = destination(target, name);
  const type = kind === "client" ? "send" : "create";
  return {
    name: `${VERBS[work]} ${to}`,
    kind,
    attributes: message(work, VERBS[work], type, to, id),
  };
}

/** The span of a handler. */
export function handling(
  scope: Scope,
  work: TracedKind,
  contract: Traced,
  name: string | undefined,
  input: unknown,
): SpanStart {
  const to = destination(contract.name, name);
  const attributes = message(work, "process", "process", to, scope.id);
  let operation = "process";
  if (work === "call" || work === "task" || work === "run") {
    operation = work === "run" ? "invoke_workflow" : "invoke_agent";
    attributes["gen_ai.operation.name"] = operation;
    attributes["gen_ai.agent.name"] =
      work === "run" ? graphOrAssistant(contract.name) : contract.name;
    attributes["gen_ai.agent.version"] = contract.version;
  }
  if (work === "run" && assistantOf(contract.name) && scope.recipient) {
    attributes["gen_ai.conversation.id"] = scope.recipient;
    attributes["plexus.threads"] = contract.name;
  }
  if (work === "task") attributes["plexus.attempt"] = scope.execution?.attempt ?? 1;
  const kind = work === "task" || work === "event" ? "consumer" : "server";
  return {
    name: `${operation} ${to}`,
    kind,
    attributes,
    input,
    links: scope.execution?.task?.links,
  };
}

function graphOrAssistant(agent: string): string {
  return assistantOf(agent) ?? agent.slice(GRAPH_PREFIX.length);
}

function destination(target: string, name: string | undefined): string {
  return name === undefined ? target : `${target}.${name}`;
}

function message(
  work: TracedKind,
  verb: string,
  type: string,
  to: string,
  id: string,
): SpanAttributes {
  return {
    "messaging.system": "nats",
    "messaging.operation.name": verb,
    "messaging.operation.type": type,
    "messaging.destination.name": to,
    "messaging.message.id": id,
    "plexus.work": work,
  };
}
