import {
  MeshError,
  commandId,
  isMeshError,
  isTransient,
  newTicket,
  renewTimeouts,
  settledWithin,
  silence,
  sleep,
  toMs,
  type Duration,
  type Entity,
  type Work,
} from "@plexus/core";
import { newId } from "../model/id.ts";
import type { InvokeOptions } from "../runner/graph-options.ts";
import { repeatOf, type Repeat } from "../runner/run-outage.ts";
import {
  graphOf,
  type GraphCommands,
  type RunStatusReply,
  type Watcher,
} from "./graph-contract.ts";
import type { EntityCommands, GraphMesh } from "./graph-port.ts";
import { HeldLists } from "./held-lists.ts";
import { taskOf } from "./task-thread.ts";

/** Options of one call on a remote graph. */
export interface RemoteOptions extends Omit<InvokeOptions, "listener" | "strays"> {
  /** How long to wait for the run, which continues afterwards. Default: as long as it takes. */
  readonly timeout?: Duration;
  /** Stops waiting without canceling the run. The call rejects with the signal's reason. */
  readonly detach?: AbortSignal;
  /**
   * For a run started from a node: whether to cancel it together with the node's own run, even while it waits or after the node has ended.
   * Default: true only if `signal` is the node's `ctx.signal`.
   */
  readonly cancelWithParent?: boolean;
}

/** The deadline and the abort signals of a caller's wait for a run. */
interface Bounds {
  /** Cancels the run. */
  readonly signal?: AbortSignal | undefined;
  readonly detach?: AbortSignal | undefined;
  /** The deadline on the monotonic clock (`performance.now()`). */
  readonly untilMs: number;
  /** The original timeout that the caller asked for, for error messages. */
  readonly timeout?: Duration | undefined;
  /** Keep retrying through a broker outage, because the run may already have started. */
  readonly retriesOutages?: boolean;
  /** Set for a call that a stop or a cancel may overtake. */
  readonly ticket?: number | undefined;
}

type ClientMesh = Pick<GraphMesh, "get" | "connected" | "mesh"> &
  Partial<Pick<GraphMesh, "threads">>;

const WAIT_MS = 10_000; // after this long, the owner replies that the run is still executing
const UNOWNED_MS = 20_000; // how long a thread may be without an owner
const GIVE_UP_MS = 60_000; // how long calls may fail before the caller gets the last failure
const PAUSE_MS = 100;
const CHECK_MS = 60_000; // a task learns within this time that its pausing run was canceled
const CANCEL_MS = 5_000; // how long a caller that gives up waits for the run to be canceled
const UNBOUNDED: Bounds = { untilMs: Infinity };

/** Sends commands to the owners of a graph's threads, and waits until the runs end or begin to wait. */
export class ThreadClient {
  readonly lists: HeldLists;
  readonly #mesh: ClientMesh;
  readonly #contract: Entity;

  constructor(mesh: ClientMesh, contract: Entity) {
    this.#mesh = mesh;
    this.#contract = contract;
    this.lists = new HeldLists(mesh, contract.name);
  }

