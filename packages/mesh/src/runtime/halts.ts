import {
  ASSISTANT_PREFIX,
  MeshError,
  assistantOfJobs,
  raceSignal,
  canceledError,
  cascadeOf,
  type Canary,
  type Heritage,
  type Cascade,
  type Lineage,
} from "@plexus/core";
import type { HandlerContext } from "./handler-context.ts";

/** The retry delay in `HALTED` errors. A halt's length is unknown, so the delay is short enough to continue soon after a resume. */
const RETRY_AFTER_MS = 1_000;

/** An operator's order to stop a capability, an agent or the whole mesh. */
export interface Halt {
  /** The halted agent, entity or workflow. Absent if the whole mesh is halted. */
  readonly agent?: string;
  /** The halted capability or command. Absent if all of them are halted. */
  readonly capability?: string;
  /** The name of the operator who ordered the halt. */
  readonly by: string;
  /** When the halt was ordered, in milliseconds since the epoch. */
  readonly at: number;
  readonly reason?: string;
  /** Set if running work may finish instead of being canceled. */
  readonly finish?: true;
}

/** The target of a halt: an agent, one of its capabilities, or the whole mesh. */
export type HaltTarget = Pick<Halt, "agent" | "capability">;

/** A share that an operator has given to a version. */
export interface CanaryOrder extends Canary, Pick<Halt, "by" | "at"> {}

/** An operator's order to end all that one event has caused. It is never lifted. */
export interface CascadeStop extends Pick<Halt, "by" | "at"> {
  readonly cascade: string;
  /** The tasks that other cascades share by their keys. They go on, with all that they cause. */
  readonly spares?: readonly string[];
  /** The number of the page that has this stop too. */
  readonly page?: number;
}

/** The operator decisions that every process must know. */
export interface Orders {
  readonly halts: readonly Halt[];
  /** The paused queues, from which no task is started. */
  readonly pauses: readonly Halt[];
  /** Agents that have, or had, schedules. */
  readonly scheduled: readonly string[];
  /** The operators' canary orders, at most one per agent. */
  readonly canaries: readonly CanaryOrder[];
  /** The newest stops. Absent if a release before 0.7.0 has written the orders. */
  readonly stops?: readonly CascadeStop[] | undefined;
  /** The loops that may go on until `limit` returns. */
  readonly continued?: readonly { readonly loop: string; readonly limit: number }[] | undefined;
}

/** This process's view of the mesh's halts, pauses and canary orders. */
export class Halts {
  /** True if any halt is in force. */
  active = false;
  /** Whether this process hosts an agent. */
  hosts: (agent: string) => boolean = () => false;
  /** For a graph that only executes the tasks of one capability: that capability, whose halts stop the graph too. */
  readonly owners = new Map<string, Required<HaltTarget>>();
  pauses: Orders["pauses"] = [];
  scheduled: Orders["scheduled"] = [];
  canaries: Orders["canaries"] = [];
  continued: Orders["continued"];
  /** By the id of the cascade. */
  readonly stops = new Map<string, CascadeStop>();
  #list: readonly Halt[] = [];
  readonly #listeners = new Set<() => void>();

  get list(): readonly Halt[] {
    return this.#list;
  }

  replace({ halts: list, pauses, scheduled, canaries, stops = [], continued }: Orders): void {
    this.continued = continued;
    this.canaries = canaries;
    this.pauses = pauses;
    this.scheduled = scheduled;
    this.#list = list;
    this.active = list.length > 0;
    this.addStops(stops);
  }

