import { AsyncLocalStorage } from "node:async_hooks";
import { isMeshError, toJson } from "@plexus/core";
import { localFleet, type CallInterceptor } from "@plexus/llm";
import { UsageError } from "../terminal/exit-codes.ts";
import type { PaidAnswers } from "./paid-answers.ts";
import type { Spending } from "./spending.ts";

/** The executions of a handler that share the results of the effects that have run again. */
export interface Sample {
  readonly place: string;
  /** Undefined for an effect that has started and not ended. */
  readonly results: Map<string, Promise<unknown> | undefined>;
  /** The text and the tool calls of the models' answers. */
  said: string;
  /** The error of a model or of the cap. It voids the sample, even if the handler catches it. */
  failure?: unknown;
}

/** Tells a model call to which sample and effect it belongs. */
export const running = new AsyncLocalStorage<{
  readonly sample: Sample;
  readonly effect?: string;
  readonly onCall?: () => void;
}>();

function fail(error: unknown): never {
  const sample = running.getStore()?.sample;
  // An answer that does not match its schema may be the fault of the changed prompt.
  if (sample && !isMeshError(error, "INVALID_OUTPUT")) sample.failure ??= error;
  throw error;
}

/** Puts the program's own model calls under the cap, and keeps their answers for a resumption. */
export function cappedCalls(spending: Spending, paid: PaidAnswers): CallInterceptor {
  return {
    fleet: localFleet(),
    options(quote, given) {
      try {
        if (running.getStore()?.effect === undefined)
          throw new UsageError(
            "The program calls a model outside an effect. Put the call into one, and name it in --run.",
          );
        running.getStore()?.onCall?.();
        const { budget, reserve, onCharge } = spending.optionsFor(quote);
        return {
          ...given,
          budget,
          reserve: (...asked) => reserve(...asked).catch(fail),
          onCharge(charge) {
            onCharge(charge);
            given.onCharge?.(charge);
          },
        };
      } catch (error) {
        return fail(error);
      }
    },
    refuseMcpServers: () =>
      fail(
        new UsageError(
          "The provider would run the tools of mcpServers, which a replay cannot hold back. Replay a copy without that option.",
        ),
      ),
    async ask(question, ask) {
      const { sample, effect, onCall } = running.getStore() ?? {};
      onCall?.();
      // A framework hears its answer during the call, so a kept answer would never reach it.
      const asking = question[1].relay
        ? ask()
        : paid.get(`${sample?.place} ${effect}`, toJson(question), ask);
      const answer = await asking.catch(fail);
      if (sample)
        sample.said += answer.text + JSON.stringify(answer.toolCalls.map((one) => one.input));
      return answer;
    },
  };
}
