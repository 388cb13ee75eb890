import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import {
  MeshError,
  currentWork,
  isIsolated,
  quote,
  toolBan,
  type Agent,
  type Entity,
  type State,
} from "@plexus/core";
import type { z } from "zod";
import { nowMs } from "../base/clock.ts";
import type { ConnectOptions } from "../connect-options.ts";
import { wasUpdated } from "../data/state/recorded-update.ts";
import type { SharedState } from "../data/state/shared-state.ts";
import type { TaskHandle } from "../durable/tasks/handle.ts";
import { isForeign, keyedId, tenantsId } from "../durable/tasks/keyed-task.ts";
import type { SubmitOptions } from "../durable/tasks/submit-options.ts";
import { Mesh, REPLAY_MESH } from "../mesh.ts";
import type { AnyHandler } from "../messaging/calls/served-call.ts";
import { Session } from "../session.ts";
import { dropWrites } from "../transport/connection/read-only.ts";
import { OpenTask } from "./open-task.ts";
import { FinishedTask } from "./finished-task.ts";

export interface Hosting {
  readonly contract: Agent;
  readonly handlers: Readonly<Record<string, AnyHandler | undefined>>;
}

/** Closing a session waits until its writes are confirmed, and a dropped write never is. */
export const CLOSE_MS = 1_000;
const LATE_HOST_MS = 3_000;
const SLOW_HOST_MS = 10_000;
const LOOK_MS = 50;
const nothing = async (): Promise<void> => {};
const IDLE = { drain: nothing, unsubscribe: nothing, [Symbol.asyncDispose]: nothing };

/** Why an event ends at a message to this subject or capability. */
export function cannotSend(what: string): string {
  const [, stream] = what.split(".STREAM.CREATE.");
  if (stream)
    return `it needs the stream ${stream}, which a replay cannot create. Use it once outside a replay`;
  return `it calls or writes to ${what}, which a replay cannot do. Give that an effect of its own`;
}

/**
 * The mesh that `connect()` gives to a replayed program. It hosts nothing, and its connection drops
 * every write, so no path through the API can send.
 */
export class ReplayMesh extends Mesh {
  /** What the program would have done where its loading has stopped, after it has hosted something. */
  stoppedAt: string | undefined;
  readonly #session: Session;
  /** The agent at whose `host` the program stops. Undefined if it goes on to host them all. */
  readonly #agent: string | undefined;
  readonly #hostings: Hosting[] = [];
  /** The names of all that the program has hosted or subscribed to, and when it last did. */
  readonly #hosted: string[] = [];
  #hostedMs = 0;
  #given: ConnectOptions = {};
  readonly #hosting = Promise.withResolvers<Hosting>();
  readonly #loading = new AsyncLocalStorage<true>();

  static async open(options: ConnectOptions, agent: string | undefined): Promise<ReplayMesh> {
    const quiet = { ...options, audit: false, traces: false };
    return new ReplayMesh(await Session.open(quiet, { onlyReads: true }), agent);
  }