  /** A stop is never lifted, so it stays when the orders no longer list it. */
  addStops(stops: readonly CascadeStop[]): void {
    for (const stop of stops) if (!this.stops.has(stop.cascade)) this.stops.set(stop.cascade, stop);
    for (const listener of this.#listeners) listener();
  }

  /** Calls `listener` after every change. Returns a function that removes the listener. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The broadest halt that covers a capability, or that covers the whole agent if no capability is given. */
  of(agent: string, capability?: string): Halt | undefined {
    return this.active
      ? this.#list.find((halt) => this.#covers(halt, agent, capability))
      : undefined;
  }

  /** True if no task of a capability may begin: it is halted, or its queue is paused. */
  holdsTasks(agent: string, capability: string): boolean {
    return (this.of(agent, capability) ?? this.pauseOf(agent, capability)) !== undefined;
  }

  /** A pause that covers a capability's queue. */
  pauseOf(agent: string, capability: string): Halt | undefined {
    return this.pauses.find((pause) => covers(pause, agent, capability));
  }

  /** The `HALTED` error for new work of a capability, or undefined if the work may start. */
  refusal(agent: string, capability?: string): MeshError | undefined {
    const halt = this.of(agent, capability);
    return halt && haltedError(`${nameOf(agent, capability)} is refused`, halt);
  }

  /**
   * The `HALTED` error with which running work of a capability must be canceled, or undefined if the work may continue.
   * @param repeatable true if the work is safe to retry
   */
  stop(agent: string, capability?: string, repeatable = false): MeshError | undefined {
    const halt = this.#list.find((one) => !one.finish && this.#covers(one, agent, capability));
    return halt && haltedError(`${nameOf(agent, capability)} is canceled`, halt, repeatable);
  }

  /** The `CANCELED` error for a message that belongs only to stopped cascades. */
  stopCascade(
    message: { readonly lineage: Heritage | undefined } | undefined,
  ): MeshError | undefined {
    return this.stops.size > 0 ? this.stopOf(cascadeOf(message?.lineage)) : undefined;
  }

  /** Like {@link stopCascade}, for work that has stored its cascade. */
  stopOf(cascade: Cascade | undefined): MeshError | undefined {
    const stop = cascade && this.stops.get(cascade.id);
    if (!stop || cascade.keyed?.some((task) => stop.spares?.includes(task))) return undefined;
    const others = cascade.members ?? cascade.others;
    if (others?.split(" ").some((id) => !this.stops.has(id))) return undefined;
    return canceledError(`${stop.by} has stopped the cascade ${stop.cascade}.`);
  }

  /** The `CANCELED` error for a message of a stopped loop that no listener has led to. */
  stopLoop({ cascade, loop }: Pick<Lineage, "cascade" | "loop">): MeshError | undefined {
    // The stop of a cascade has its own rules, which may spare work for other cascades.
    const stop = cascade ? undefined : loop && this.stops.get(loop.id);
    return stop && canceledError(`${stop.by} has stopped ${stop.cascade}.`);
  }

  /** True if a subscriber must skip an event, because its cascade is stopped. Logs the event. */
  skips(event: HandlerContext, topic: string): boolean {
    const stop = this.stopCascade(event.scope);
    if (stop) event.log.warn({ topic }, `an event is skipped: ${stop.message}`);
    return stop !== undefined;
  }

  /** Cancels the running handlers of stopped cascades, or all of them for the reason `halted`. */
  cancelStopped(running: Iterable<HandlerContext>, halted?: MeshError): void {
    for (const { scope } of running) {
      const reason = halted ?? this.stopCascade(scope);
      if (reason) scope.cancel(reason);
    }
  }

  /** The halt that keeps this process from handling events: a halt of the whole mesh, or of an agent that the process hosts. */
  get ofProcess(): Halt | undefined {
    return this.active ? this.#list.find((halt) => this.#isOfProcess(halt)) : undefined;
  }

  /** The `HALTED` error with which running event handlers must be canceled, or undefined if they may continue. */
  stopProcess(): MeshError | undefined {
    const halt = this.#list.find((one) => !one.finish && this.#isOfProcess(one));
    return halt && haltedError("The handling of an event is canceled", halt);
  }

  /** True for a `HALTED` error whose halt is still in force. */
  explain(error: MeshError): boolean {
    if (!isOfHalt(error)) return false;
    const { agent, capability, at } = error.details as Partial<Halt>;
    return this.#list.some(
      (one) => one.agent === agent && one.capability === capability && one.at === at,
    );
  }

  /** Resolves when a capability is no longer halted, or when the signal fires. */
  async passed(agent: string, capability: string, signal: AbortSignal): Promise<void> {
    while (this.of(agent, capability) !== undefined && !signal.aborted) await this.changed(signal);
  }

  /** Resolves at the next change of any halt, or when the signal fires. */
  async changed(signal: AbortSignal): Promise<void> {
    const changed = Promise.withResolvers<void>();
    const ignore = this.watch(changed.resolve);
    await raceSignal(changed.promise, signal).catch(() => undefined);
    ignore();
  }

  #covers(halt: Halt, agent: string, capability: string | undefined): boolean {
    // A task that may finish needs its whole run.
    const owner = halt.finish ? undefined : this.owners.get(agent);
    return (
      covers(halt, agent, capability) || (!!owner && covers(halt, owner.agent, owner.capability))
    );
  }

  #isOfProcess({ agent, capability }: Halt): boolean {
    return agent === undefined || (capability === undefined && this.hosts(agent));
  }
}

function covers(halt: Halt, agent: string, capability: string | undefined): boolean {
  if (halt.agent === undefined) return true;
  // The halt of an assistant includes the agents that execute its jobs and timers.
  const assistant = halt.capability === undefined && assistantOfJobs(agent);
  if (assistant && halt.agent === ASSISTANT_PREFIX + assistant) return true;
  return halt.agent === agent && (halt.capability === undefined || halt.capability === capability);
}

/** The error for work that a halt refuses or cancels. */
function haltedError(what: string, halt: Halt, retryable = true): MeshError {
  const { by, at, reason } = halt;
  const name = halt.agent && nameOf(halt.agent, halt.capability);
  const since = new Date(at).toISOString();
  const why = reason === undefined ? "." : `: ${reason}`;
  const text = `${what}. ${by} halted ${name ?? "everything in this mesh"} at ${since}${why}`;
  const details = { ...halt, retryAfterMs: RETRY_AFTER_MS };
  return new MeshError("HALTED", text, { details, retryable });
}

function nameOf(agent: string, capability: string | undefined): string {
  return capability === undefined ? agent : `${agent}.${capability}`;
}

/** True if a halt has caused the error. Any handler can throw the code `HALTED` too. */
export function isOfHalt({ code, details }: MeshError): boolean {
  return code === "HALTED" && (details as Partial<Halt> | undefined)?.at !== undefined;
}