  /** Sends a command, and waits until the run ends or begins to wait. */
  async follow<K extends "invoke" | "answer" | "signal" | "goOn">(
    work: Work,
    thread: string,
    verb: K,
    message: Omit<GraphCommands[K], "waitMs" | "watcher" | "durability">,
    options: RemoteOptions,
    watcher?: Watcher,
  ): Promise<RunStatusReply> {
    const { signal, durability } = options;
    signal?.throwIfAborted();
    const bounds = this.#throughOutages(boundsOf(options));
    const id = options.id === undefined ? newId() : idOf(verb, options.id);
    const run = verb === "invoke" ? id : undefined;
    const sending = run === undefined ? bounds : { ...bounds, ticket: newTicket() };
    const keepsThread =
      options.thread !== undefined || (options.id !== undefined && work.request?.durable === true);
    // The nodes of a task's run wait by themselves.
    const repeat =
      run && taskOf(thread) === undefined ? repeatOf(work, keepsThread, options.id) : undefined;
    const fixed = {
      ...message,
      ...(repeat && { repeat, inOutage: work.isInOutage }),
      ...(watcher && { watcher }),
      ...(durability && { durability }),
    };
    const tie = this.#tieToParent(work, thread, run, options);
    if (tie) await tie.stored;
    for (;;) {
      const whole = {
        ...fixed,
        waitMs: waitMs(thread, bounds),
        ...heldLimits(work),
        ...callerOf(work, thread),
      };
      // Repeat the command until the owner has accepted it.
      const reply = await this.#orCancel(work, thread, run, signal, (held) =>
        this.command(thread, verb, { ...whole, ...held }, id, sending),
      );
      tie?.note(reply);
      if (reply.status !== "running") return reply;
      if (reply.run === "") continue;
      const rest = this.#rest(work, thread, reply.run, bounds, watcher, repeat);
      return tie ? rest.then(tie.note) : rest;
    }
  }

  /** Makes the run a child of the run whose node is calling, if the options ask for that. Throws `INVALID_INPUT`. */
  #tieToParent(work: Work, thread: string, run: string | undefined, options: RemoteOptions) {
    const { cancelWithParent, signal } = options;
    const parent = (cancelWithParent ?? signal) ? work.step?.run : undefined;
    const [{ mesh }, graph] = [this.#mesh, graphOf(this.#contract.name)];
    if (parent === undefined || run === undefined || mesh === undefined || graph === undefined) {
      if (!cancelWithParent) return undefined;
      const text = "cancelWithParent is for a node that begins a run. Elsewhere, pass a signal.";
      throw new MeshError("INVALID_INPUT", text);
    }
    if (!cancelWithParent && signal !== parent.signal) return undefined;
    const child = { mesh, graph, thread, run };
    parent.tie(child);
    const note = (reply: RunStatusReply): RunStatusReply => {
      // Register the child run again: if the parent was canceled before the child existed, this cancels the child now.
      if (reply.status === "running" || reply.status === "waiting") parent.tie(child);
      else parent.untie(child);
      return reply;
    };
    return { stored: parent.stored(), note };
  }

  /** Waits until the thread's run ends or begins to wait. */
  wait(work: Work, thread: string, bounds: Bounds, watcher?: Watcher): Promise<RunStatusReply> {
    return this.#rest(work, thread, undefined, this.#throughOutages(bounds), watcher);
  }

  #throughOutages(bounds: Bounds): Bounds {
    return { ...bounds, retriesOutages: this.#mesh.connected === true };
  }

  async #rest(
    work: Work,
    thread: string,
    run: string | undefined,
    bounds: Bounds,
    watcher: Watcher | undefined,
    repeat?: Repeat,
  ): Promise<RunStatusReply> {
    const id = newId();
    const { signal, detach, untilMs } = bounds;
    // An open request is resent twice a second, which is too costly for the thousands of tasks that wait through an outage.
    const pauses =
      callerOf(work, thread).caller && detach && !signal && !watcher && untilMs === Infinity;
    for (;;) {
      const message = {
        ...(pauses && { pauses: true as const }),
        waitMs: waitMs(thread, bounds),
        ...heldLimits(work),
        ...callerOf(work, thread),
        ...(run && { run }),
        ...(repeat && { repeat }),
        ...(watcher && { watcher }),
      };
      const reply = await this.#orCancel(work, thread, run, signal, (held) =>
        this.tell(thread, "wait", { ...message, ...held }, id, bounds),
      );
      if (reply.status !== "running") return reply;
      if (reply.pauseMs !== undefined)
        await this.#pause(thread, reply.pauseMs, detach).catch(() => undefined); // the next command reports an abort or an outage
    }
  }

  /** Waits until a run's pause is over, or its last record shows that it was canceled. The owner would load the whole run to tell that. */
  async #pause(thread: string, pauseMs: number, signal: AbortSignal | undefined): Promise<void> {
    const endMs = now() + pauseMs + PAUSE_MS;
    const store = this.#mesh.threads?.(this.#contract);
    // After the first check, all tasks of a process check at the same times, and so share their round trips to the broker.
    for (let checkMs = now() + WAIT_MS; checkMs < endMs;) {
      await sleep(Math.max(0, checkMs - now()), signal);
      if (typeof (await store?.summary?.(thread))?.state !== "object") return;
      checkMs = (Math.floor(Math.max(checkMs, now()) / CHECK_MS) + 1) * CHECK_MS;
    }
    await sleep(Math.max(0, endMs - now()), signal);
  }

  /** Awaits `send`, and cancels the run if the caller's signal has fired, as a local graph does. */
  async #orCancel(
    work: Work,
    thread: string,
    run: string | undefined,
    signal: AbortSignal | undefined,
    send: Parameters<HeldLists["ask"]>[1],
  ): Promise<RunStatusReply> {
    try {
      const reply = await this.lists.ask(thread, send);
      if (reply.receiving) renewTimeouts(work);
      work.handler?.execution?.task?.runSleeps(thread, reply.sleepsUntil);
      return reply;
    } catch (error) {
      if (signal?.aborted) {
        const message = { reason: "The caller gave up.", ...(run && { run }) };
        await settledWithin(this.tell(thread, "cancel", message), CANCEL_MS);
      }
      throw error;
    }
  }

  /** A typed {@link command} for the commands of graphs. */
  tell<K extends keyof GraphCommands>(
    thread: string,
    verb: K,
    message: GraphCommands[K],
    id?: string,
    bounds?: Bounds,
  ): Promise<unknown> {
    return this.command(thread, verb, message, id, bounds);
  }

  /** Sends a command to the thread's owner, and retries transient errors with the same id. */
  async command(
    thread: string,
    verb: string,
    message: unknown,
    id = newId(),
    {
      signal: canceled,
      detach,
      untilMs,
      timeout: asked,
      retriesOutages,
      ticket,
    }: Bounds = UNBOUNDED,
  ): Promise<unknown> {
    const signals = [canceled, detach].filter((one) => one !== undefined);
    const signal = signals.length > 1 ? AbortSignal.any(signals) : signals[0];
    const owner = this.#mesh.get(this.#contract, thread) as EntityCommands;
    let giveUpMs = now() + GIVE_UP_MS;
    const timeoutMs = () => Math.min(WAIT_MS + UNOWNED_MS, untilMs - now() + 1_000);
    const isLastTry = () => now() >= untilMs;
    const onPull = (): number => {
      giveUpMs = now() + GIVE_UP_MS;
      return timeoutMs();
    };
    for (;;) {
      const timeout = Math.max(1_001, timeoutMs());
      const wasConnected = this.#mesh.connected;
      try {
        const bounds = { timeout, onPull, ticket, isLastTry, ...(signal && { signal }) };
        return await owner[verb]!(message, { id, anyInput: true, ...bounds }); // `waitMs` differs between repeats
      } catch (error) {
        const waits =
          lacksMemory(error) || (retriesOutages === true && isOutageError(error, wasConnected));
        if (waits) giveUpMs = now() + GIVE_UP_MS;
        const passing = waits || mayResend(error);
        const late = now() >= untilMs && isMeshError(error, "TIMEOUT") && !signal?.aborted;
        if (late && asked !== undefined) throw ownerIsSilent(thread, asked, error);
        if (now() >= giveUpMs && isMeshError(error, "TIMEOUT") && !signal?.aborted)
          throw ownerIsSilent(thread, Math.round(now() - giveUpMs + GIVE_UP_MS), error);
        if (!passing || signal?.aborted || now() >= Math.min(untilMs, giveUpMs)) throw error;
      }
      await sleep(PAUSE_MS);
    }
  }
}

