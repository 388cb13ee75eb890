import type { EffectKey } from "@plexus/core";
import type { Effects, Models, OnApproval, OwnLimits } from "@plexus/llm";

/** The context of a task's handler, or of a graph's node. */
export interface RecordingContext extends Effects {
  readonly signal: AbortSignal;
  /** The number of the attempt, which rises after each failure. */
  readonly attempt?: number;
}

/** How the calls of another framework's agent are limited and charged. */
export interface RecordingOptions {
  /** The model layer whose budgets, breakers, rate limits and log apply. */
  readonly llm: Models;
  /** The name under which the calls are charged, also to `budgets.agent`. */
  readonly agent: string;
  /**
   * The limits and price of each model object that the agent uses. With `false`, calls are only recorded. Use that if they already go
   * through a model group, for example through the gateway.
   */
  readonly limits?: OwnLimits | false | undefined;
  /** Asks a person whether a tool may run. Default: a graph's node asks in the inbox, and a task cannot ask. */
  readonly onApproval?: OnApproval | undefined;
}

/** The second argument of `recorded()`. */
export interface RunKey {
  /**
   * Tells this run from other runs of the same agent, as a key identifies an effect:
   * `["review", item.id]`. Runs that overlap need different keys, and runs in a row need none.
   */
  readonly key?: EffectKey | undefined;
}

/**
 * One execution of an agent. Frameworks catch errors, retry, and show errors to the model. So an error that must end the execution is not
 * thrown through the framework: it is kept here, and the framework is only aborted.
 */
export class Recording {
  readonly context: RecordingContext;
  readonly options: RecordingOptions;
  /** Fires when the execution is canceled, or when it has failed and all effects that had begun are recorded. */
  readonly signal: AbortSignal;
  /** The first error that ended the execution. */
  failure: { readonly error: unknown } | undefined;
  readonly #stop = new AbortController();
  readonly #stopped = Promise.withResolvers<void>();
  readonly #pending = new Set<Promise<unknown>>();

  constructor(context: RecordingContext, options: RecordingOptions) {
    this.context = context;
    this.options = options;
    this.signal = AbortSignal.any([context.signal, this.#stop.signal]);
  }

  /** Resolves once the execution has failed and has been aborted. */
  get stopped(): Promise<void> {
    return this.#stopped.promise;
  }

  /** Registers work that costs money. The execution does not end before this work has settled. */
  awaits<T>(work: Promise<T>): Promise<T> {
    const settled: Promise<unknown> = work
      .then(ignore, ignore)
      .then(() => this.#pending.delete(settled));
    this.#pending.add(settled);
    return work;
  }

  async idle(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }

  /** Fails the execution: no new effects start, and the signal fires once the running effects have ended. */
  fail(error: unknown): void {
    if (this.failure) return;
    this.failure = { error };
    void this.#stopWhenIdle();
  }

  async #stopWhenIdle(): Promise<void> {
    await this.idle();
    this.#stopped.resolve();
    this.#stop.abort(aborted());
  }
}

/** The error that a framework sees in place of the real reason. No framework retries after an `AbortError`. */
export function aborted(): Error {
  return new DOMException("The execution of the agent has ended.", "AbortError");
}

function ignore(): void {}