  private constructor(session: Session, agent: string | undefined) {
    super(session);
    this.#session = session;
    this.#agent = agent;
    const { link, outbox } = session.requireOpen();
    link.eachConnection((one) => dropWrites(one, (subject) => void this.#refuse(subject)));
    // The outbox would send later, when it is no longer known whose message it is.
    outbox.add = (_subject, { name }) => {
      void this.#refuse(name);
      return undefined;
    };
  }

  /** Answers the program's `connect()`. */
  adopt(options: ConnectOptions): this {
    this.#given = options;
    return this;
  }

  /** Throws `INVALID_INPUT` if the program keeps its work in other streams than this connection reads. */
  assertSamePlace(): void {
    const own = this.#session.requireOpen().isolated;
    const { mesh = this.mesh, isolated = own } = this.#given;
    const names = this.#hostings.map(({ contract }) => contract.name);
    if (mesh !== this.mesh)
      throw new MeshError(
        "INVALID_INPUT",
        `The program connects to mesh ${mesh}. Add --mesh ${mesh}.`,
      );
    if (names.some((name) => isIsolated(isolated, name) !== isIsolated(own, name)))
      throw new MeshError(
        "INVALID_INPUT",
        "The program connects with `isolated`. Set PLEXUS_ISOLATED to the same.",
      );
  }

  /** Runs a program until it has hosted the agent, or else all its agents. Throws `INVALID_INPUT` if it hosts none. */
  async loadAll(start: () => Promise<unknown>, timeoutMs: number): Promise<Hosting[]> {
    toolBan.refuseModel = () =>
      this.#stop("it would ask a model outside an effect", "asks a model");
    const signals = process.listenerCount("SIGTERM");
    const beganMs = nowMs();
    let hasEnded = false;
    const loading = this.load(() => start().finally(() => (hasEnded = true)), timeoutMs);
    // Nothing says that a service has hosted its last agent, but it then waits for a signal.
    const isDone = (): boolean => {
      const waits = hasEnded || this.stoppedAt || process.listenerCount("SIGTERM") > signals;
      if (this.#hosted.length === 0) return Boolean(waits) && nowMs() - beganMs > SLOW_HOST_MS;
      return nowMs() - this.#hostedMs > (waits ? LATE_HOST_MS : SLOW_HOST_MS);
    };
    if (this.#agent === undefined) {
      const over = loading.then(() => true);
      while (!isDone() && !(await Promise.race([over, sleep(LOOK_MS, false)])));
    } else await loading;
    const found = this.#agent === undefined ? this.#hosted : this.#hostings;
    if (found.length > 0) return this.#hostings;
    throw new MeshError("INVALID_INPUT", `The program does not host ${this.#wanted}.`);
  }

  get #wanted(): string {
    return this.#agent ?? "an agent";
  }

  /** Runs a program until it hosts the agent. Resolves with undefined if it ends without that. */
  load(start: () => Promise<unknown>, timeoutMs: number): Promise<Hosting | undefined> {
    const slow = setTimeout(() => {
      if (this.#agent === undefined && this.#hosted.length > 0) return;
      const others = this.#hosted.length > 0 ? `, only ${this.#hosted.join(", ")}` : "";
      const text = `The program has not hosted ${this.#wanted} so far${others}. Is it the right program? The replay waits until --timeout.`;
      this.log.warn({}, text);
    }, SLOW_HOST_MS).unref();
    Object.assign(globalThis, { [REPLAY_MESH]: this });
    toolBan.refuse = (tool) =>
      this.#stop(
        `it would call ${quote(tool)} in a loop that records no tools. Use llm.run(…, { effects: context, key: ["ask"] })`,
        `calls the tool ${quote(tool)}`,
      );
    // A program may host from a function that it does not await.
    const ended = this.#loading
      .run(true, start)
      .then(() => sleep(LATE_HOST_MS, undefined, { ref: false }));
    const late = sleep(timeoutMs, undefined, { ref: false }).then(() => {
      const text = `The program has not hosted ${this.#wanted} within --timeout. Move what it waits for after mesh.host().`;
      throw new MeshError("INVALID_INPUT", text);
    });
    return Promise.race([this.#hosting.promise, ended, late]).finally(() => clearTimeout(slow));
  }

  override async host(contract: Agent | Entity, handlers: object): Promise<never> {
    const idle = this.#idle(contract);
    if (contract.kind !== "agent" || contract.name !== (this.#agent ?? contract.name)) return idle;
    const hosting = { contract, handlers: handlers as Hosting["handlers"] };
    if (!this.#hostings.some((one) => one.contract.name === contract.name))
      this.#hostings.push(hosting);
    if (this.#agent === undefined) return idle;
    this.#hosting.resolve(hosting);
    return new Promise(() => {}); // the rest of the program would serve, publish or close
  }

  override async hostThreads(contract: Entity): Promise<never> {
    return this.#idle(contract);
  }

  override async subscribe(topic: { readonly name: string }): Promise<never> {
    return this.#idle(topic);
  }

  #idle({ name }: { readonly name: string }): never {
    this.#hosted.push(name);
    this.#hostedMs = nowMs();
    return IDLE as never;
  }

  /** A task's handler keeps no record of its children, and finds an open one by storing its key again. */
  override async submit(
    ...given: [Agent, string, unknown, SubmitOptions?] | unknown[]
  ): Promise<never> {
    const [contract, name, input, options] = given as [Agent, string, unknown, SubmitOptions?];
    const work = currentWork();
    const { task } = work;
    let child: TaskHandle | undefined;
    if (task instanceof OpenTask && !task.once && options?.key !== undefined) {
      const tasks = this.#session.tasks.of(contract.name);
      const tenant = options.tenant ?? work.tenant;
      const plainId = keyedId(contract.name, name, options.key);
      for (const id of [plainId, tenantsId(plainId, tenant)]) {
        const queued = await task.reading(tasks.services.store.queued(id));
        if (queued && !isForeign({ queued }, tenant))
          child = tasks.open(id, contract.capabilities[name]);
      }
    }
    return (child ?? (await super.submit(contract, name, input, options))) as never;
  }

  /** Answers `get` from the stream's leader. All other reads need a write or a consumer. */
  override state<S extends z.ZodType>(contract: State<S>): SharedState<S> {
    const state = super.state(contract);
    const refused = (method: string) => () =>
      this.#stop(
        `it uses ${method}() of state ${contract.name}, which a replay cannot do. Give that an effect of its own`,
        `uses ${method}() of state ${contract.name}`,
      );
    return {
      get(key, options) {
        const { task } = currentWork();
        if (task instanceof FinishedTask) task.states.add(contract.name);
        return state.get(key, { ...options, consistency: "leader" });
      },
      keys: refused("keys"),
      watch: refused("watch"),
      set: refused("set"),
      compareAndSwap: refused("compareAndSwap"),
      update(key, change, options) {
        const records = currentWork().execution?.records.loaded ?? [];
        const id = options?.id;
        const isDone = id !== undefined && wasUpdated(records, { state: contract.name, key, id });
        return isDone ? state.update(key, change, options) : refused("update")();
      },
      remove: refused("remove"),
    };
  }

  override close(): Promise<void> {
    return nothing();
  }

  #refuse(what: string): Promise<never> {
    return this.#stop(cannotSend(what), `sends to ${what}`);
  }

  /** Ends the running event, or the whole replay if the program is still loading. Never settles. */
  #stop(inHandler: string, inProgram: string): Promise<never> {
    const { task } = currentWork();
    if (task instanceof FinishedTask) return task.stop(inHandler);
    if (task instanceof OpenTask) return task.stop({ at: "send", why: inHandler });
    if (!this.#loading.getStore()) return new Promise(() => {});
    if (this.#agent === undefined && this.#hosted.length > 0) this.stoppedAt ??= inProgram;
    else {
      const text = `The program ${inProgram} before it hosts ${this.#wanted}, which a replay cannot do. Move that after mesh.host().`;
      this.#hosting.reject(new MeshError("INVALID_INPUT", text));
    }
    return new Promise(() => {});
  }
}
