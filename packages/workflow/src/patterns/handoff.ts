import { createHash } from "node:crypto";
import { MeshError } from "@plexus/core";
import type { NewChatMessage, ToolCall, ToolResult } from "./conversation.ts";

/** An agent that another one may hand off to. */
export interface Peer {
  readonly name: string;
  readonly description: string;
}

/** The target of a hand-off, and the task for that agent. */
export interface Order {
  readonly to: string;
  readonly task?: string;
  /** The tool call with which a model requested the hand-off. */
  readonly call?: ToolCall;
}

/** A tool call with its result. */
export interface AnsweredCall {
  readonly call: ToolCall;
  readonly result: ToolResult;
}

/** A reply that passes the turn to another agent. Created by {@link handoff}, or by {@link modelAgent} at its model's request. */
export class Handoff {
  readonly orders: readonly Order[];
  readonly text: string;
  /** The agent's intermediate messages before the hand-off. */
  readonly working: readonly NewChatMessage[];
  /** The other tool calls in the message that hands off, with their results. */
  readonly others: readonly AnsweredCall[];
  readonly summary: NewChatMessage["summary"];

  constructor(
    orders: readonly Order[],
    options: {
      readonly text?: string;
      readonly working?: readonly NewChatMessage[];
      readonly others?: readonly AnsweredCall[];
      readonly summary?: NewChatMessage["summary"];
    } = {},
  ) {
    this.orders = orders;
    this.text = options.text ?? "";
    this.working = options.working ?? [];
    this.others = options.others ?? [];
    this.summary = options.summary;
  }
}

/**
 * Creates the reply with which an agent of a pattern passes the turn to another agent. A supervisor may name several at once.
 * The conversation records it as a tool call and its tool message.
 *
 * @example
 * ```ts
 * import { handoff, lastText, type AgentFunction } from "plexus/workflow";
 *
 * const sales: AgentFunction = ({ messages }) =>
 *   /refund/.test(lastText(messages, "user")) ? handoff("billing", { task: "Refund it." }) : "Welcome.";
 * ```
 */
export function handoff(
  to: string | readonly string[],
  options: {
    /** Instructions for the other agent, which receives them as `task`. */
    readonly task?: string;
    /** The text of the message that hands off. */
    readonly text?: string;
    /** The agent's intermediate messages before the hand-off, such as tool calls and their results. */
    readonly working?: readonly NewChatMessage[];
  } = {},
): Handoff {
  const { task, ...rest } = options;
  const names = typeof to === "string" ? [to] : to;
  return new Handoff(
    names.map((name): Order => (task === undefined ? { to: name } : { to: name, task })),
    rest,
  );
}

/** The description of a tool that is sent to a model. */
export interface ToolSpec {
  readonly name: string;
  readonly description: string;
  /** The JSON Schema of the tool's input. */
  readonly input: Record<string, unknown>;
}

const TO = "transfer_to_";
const BACK = "transfer_back_to_";

/** The maximum length of an agent's name, so that its hand-off tools stay within the providers' limit of 64 characters. */
export const MAX_AGENT_NAME = 64 - BACK.length;

/**
 * Describes the tool that a model calls to hand off to an agent. You need it only if you call a model yourself, because
 * `modelAgent` offers these tools.
 */
export function handoffTool({ name, description }: Peer): ToolSpec {
  return {
    name: `${TO}${name}`,
    description:
      description === "" ? `Hand off to ${name}.` : `Hand off to ${name}: ${description}`,
    input: {
      type: "object",
      properties: { task: { type: "string", description: `What ${name} is to do.` } },
      additionalProperties: false,
    },
  };
}

/** A deterministic id for a tool call: the same in every process that executes this turn, and unique among calls. */
export function callId(turn: string, index: number): string {
  return `call_${createHash("sha256").update(`${turn}#${index}`).digest("hex").slice(0, 24)}`;
}

/** The tool call and result that record a hand-off. */
export function transfer(turn: string, index: number, { to, task, call }: Order): AnsweredCall {
  const made = call ?? {
    id: callId(turn, index),
    name: `${TO}${to}`,
    input: task === undefined ? {} : { task },
  };
  return answered(made, `Handed off to ${to}.`);
}

/** The tool call and result that record an agent handing control back. */
export function transferBack(turn: string, to: string, failed = false): AnsweredCall {
  const call = { id: callId(turn, 0), name: `${BACK}${to}`, input: {} };
  return answered(call, failed ? `${to} is told of the failure.` : `Handed back to ${to}.`);
}

export function answered(
  { id, name, ...call }: ToolCall,
  output: unknown,
  failed = false,
): AnsweredCall {
  return {
    call: { id, name, ...call },
    result: { id, name, output, ...(failed ? { failed } : {}) },
  };
}

/**
 * Returns the agents that take over, and the tool calls that record the hand-offs. Throws `INVALID_OUTPUT` for no target, a target not in
 * `names`, or too many targets: one is allowed, or with `several`, each agent once. A model's excess calls get a failed result instead.
 */
export function applyHandoffs(
  turn: string,
  { orders, others }: Handoff,
  names: readonly string[],
  several: boolean,
): { readonly to: string[]; readonly calls: AnsweredCall[] } {
  if (orders.length === 0) throw new MeshError("INVALID_OUTPUT", "it hands off to no agent");
  const to: string[] = [];
  const calls = orders.map((order, i) => {
    if (!names.includes(order.to)) {
      const text = `it hands off to ${order.to}, which is none of ${names.join(", ")}`;
      throw new MeshError("INVALID_OUTPUT", text);
    }
    if (to.length === 0 || (several && !to.includes(order.to))) {
      to.push(order.to);
      return transfer(turn, i, order);
    }
    const why = several ? `${order.to} can do one thing at a time` : "only one agent can take over";
    if (order.call !== undefined) return answered(order.call, `Not handed off: ${why}.`, true);
    throw new MeshError("INVALID_OUTPUT", `it hands off to ${order.to} as well, and ${why}`);
  });
  return { to, calls: [...calls, ...others] };
}

/** The targets of the last hand-offs, for the error message of a limit. */
export function pathOf(messages: readonly NewChatMessage[]): string {
  const names = messages.flatMap((message) =>
    message.role === "assistant" && message.toolCalls
      ? message.toolCalls.flatMap(
          ({ name }) => /^transfer(?:_back)?_to_(.+)$/.exec(name)?.[1] ?? [],
        )
      : [],
  );
  return `… → ${names.slice(-6).join(" → ")}`;
}

/** The `task` of the last hand-off to this agent since the last user message. */
export function taskFor(agent: string, messages: readonly NewChatMessage[]): string | undefined {
  for (const message of messages.toReversed()) {
    if (message.role === "user") return undefined;
    if (message.role !== "assistant") continue;
    const call = message.toolCalls?.find(({ name }) => name === `${TO}${agent}`);
    if (call === undefined) continue;
    const { task } = (call.input ?? {}) as { readonly task?: unknown };
    return typeof task === "string" ? task : undefined;
  }
  return undefined;
}
