import {
  KeyedLock,
  lineageOf,
  fingerprint,
  modelBudgetsOf,
  raceSignal,
  sampledTrace,
  type Work,
} from "@plexus/core";
import { breakpointsIn, breakpointsOf } from "../model/breakpoint.ts";
import { onBusy } from "../model/busy-policy.ts";
import { newId } from "../model/id.ts";
import type { Plan } from "../model/plan.ts";
import { unfinished, withSalvaged } from "../model/salvage.ts";
import { assertOwnThread, type RunState, type Writes } from "../model/run.ts";
import { isOver } from "../model/task.ts";
import type { Driver } from "./driver.ts";
import { cancelRun } from "./cancel.ts";
import type { CompileOptions, InvokeOptions } from "./graph-options.ts";
import { checkInput, route, startView } from "./input-output.ts";
import { wasRefused } from "./run-outage.ts";
import { continueRun, replacedError, takeWithListener, wasTaken } from "./run-commands.ts";
import { assertInputOf } from "./same-input.ts";
import { busy, waitingSignal, type Sessions } from "./session.ts";
import { droppedOfInput, checkDroppedFields } from "./unknown-fields.ts";

const nothing = (): void => undefined;

/** Starts runs. If the thread already has an unfinished run, applies the caller's busy policy to the new input. */
export class RunStarter {
  readonly #plan: Plan;
  readonly #sessions: Sessions;
  readonly #options: CompileOptions;
  /** Serializes the inputs with the `enqueue` policy, per thread. */
  readonly #queue = new KeyedLock();

  constructor(plan: Plan, sessions: Sessions, options: CompileOptions) {
    this.#plan = plan;
    this.#sessions = sessions;
    this.#options = options;
  }

  /** Starts a run for the input, and resolves once that run has ended or is waiting. */
  async begin(
    work: Work,
    thread: string,
    input: unknown,
    options: InvokeOptions,
  ): Promise<RunState> {
    const release =
      options.busy === "enqueue"
        ? await this.#queue.acquire(thread, waitingSignal(options))
        : undefined;
    try {
      return await this.#whenFree(work, thread, input, options, () => release?.());
    } finally {
      release?.();
    }
  }

  /** Starts a run once the thread's last run has ended, by itself or through the busy policy. */
  async #whenFree(
    work: Work,
    thread: string,
    input: unknown,
    options: InvokeOptions,
    begins: () => void,
  ): Promise<RunState> {
    const { busy: policy = "reject", id } = options;
    const signal = waitingSignal(options);
    const ends = policy === "interrupt" || policy === "rollback" ? "replace" : undefined;
    let retries = false;
    for (let undone: string | undefined; ;) {
      let done = false;
      let starting: Promise<unknown> | undefined;
      // Loop until this input can start its run.
      const run = await this.#sessions.run(
        thread,
        { ...options, undone, ends, retries },
        (driver) => {
          assertOwnThread(work, driver.run, thread);
          if (id !== undefined && driver.run.run === id) {
            assertInputOf(driver.run, this.#plan, thread, input);
            const continues =
              options.repeat === "same-run" && wasRefused(this.#plan, driver.run, options.inOutage);
            if (continues && !retries) {
              retries = true; // load the run again, so that its failed step is migrated too
              return undefined;
            }
            done = true;
            takeWithListener(driver, options, () => {
              if (continues) continueRun(driver, thread, undefined);
              begins();
            });
            return undefined;
          }
          if (wasTaken(driver, id)) throw replacedError(thread, id!);
          ({ starting } = driver);
          const decision = onBusy(policy, starting ? "running" : driver.run.status);
          if (decision === "refuse") throw busy(thread);
          if (starting !== undefined) return "leave"; // apply the policy again once the other run has started
          if (decision === "begin") {
            if (driver.plan !== this.#plan) return undefined; // this driver only served to end a run of another graph version
            const { run: last, rollsBack } = driver.run;
            if (rollsBack && undone !== last) {
              undone = last; // an earlier caller asked for this rollback but started no run, so roll back now
              return undefined;
            }
            done = true;
            return this.#start(work, driver, input, thread, options, begins);
          }
          const reason = "A newer input has taken the run's place.";
          if (ends) this.#check(input, options); // validate first, so that an invalid input ends no run
          if (ends && decision === "wait") cancelRun(driver, { reason }); // the run may be stuck in a compensation that was removed
          if (decision === "end") cancelRun(driver, { reason, keep: true });
          if (decision === "undo") cancelRun(driver, { reason, rollback: true });
          if (decision === "undo") undone = driver.run.run;
          return decision === "wait" ? "leave" : undefined;
        },
      );
      if (done) return run;
      if (starting !== undefined) await raceSignal(starting.then(nothing, nothing), signal);
      else if (!isOver(run)) await this.#sessions.ended(thread, signal);
    }
  }

  /** Starts the run. Returns a promise only if a router of START is asynchronous. */
  #start(
    work: Work,
    driver: Driver,
    input: unknown,
    thread: string,
    options: InvokeOptions,
    begins: () => void,
  ): undefined | Promise<undefined> {
    const plan = this.#plan;
    const { id: run = newId() } = options;
    const signal = waitingSignal(options) ?? new AbortController().signal;
    const breakpoints = breakpointsOf(plan, breakpointsIn(options, this.#options), "INVALID_INPUT");
    const { writes, warning } = this.#check(input, options);
    if (warning) this.#options.log?.warn({ graph: plan.name, thread }, warning);
    const trace = sampledTrace(work);
    const budgets = modelBudgetsOf(work);
    const { cascade, payer } = this.#options.oversight ? lineageOf(work) : {};
    const tenant = work.tenant;
    const context = { thread, run, step: 0, visits: 0, signal };
    const begin = (goto: Awaited<ReturnType<typeof route>>): undefined => {
      signal.throwIfAborted();
      const start = {
        type: "start",
        run,
        writes: withSalvaged(plan, driver.run, unfinished(driver.run), writes),
        goto,
        ...(options.id !== undefined && { input: fingerprint(input, writes) }),
        ...(trace && { trace }),
        ...(budgets.length > 0 && { budgets }),
        ...(cascade && { budgets, cascade }),
        ...(payer && { budgets, payer }),
        ...(tenant !== undefined && { tenant }),
        ...(options.patient && { patient: options.patient }),
        ...(options.noWait && { noWait: options.noWait }),
        ...(breakpoints && { breakpoints }),
      } as const;
      takeWithListener(driver, options, () => {
        if (!driver.take(start)) throw busy(thread);
        begins();
      });
    };
    const goto = route(
      plan.start,
      "START",
      () => startView(plan, driver.run.values, writes),
      context,
    );
    if (!(goto instanceof Promise)) return begin(goto);
    const started = goto.then(begin).finally(() => {
      driver.starting = undefined;
    });
    driver.starting = started;
    return started;
  }

  /** Validates the input and converts it to writes. Throws `INVALID_INPUT`. */
  #check(
    input: unknown,
    { strays }: InvokeOptions,
  ): { readonly writes: Writes; readonly warning: string | undefined } {
    const plan = this.#plan;
    const writes = checkInput(plan, input);
    return { writes, warning: checkDroppedFields(plan, droppedOfInput(plan, input), strays) };
  }
}
