import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, quote, toolBan, type Agent, type Entity, type State } from "@plexus/core";
import type { z } from "zod";
import type { ConnectOptions } from "../connect-options.ts";
import type { SharedState } from "../data/state/shared-state.ts";
import { Mesh, REPLAY_MESH } from "../mesh.ts";
import type { AnyHandler } from "../messaging/calls/served-call.ts";
import { currentScope } from "../runtime/handler-context.ts";
import { Session } from "../session.ts";
import { dropWrites } from "../transport/connection/read-only.ts";
import { ReplayScope } from "./replay-scope.ts";

interface Hosting {
  readonly contract: Agent;
  readonly handlers: Readonly<Record<string, AnyHandler | undefined>>;
}

const LATE_HOST_MS = 3_000;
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
  readonly #agent: string;
  readonly #hosting = Promise.withResolvers<Hosting>();
  readonly #loading = new AsyncLocalStorage<true>();

  static async open(options: ConnectOptions, agent: string): Promise<ReplayMesh> {
    return new ReplayMesh(await Session.open({ ...options, audit: false, traces: false }), agent);
  }

  private constructor(session: Session, agent: string) {
    super(session);
    this.#agent = agent;
    const { link, outbox } = session.requireOpen();
    link.eachConnection((one) => dropWrites(one, (subject) => void this.#refuse(subject)));
    // The outbox would send later, when it is no longer known whose message it is.
    outbox.add = (_subject, { name }) => {
      void this.#refuse(name);
      return undefined;
    };
  }

  /** Runs a program until it hosts the agent. Resolves with undefined if it ends without that. */
  load(start: () => Promise<unknown>, timeoutMs: number): Promise<Hosting | undefined> {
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
      const text = `The program has not hosted ${this.#agent} within --timeout. Move what it waits for after mesh.host().`;
      throw new MeshError("INVALID_INPUT", text);
    });
    return Promise.race([this.#hosting.promise, ended, late]);
  }

  override async host(contract: Agent | Entity, handlers: object): Promise<never> {
    if (contract.kind !== "agent" || contract.name !== this.#agent) return IDLE as never;
    this.#hosting.resolve({ contract, handlers: handlers as Hosting["handlers"] });
    return new Promise(() => {}); // the rest of the program would serve, publish or close
  }

  override async hostThreads(): Promise<never> {
    return IDLE as never;
  }

  override async subscribe(): Promise<never> {
    return IDLE as never;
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
        const scope = currentScope();
        if (scope instanceof ReplayScope) scope.states.add(contract.name);
        return state.get(key, { ...options, consistency: "leader" });
      },
      keys: refused("keys"),
      watch: refused("watch"),
      set: refused("set"),
      compareAndSwap: refused("compareAndSwap"),
      update: refused("update"),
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
    const scope = currentScope();
    if (scope instanceof ReplayScope) return scope.stop(inHandler);
    if (this.#loading.getStore()) {
      const text = `The program ${inProgram} before it hosts ${this.#agent}, which a replay cannot do. Move that after mesh.host().`;
      this.#hosting.reject(new MeshError("INVALID_INPUT", text));
    }
    return new Promise(() => {});
  }
}
