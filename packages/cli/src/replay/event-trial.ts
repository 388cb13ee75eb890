import { AsyncLocalStorage } from "node:async_hooks";
import { getOrInsert, isMeshError, toJson } from "@plexus/core";
import type { CallInterceptor } from "@plexus/llm";
import {
  recordedExecution,
  type Execution,
  type ListenerReplay,
  type PastTask,
} from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";
import { eventAspects, type EventAspect, type EventKind } from "./comparing/event-difference.ts";
import type { Pair } from "./comparing/noise.ts";
import type { ReplayOptions } from "./options.ts";
import type { PaidAnswers } from "./paid-answers.ts";
import type { Spending } from "./spending.ts";

/** The outcome of replaying one event, or one gathered group. */
export interface EventTrial extends Pair<EventKind> {
  readonly recorded: Execution;
  readonly candidate: Execution;
  /** The fields that were not compared, because each execution makes them anew. */
  readonly random: readonly EventAspect[];
}

/** The executions of a handler that share the results of the effects that have run again. */
interface Sample {
  readonly place: string;
  readonly results: Map<string, Promise<unknown>>;
  /** The error of a model or of the cap. It voids the sample, even if the handler catches it. */
  failure?: unknown;
}

const running = new AsyncLocalStorage<{ readonly sample: Sample; readonly effect?: string }>();

function fail(error: unknown): never {
  const sample = running.getStore()?.sample;
  // An answer that does not match its schema may be the fault of the changed prompt.
  if (sample && !isMeshError(error, "INVALID_OUTPUT")) sample.failure ??= error;
  throw error;
}

/** Puts the program's own model calls under the cap, and keeps their answers for a resumption. */
export function cappedCalls(spending: Spending, paid: PaidAnswers): CallInterceptor {
  return {
    options(quote, given) {
      try {
        if (running.getStore()?.effect === undefined)
          throw new UsageError(
            "The program calls a model outside an effect. Put the call into one, and name it in --run.",
          );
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
    ask(question, ask) {
      const { sample, effect } = running.getStore() ?? {};
      return paid.get(`${sample?.place} ${effect}`, toJson(question), ask).catch(fail);
    },
  };
}

/** Runs the working copy's handler on finished events, and compares it with their records. */
export class EventTrials {
  /** The names in `--run` that no execution has used so far. */
  readonly unused: Set<string>;
  readonly #listener: ListenerReplay;
  readonly #options: ReplayOptions;

  constructor(listener: ListenerReplay, options: ReplayOptions) {
    this.#listener = listener;
    this.#options = options;
    this.unused = new Set(options.run);
  }

  /** Rejects with the error of a model, and with `BUDGET_EXCEEDED` at the cap. */
  async run(task: PastTask, round = 0): Promise<EventTrial> {
    const { noise = false } = this.#options;
    const sampleOf = (side: string): Sample => ({
      place: `${task.id} ${side} ${round}`,
      results: new Map(),
    });
    const sample = sampleOf("candidate");
    const recorded = recordedExecution(task, this.#includes);
    const candidate = await this.#execute(task, sample);
    const compare = (other: Execution) =>
      eventAspects(other, candidate, noise || sample.results.size === 0);
    // A field that differs although every effect has the same result is random, as a UUID is.
    const mayBeRandom = noise || compare(recorded).some(isField);
    const random = mayBeRandom ? compare(await this.#execute(task, sample)).filter(isField) : [];
    const counts = ({ kind, of }: EventAspect) =>
      !random.some((one) => one.kind === kind && one.of === of);
    const trial = { recorded, candidate, random, aspects: compare(recorded).filter(counts) };
    if (!noise) return trial;
    const again = await this.#execute(task, sampleOf("baseline"));
    // A baseline that stops early cannot show how the rest varies, so the event counts as a tie.
    const unknown = again.stopped && !candidate.stopped ? trial.aspects : [];
    return {
      ...trial,
      baseline: { aspects: [...compare(again).filter(counts), ...unknown], by: "repeated" },
    };
  }

  readonly #includes = (name: string): boolean => this.#options.run?.includes(name) ?? false;

  async #execute(task: PastTask, sample: Sample): Promise<Execution> {
    const tried: string[] = [];
    const run = ({ name, id }: { name: string; id: string }, start: () => Promise<unknown>) => {
      this.unused.delete(name);
      // A handler may try an effect again after it has thrown.
      const place = `${id} ${tried.filter((one) => one === id).length}`;
      tried.push(id);
      return getOrInsert(sample.results, place, () =>
        running.run({ sample, effect: place }, start),
      );
    };
    const { timeout = "5m" } = this.#options;
    const execution = await running.run({ sample }, () =>
      this.#listener.execute(task, { includes: this.#includes, run }, timeout),
    );
    if (sample.failure !== undefined) throw sample.failure;
    return execution;
  }
}

function isField({ kind }: EventAspect): boolean {
  return kind === "key" || kind === "value" || kind === "wording";
}