/** Resending is safe, because commands have ids and no owner runs the same command twice. */
function mayResend(error: unknown): boolean {
  return isTransient(error, "AGENT_LOST");
}

/** Whether the owner has not begun the command, because it waits for memory. */
function lacksMemory(error: unknown): boolean {
  if (!isMeshError(error, "OVERLOADED")) return false;
  return (error.details as { waitsFor?: unknown } | undefined)?.waitsFor === "memory";
}

/** Whether an outage caused the error: no broker in time, or no owner just after a reconnect. A closed connection is no outage. */
function isOutageError(error: unknown, wasConnected: boolean | undefined): boolean {
  if (isMeshError(error, "NOT_CONNECTED")) return !error.retryable;
  return wasConnected === false && isMeshError(error, "NO_AGENT");
}

function callerOf(work: Work, thread: string): { caller?: "none"; patient?: true; noWait?: true } {
  const { request, onWait } = work;
  if (!request?.durable || taskOf(thread) === undefined) return {};
  if (request.onWait.noWait) return { caller: "none", noWait: true };
  return { caller: "none", ...(onWait.outlastsOutages && { patient: true }) };
}

function heldLimits(work: Work): { heldLimits?: string[] } {
  const { handler, step } = work;
  const task = handler?.execution?.task;
  const labels = [...(task?.heldLimits() ?? []), ...(step?.run?.heldLimits() ?? [])];
  return labels.length > 0 ? { heldLimits: labels } : {};
}

/** Prefixes the caller's id with the verb, so that different commands never share an id. */
function idOf(verb: keyof GraphCommands, id: string): string {
  return commandId(verb === "invoke" ? id : `${verb}:${id}`);
}

/** Converts a call's options to a deadline and abort signals. The timeout counts from now. */
export function boundsOf({
  signal,
  detach,
  timeout,
}: Omit<Bounds, "untilMs" | "retriesOutages">): Bounds {
  const untilMs = timeout === undefined ? Infinity : now() + toMs(timeout);
  return { signal, detach, untilMs, timeout };
}

/** How long the owner may wait before it replies. Throws `TIMEOUT` once the caller's deadline has passed. */
function waitMs(thread: string, { untilMs }: Bounds): number {
  const left = Math.min(WAIT_MS, silence.ms / 3, untilMs - now());
  if (left > 0) return left;
  throw new MeshError("TIMEOUT", `Thread ${thread} is still being executed; its run continues.`);
}

/** The error for a silent owner. It names the caller's timeout, although the owner was given slightly longer to reply. */
function ownerIsSilent(thread: string, asked: Duration, cause: unknown): MeshError {
  const text = `The owner of thread ${thread} did not answer within ${toMs(asked)} ms.`;
  return new MeshError("TIMEOUT", text, { cause });
}

function now(): number {
  return performance.now();
}
