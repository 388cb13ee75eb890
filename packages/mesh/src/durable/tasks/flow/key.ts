import { hash } from "node:crypto";
import {
  DEFAULT_TENANT,
  MAX_OPEN_PER_KEY,
  MeshError,
  fingerprint,
  type Envelope,
  type ResolvedDurability,
} from "@plexus/core";
import type { Delivery } from "../../../transport/pulling/delivery.ts";
import { FLOW } from "../message.ts";
import type { Arrival, Rule } from "./slots.ts";
import { tenantOfTask } from "../placement.ts";

/** The contents of the `Plexus-Flow` header of a task that flow control has held back: its key, arrival order and debounce stage. */
export interface Ticket extends Pick<Arrival, "order" | "stage"> {
  readonly key: string;
}

/** The flow-control rule for keys that are left over from an earlier contract, when the capability no longer has limits. */
export const UNLIMITED: Rule = { by: [], concurrency: MAX_OPEN_PER_KEY };

/** Returns a capability's flow-control rule, or undefined if only the limits of its queues' consumers apply. */
export function ruleOf({ flow, tenantConcurrency }: ResolvedDurability): Rule | undefined {
  if (flow !== undefined || tenantConcurrency > MAX_OPEN_PER_KEY) return flow;
  return { by: [], concurrency: tenantConcurrency, perAttempt: true };
}

/**
 * Returns a task's flow key, hashed into a subject token. Throws `INVALID_INPUT` if the input lacks a part of the key.
 * @param lane the tenant token in the task's subject
 */
export function keyOf(rule: Rule, task: Envelope, lane: string, input: unknown): string {
  const values = rule.by.map((path) => {
    const value = path.reduce((within, field) => fieldOf(within, field), input);
    if (value !== undefined) return value;
    const text = `The flow of ${task.recipient}.${task.name} is by ${path.join(".") || "the input"}, which this task lacks.`;
    throw new MeshError("INVALID_INPUT", text);
  });
  const tenant = rule.perAttempt ? lane : (tenantOfTask(task, lane) ?? DEFAULT_TENANT);
  const print = fingerprint([tenant, ...values]);
  if (print !== "") return hash("sha256", print, "hex").slice(0, 32);
  const text = `The flow of ${task.recipient}.${task.name} is by a value that is no plain data.`;
  throw new MeshError("INVALID_INPUT", text);
}

export function fieldOf(within: unknown, field: string): unknown {
  if (typeof within !== "object" || within === null) return undefined;
  return Object.hasOwn(within, field) ? (within as Record<string, unknown>)[field] : undefined;
}

export function formatTicket({ key, order, stage }: Ticket): string {
  return `${key} ${order} ${stage}`;
}

export function ticketOf(delivered: Delivery): Ticket | undefined {
  const header = delivered.header(FLOW);
  const [, key, order, stage] = (header && /^([0-9a-f]{32}) (\d+) (\w+)$/.exec(header)) || [];
  if (key === undefined) return undefined;
  return { key, order: Number(order), stage: stage === "quiet" ? stage : "through" };
}
