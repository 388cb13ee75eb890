import {
  MeshError,
  approvalIn,
  quote,
  raceSignal,
  toolBan,
  type ApprovalAnswer,
  type ApprovalRequest,
  type ApprovalSite,
  type EffectKey,
  type EffectOptions,
} from "@plexus/core";
import type { z } from "zod";
import type { Fleet } from "../base/fleet.ts";
import type { Tool } from "./tool.ts";

/** Asks a person whether a tool may run. */
export type OnApproval = (
  request: ApprovalRequest & {
    /** Idempotency key of the question. It stays the same if the loop restarts before an answer, so ask only once per key. */
    readonly key: string;
    readonly signal: AbortSignal | undefined;
  },
) => ApprovalAnswer | Promise<ApprovalAnswer>;

/** Records effects, and may be able to ask a person. The context of a workflow node implements this interface. */
export interface Recorder {
  effect<T>(
    name: string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T>;
  interrupt?<A>(question: unknown, schema: z.ZodType<A>, options: { readonly name: string }): A;
}

/** A recorder that takes keys, as the contexts of handlers and nodes do. */
export interface KeyedRecorder {
  effect<T>(key: EffectKey | string, run: (key: string) => T | Promise<T>): Promise<T>;
  interrupt?<A>(
    question: unknown,
    schema: z.ZodType<A>,
    options: { readonly key?: EffectKey; readonly name?: string },
  ): A;
}

/**
 * Returns the function that asks a person to approve a tool call. Throws `INVALID_CONTRACT` if a tool needs approval and no person can be
 * asked.
 */
export function personAsker(
  tools: readonly Tool[],
  effects: Recorder,
  onApproval: OnApproval | undefined,
  signal: AbortSignal | undefined,
  audit: Fleet["audit"],
): ApprovalSite["ask"] {
  const guarded = tools.find(({ approve = false }) => approve !== false);
  if (guarded !== undefined && onApproval === undefined && effects.interrupt === undefined) {
    const text = `Tool ${quote(guarded.name)} needs approval, and no person can be asked: give the loop onApproval, or run it in a node of a workflow with its context as effects.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  return (request, schema, name) =>
    onApproval === undefined
      ? effects.interrupt!(request, schema, { name })
      : effects.effect(name, async (key) => {
          if (toolBan.refuse) return toolBan.refuse(request.tool);
          signal?.throwIfAborted();
          const answer = await raceSignal(onApproval({ ...request, key, signal }), signal);
          const details = { approved: approvalIn(answer) ?? false };
          audit?.record({ action: "tool.approval", target: request.tool, details });
          return answer;
        });
}
