import { currentWork, jsonDigest, isMeshError } from "@plexus/core";
import type { Answer, CallOptions } from "./answers/answer.ts";
import { CallTime } from "./base/call-time.ts";
import type { Fleet } from "./base/fleet.ts";
import type { ModelRequest } from "./base/model.ts";
import type { CallLog } from "./calls/call-log.ts";
import { timeoutOf, type Group } from "./routing/group.ts";
import { CallCost } from "./routing/metering.ts";
import type { LlmMetrics } from "./routing/metrics.ts";
import { beginModelSpan } from "./routing/model-span.ts";
import type { OpenGroups } from "./routing/open-groups.ts";
import type { Call } from "./routing/route.ts";
import type { Refusals } from "./spending/exhaustion.ts";

/** The parts of the model layer that limit and record each call. */
export interface CallServices {
  readonly fleet: Fleet;
  readonly groups: OpenGroups;
  readonly metrics: LlmMetrics;
  readonly calls: CallLog | undefined;
  readonly refusals: Refusals;
  /** Aborts when the model layer closes. */
  readonly closing: AbortSignal;
}

export interface OpenCall {
  readonly call: Call;
  /** Records the outcome and the cost in the metrics, the span, the log and the task's ledger. */
  readonly end: (answer: Answer | undefined, error?: unknown) => void;
}

/** Gives a model call its deadline, signal and budgets, from its options and the running handler. */
export function beginCall(
  { fleet, groups, metrics, calls, refusals, closing }: CallServices,
  route: string,
  group: Group,
  request: ModelRequest,
  options: CallOptions,
): OpenCall {
  const { timeout, wait, agent = route, run, confirm = false } = options;
  const work = currentWork();
  const { tenant = work.tenant } = options;
  const { idempotencyKey: key } = options;
  const idempotencyKey = key && tenant ? jsonDigest([tenant, key]) : key;
  const handling = fleet.handling?.();
  const time = new CallTime(work, {
    ...timeoutOf(timeout, group, groups.strong(group)),
    wait,
    handlerMs: handling?.leftMs ?? Infinity,
  });
  const signals = [time.signal, closing];
  if (handling) signals.push(handling.signal);
  const step = work.step?.name;
  const call: Call = {
    signal: AbortSignal.any(options.signal ? [options.signal, ...signals] : signals),
    time,
    scope: {
      work,
      agent,
      ...(tenant === undefined ? {} : { tenant }),
      ...(run === undefined ? {} : { run }),
      ...(options.budget && { budget: options.budget }),
      ...(options.reserve && { reserve: options.reserve }),
      ...(options.needsPrice && { needsPrice: true }),
    },
    cost: new CallCost(),
    confirm,
    thread: step && `${step.graph}\0${step.thread}`,
    ...(idempotencyKey === undefined ? {} : { idempotencyKey }),
  };
  const { client } = fleet;
  const endSpan = beginModelSpan(client, agent, group, groups.deployments, request.embed);
  const [ledger, recordExpense] = [work.handler?.execution?.task?.ledger, fleet.expenses?.()];
  const logEnd = calls?.begin(work, agent, group.name, request, call.cost);
  return {
    call,
    end: (answer, error) => {
      time.end();
      const code = isMeshError(error) ? error.code : "AGENT_FAILED";
      metrics.call(group.name, answer ? "ok" : code);
      endSpan?.(answer, error);
      logEnd?.(answer, error);
      if (error) void refusals.note(error);
      // A call that a breaker, a limit or a budget has refused has reached no model.
      if (answer || call.cost.attempts > 0) {
        ledger?.charge(call.cost.nanoUsd, call.cost.unpriced);
        recordExpense?.(call.cost);
      }
      options.onCharge?.(call.cost.charge);
    },
  };
}
