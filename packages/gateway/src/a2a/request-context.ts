import { RequestMalformedError } from "@a2a-js/sdk/errors";
import { MeshError, quote } from "@plexus/core";
import { Refusal } from "../base/errors.ts";
import type { Caller } from "../facade/caller.ts";
import type { OfferedAgent } from "../facade/offer.ts";
import type { TaskView } from "../facade/task-view.ts";
import type { Edge } from "../server/edge.ts";
import type { Cards } from "./cards.ts";
import type { A2aOptions } from "./options.ts";

/** The state that all A2A requests share. */
export interface Service {
  readonly edge: Edge;
  readonly options: A2aOptions;
  readonly cards: Cards;
}

/** The context of one A2A request from an authenticated caller to one agent, over any transport (JSON-RPC, HTTP+JSON or gRPC). */
export interface RequestContext extends Service {
  readonly caller: Caller;
  readonly agent: string;
  /** True if the caller uses A2A 0.3. */
  readonly legacy: boolean;
  /** Fires when the caller has gone. */
  readonly signal: AbortSignal;
}

export async function agentOf({
  edge,
  caller,
  agent,
}: Pick<RequestContext, "edge" | "caller" | "agent">): Promise<OfferedAgent> {
  if (!caller.agent(agent)) await edge.catalog.settled(agent);
  const found = (await caller.assistant(agent)) ?? caller.agent(agent);
  if (found) return found;
  const text = `No agent ${quote(agent)} is offered to you. GET /a2a lists those that are.`;
  throw caller.unready(agent) ?? new Refusal(404, "NO_AGENT", text);
}

/** Throws unless a request has given the id of a task. */
export function taskIdIn(id: unknown): string {
  if (typeof id === "string" && id !== "") return id;
  throw new RequestMalformedError("The request needs the id of a task.");
}

/** Reads a task that this caller has submitted to this agent. Rejects with `NO_TASK` for any other task. */
export async function ownTask(
  { caller, agent }: RequestContext,
  given: unknown,
): Promise<TaskView> {
  const id = taskIdIn(given);
  const view = await caller.tasks.get(id);
  if (view.agent === agent) return view;
  throw new MeshError("NO_TASK", `Task ${id} belongs to the agent ${view.agent}.`);
}

/** The signals that end a request's wait: the caller has left, or the gateway closes. */
export function endsOf({ signal, edge }: RequestContext): AbortSignal[] {
  return [signal, edge.closing];
}
