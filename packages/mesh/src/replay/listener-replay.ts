import {
  MeshError,
  ambiguousName,
  didYouMean,
  isTransient,
  quote,
  settledWithin,
  toMs,
  validate,
  type Duration,
  type WorkOutcome,
} from "@plexus/core";
import { z } from "zod";
import type { ConnectOptions } from "../connect-options.ts";
import { invalidOutput } from "../messaging/calls/handler-success.ts";
import type { Served } from "../messaging/calls/served-call.ts";
import { sessionOf } from "../session-of.ts";
import type { Session } from "../session.ts";
import { DroppedCreation } from "../transport/connection/read-only.ts";
import { ending, type Execution } from "./actions.ts";
import { PastTasks, type PastTask } from "./past-tasks.ts";
import { CLOSE_MS, ReplayMesh, cannotSend } from "./replay-mesh.ts";
import { FinishedTask, type Rerun } from "./finished-task.ts";

type Listener = Pick<Served, "name" | "contract" | "capability" | "handler" | "mesh">;

/** @internal Runs the handler of a program's listener on finished events, for `plexus replay`. */
export class ListenerReplay implements AsyncDisposable {
  readonly past: PastTasks;
  readonly #session: Session;
  readonly #listener: Listener;

  /**
   * From now on, this process cannot connect for real.
   * @param name `agent.capability`
   * @param start loads the program that hosts the agent
   */
  static async open(
    options: ConnectOptions,
    name: string,
    start: () => Promise<unknown>,
    timeout: Duration,
  ): Promise<ListenerReplay> {
    const [agent = "", capability = ""] = name.split(".");
    const mesh = await ReplayMesh.open(options, agent);
    const session = sessionOf(mesh);
    try {
      const hosting = await mesh.load(start, toMs(timeout));
      if (!hosting) throw new MeshError("INVALID_INPUT", `The program does not host ${agent}.`);
      const { contract, handlers } = hosting;
      const [spec, handler] = [contract.capabilities[capability], handlers[capability]];
      if (!spec?.on || !handler) {
        const near = spec ? "" : didYouMean(capability, Object.keys(contract.capabilities));
        throw new MeshError("INVALID_INPUT", `The program has no listener ${name}.${near}`);
      }
      const services = { tasks: session.tasks.services(agent), topics: session.topics.services };
      const past = await PastTasks.open(session, {
        contract,
        capability,
        name,
        on: spec.on,
        ...services,
      });
      return new ListenerReplay(session, past, {
        name: capability,
        contract,
        capability: spec,
        handler,
        mesh,
      });
    } catch (error) {
      await settledWithin(session.close(), CLOSE_MS);
      throw error;
    }
  }

  private constructor(session: Session, past: PastTasks, listener: Listener) {
    this.#session = session;
    this.past = past;
    this.#listener = listener;
  }

  async execute(task: PastTask, rerun: Rerun, timeout: Duration): Promise<Execution> {
    const replayed = new FinishedTask(this.#session.requireOpen(), this.#listener, task, rerun);
    const startedAt = Date.now();
    const timer = setTimeout(
      () => void replayed.stop("the handler did not end within --timeout"),
      toMs(timeout),
    );
    try {
      const end = await Promise.race([replayed.stopped.promise, this.#handle(task, replayed)]);
      const seen = {
        results: replayed.results.list(),
        states: [...replayed.states],
        startedAt,
        endedAt: Date.now(),
      };
      if (typeof end === "string") return { actions: [...replayed.actions], stopped: end, ...seen };
      return { ...ending(replayed.actions, end, replayed.context.takeEmitted()), ...seen };
    } finally {
      clearTimeout(timer);
      replayed.execution.scope.end();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await settledWithin(this.#session.close(), CLOSE_MS);
  }

  async #handle(task: PastTask, replayed: FinishedTask): Promise<WorkOutcome> {
    const { capability, handler } = this.#listener;
    const repeated = ambiguousName(task.records);
    if (repeated) return replayed.stop(`it has repeated ${quote(repeated)} without a key`);
    const gathers = Boolean(capability.on?.gather);
    if (!gathers && task.events.length > 1) return replayed.stop("the listener no longer gathers");
    // Each execution gets a copy, because a handler may change its input.
    const values = task.events.map(({ value }) => structuredClone(value));
    const input = validate(capability.input, gathers ? values : values[0]);
    if (!input.success)
      return { error: new MeshError("INVALID_INPUT", z.prettifyError(input.error)) };
    const outcome = await replayed.execution.run(handler, input.data, replayed.context);
    if ("value" in outcome) {
      const error = invalidOutput(this.#listener, outcome.value);
      return error ? { error } : outcome;
    }
    // These errors are about today's mesh and this process's role, and say nothing of the handler.
    const { error } = outcome;
    if (error.cause instanceof DroppedCreation)
      return replayed.stop(cannotSend(error.cause.subject));
    return isTransient(error, "NO_AGENT", "UNAUTHORIZED") ? replayed.stop(error.message) : outcome;
  }
}
