import { isMeshError } from "@plexus/core";
import type { AnswerCheck } from "../answers/answer.ts";
import { ofFinalAnswers, problemOf } from "../answers/check.ts";
import { usd } from "../base/amount.ts";
import { Failure, type FailureKind } from "../base/failure.ts";
import type { ModelReply, ModelRequest } from "../base/model.ts";
import type { Group } from "./group.ts";
import type { MeterParts } from "./metering.ts";
import type { Call, Check, Route } from "./route.ts";

/** A request to a group, with the checks that its answer must pass. */
export interface Question {
  readonly group: Group;
  readonly request: ModelRequest;
  readonly call: Call;
  readonly check: AnswerCheck | undefined;
  /** Checks the answer against the request's schema. */
  readonly form?: Check | undefined;
}

interface Found {
  readonly reply: ModelReply;
  readonly model: string;
}

interface Parts extends Pick<MeterParts, "metrics" | "usage"> {
  readonly groups: ReadonlyMap<string, Group>;
  readonly route: Route;
}

/** Failure kinds which prove that a model cannot handle a request. An outage proves nothing, and is left to `fallback`. */
const PROOFS = new Set<FailureKind | undefined>([
  "structure",
  "unusable",
  "exhausted",
  "tooLong",
  "unsupported",
]);

/** Gets an answer that passes its checks. Under the `cheapFirst` policy, escalates to the strong group when necessary. */
export class CheckedRoute {
  readonly #parts: Parts;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  async generate(question: Question): Promise<Found> {
    const { group, call } = question;
    if (group.cheapFirst === undefined) return this.#ask(group, question);
    const strong = this.#parts.groups.get(group.cheapFirst.strong)!;
    let reason: string;
    try {
      const found = await this.#ask(group, question);
      const costs = strong.deployments.map((one) => one.pricing(found.reply.usage) ?? NaN);
      this.#record(question, Math.min(...costs));
      return found;
    } catch (error) {
      if (!isMeshError(error)) throw error;
      if (!PROOFS.has((error.details as { kind?: FailureKind } | undefined)?.kind)) throw error;
      reason = error.message;
    }
    const wasted = call.cost.nanoUsd;
    // Change the idempotency key, or a gateway would replay the cheap answer.
    const key = call.idempotencyKey && { idempotencyKey: `${call.idempotencyKey}.strong` };
    try {
      return await this.#ask(strong, { ...question, call: { ...call, ...key } });
    } finally {
      this.#record(question, call.cost.nanoUsd - wasted, reason);
    }
  }

  /** Streams the answer. An answer with a check is generated whole and checked before any of it is shown. */
  async *stream(question: Question) {
    const { group, request, call, check } = question;
    if (!check && !group.cheapFirst?.check) {
      yield* this.#parts.route.stream(group.name, request, call);
      return;
    }
    const { reply, model: id } = await this.generate(question);
    for (const { text, ...label } of reply.sections ?? [{ text: reply.text }])
      if (text !== "") yield { part: { type: "text" as const, text, label }, deployment: { id } };
    yield { part: { type: "end" as const, reply }, deployment: { id } };
  }

  /** Runs the group's and the call's checks. Returns the first problem, or undefined. */
  async problem(
    { group, request, call, check }: Question,
    { reply, model }: Found,
  ): Promise<string | undefined> {
    const { text, toolCalls, finishReason } = reply;
    const common = group.cheapFirst?.check;
    const asked = { messages: request.messages, signal: call.signal };
    for (const one of [common && ofFinalAnswers(common), check]) {
      const problem =
        one && (await problemOf(one, { text, toolCalls, finishReason, model }, asked));
      if (problem !== undefined) return problem;
    }
    return undefined;
  }

  async #ask({ name }: Group, question: Question): Promise<Found> {
    const { request, call, form } = question;
    const { reply, deployment } = await this.#parts.route.generate(name, request, call, form);
    const found = { reply, model: deployment.id };
    const problem = await this.problem(question, found);
    if (problem === undefined) return found;
    throw new Failure("structure", `the answer fails its check: ${problem}`).toMeshError(
      found.model,
    );
  }

  /** Records the outcome of `cheapFirst`. `strongNanoUsd` is the cost with the strong group alone, or NaN if that is unknown. */
  #record({ group, call: { cost } }: Question, strongNanoUsd: number, reason?: string): void {
    const known = !cost.unpriced && !Number.isNaN(strongNanoUsd);
    const escalated = reason !== undefined;
    cost.cheapFirst = {
      escalated,
      ...(escalated && { reason }),
      ...(known && { savedUsd: usd(strongNanoUsd - cost.nanoUsd) }),
    };
    const row = {
      group: group.name,
      calls: 1,
      escalated: Number(escalated),
      unpricedCalls: Number(!known),
      nanoUsd: known ? cost.nanoUsd : 0,
      strongNanoUsd: known ? strongNanoUsd : 0,
    };
    this.#parts.metrics.cheapFirst(row);
    this.#parts.usage.addSavings(row);
  }
}
