import {
  MeshError,
  agent,
  backoffMs,
  canceledError,
  describeAgent,
  isMeshError,
  onAbort,
  raceSignal,
  settledWithin,
  sleep,
} from "@plexus/core";
import type { Hosted, Logger, Mesh, TaskContext } from "@plexus/mesh";
import type { Edge } from "../server/edge.ts";
import { Guard, longestMs, idleTimeoutMs, reasonOf, tidy } from "./guard.ts";
import type { ImportRules } from "./options.ts";
import type { Connect, Connection, Remote, RemoteCapability } from "./remote.ts";

const BACKOFF = { firstMs: 100, maxMs: 30_000 };
const STEADY_MS = 10_000; // a connection that lasts this long is not part of a crash loop
const QUICK_RESTARTS = 4; // calls wait through this many consecutive reconnects
const START_WAIT_MS = 5_000;
const MAX_CONTRACT_BYTES = 768 * 1_024; // an instance's description must fit into one message

/**
 * Hosts a remote agent or server as an agent of the mesh until the gateway closes. Calls wait while it reconnects. If reconnecting fails,
 * the instance leaves the mesh, so that callers go to other gateways.
 */
export class Imported {
  readonly #mesh: Mesh;
  readonly #log: Logger;
  readonly #name: string;
  readonly #rules: ImportRules;
  readonly #drainMs: number;
  readonly #guard: Guard;
  readonly #stop = new AbortController();
  readonly #tried = Promise.withResolvers<void>();
  readonly #draining = new Set<Promise<void>>();
  #woken = Promise.withResolvers<void>();
  /** Resolves when an attempt to connect has ended. */
  #attempt = Promise.withResolvers<void>();
  #closing = false;
  #remote: Remote | undefined;
  #hosted: { readonly instance: Hosted; readonly described: string } | undefined;

  constructor(edge: Edge, name: string, rules: ImportRules, connect: Connect) {
    this.#mesh = edge.mesh;
    this.#log = edge.mesh.log.child({ import: name });
    this.#name = name;
    this.#rules = rules;
    this.#drainMs = edge.settings.limits.drain;
    this.#guard = new Guard(edge.mesh, name, rules, () => {
      this.#log.warn({}, `the breaker of ${name} is open`);
      this.wake();
    });
    const running = this.#run(connect);
    edge.onClose(async () => {
      this.#closing = true;
      this.#leave();
      await Promise.all(this.#draining);
      this.#stop.abort(canceledError("The gateway is closing."));
      await running;
    });
  }

  /** Waits briefly for the first attempt. A slow or broken import does not keep the gateway from starting. */
  async started(): Promise<void> {
    await settledWithin(this.#tried.promise, START_WAIT_MS);
  }

  /** Ends the current pause, so that the import reconnects or refreshes its capabilities now. */
  wake(): void {
    this.#woken.resolve();
  }

  async #run(connect: Connect): Promise<void> {
    let failures = 0;
    let told = "";
    while (!this.#stop.signal.aborted) {
      const { error, servedMs } = await this.#serve(connect);
      if (this.#stop.signal.aborted) break;
      failures = servedMs > STEADY_MS ? 0 : failures + 1;
      const reason = reasonOf(error);
      if (reason !== told || servedMs > 0)
        this.#log.warn({ reason }, `${this.#name} is not available, and is tried again: ${reason}`);
      told = reason;
      if (servedMs === 0 || failures > QUICK_RESTARTS) this.#leave();
      await this.#rest(backoffMs(BACKOFF, failures + 1));
    }
    this.#leave();
    await Promise.all(this.#draining);
  }

  /** Opens one connection and serves it until it fails. */
  async #serve(connect: Connect): Promise<{ error: unknown; servedMs: number }> {
    const lost = new AbortController();
    const ended = AbortSignal.any([lost.signal, this.#stop.signal]);
    const { startTimeout, refresh } = this.#rules;
    const events = {
      changed: () => this.wake(),
      lost: (error: unknown) => {
        if (lost.signal.aborted) return;
        this.#remote = undefined;
        lost.abort(error);
      },
    };
    let connection: Connection | undefined;
    let since = Infinity;
    try {
      const open = (connection = await within(startTimeout, ended, (s) => connect(events, s)));
      for (;;) {
        // A server that handles one request at a time answers the listing only after its current call.
        const timeoutMs = startTimeout + (since === Infinity ? 0 : idleTimeoutMs(this.#rules));
        const remote = await within(timeoutMs, ended, (s) => raceSignal(open.describe(s), s));
        ended.throwIfAborted();
        this.#remote = remote;
        await this.#host(remote);
        since = Math.min(since, performance.now());
        this.#settle();
        await sleep(BACKOFF.firstMs, ended); // minimum pause, however often the remote reports changes
        await this.#rest(refresh, ended);
      }
    } catch (error) {
      events.lost(error);
      return { error: lost.signal.reason, servedMs: Math.max(0, performance.now() - since) };
    } finally {
      await Promise.resolve(connection?.close()).catch(() => undefined);
    }
  }

  async #rest(ms: number, ended = this.#stop.signal): Promise<void> {
    const timer = setTimeout(() => this.wake(), ms);
    await raceSignal(this.#woken.promise, ended).catch(() => undefined);
    clearTimeout(timer);
    this.#woken = Promise.withResolvers();
  }

  async #host(remote: Remote): Promise<void> {
    const timeout = longestMs(this.#rules);
    const { concurrency, description = tidy(remote.description ?? "") } = this.#rules;
    const offered = Object.entries(remote.capabilities);
    const contract = agent(this.#name, {
      description,
      version: /^\d{1,9}\.\d{1,9}\.\d{1,9}/.exec(remote.version ?? "")?.[0] ?? "0.0.0",
      capabilities: Object.fromEntries(offered.map(([name, one]) => [name, { ...one, timeout }])),
    });
    const described = JSON.stringify(describeAgent(contract));
    if (this.#closing || described === this.#hosted?.described) return;
    if (Buffer.byteLength(described) > MAX_CONTRACT_BYTES) {
      const text = `${this.#name} describes itself in more than ${MAX_CONTRACT_BYTES} bytes. Import fewer of its tools.`;
      throw new MeshError("MESSAGE_TOO_LARGE", text);
    }
    const handlers = offered.map(([name, { stream }]) => [
      name,
      (input: unknown, context: TaskContext) =>
        stream ? this.#stream(name, input, context) : this.#call(name, input, context),
    ]);
    const instance = await this.#mesh.host(contract, Object.fromEntries(handlers), {
      concurrency,
      drainTimeout: this.#drainMs,
    });
    this.#leave();
    this.#hosted = { instance, described };
    this.#log.info({ capabilities: offered.length }, `${this.#name} is imported`);
  }

  #leave(): void {
    const instance = this.#hosted?.instance;
    this.#hosted = undefined;
    this.#settle();
    if (instance === undefined) return;
    const draining = instance
      .drain()
      .catch((err: unknown) => this.#log.warn({ err }, "an imported agent did not drain"))
      .finally(() => this.#draining.delete(draining));
    this.#draining.add(draining);
  }

  #settle(): void {
    this.#tried.resolve();
    this.#attempt.resolve();
    this.#attempt = Promise.withResolvers();
  }

  async #find(name: string, signal: AbortSignal): Promise<RemoteCapability> {
    if (!this.#remote && this.#hosted) await raceSignal(this.#attempt.promise, signal);
    const offered = this.#remote?.capabilities;
    if (offered === undefined)
      throw new MeshError("NO_AGENT", `${this.#name} is down. The gateway's log says why.`);
    if (Object.hasOwn(offered, name)) return offered[name]!;
    throw new MeshError("NO_CAPABILITY", `${this.#name} no longer offers ${name}.`);
  }

  async #call(name: string, input: unknown, context: TaskContext): Promise<unknown> {
    using admitted = await this.#guard.admit(name, context.signal);
    const { signal } = admitted;
    let found: RemoteCapability | undefined;
    const run = async () => (found = await this.#find(name, signal)).run(input, signal, context);
    // Retry once if the connection was stale, because then nothing has run.
    const again = (error: unknown) => {
      if (isMeshError(error, "AGENT_LOST") && error.retryable && !this.#remote) return run();
      throw error;
    };
    try {
      return await raceSignal(run().catch(again), signal);
    } catch (error) {
      throw admitted.failed(error, found?.idempotent);
    }
  }

  async *#stream(name: string, input: unknown, context: TaskContext): AsyncGenerator {
    using admitted = await this.#guard.admit(name, context.signal);
    try {
      const found = await this.#find(name, admitted.signal);
      return yield* found.run(input, admitted.signal, context) as AsyncGenerator;
    } catch (error) {
      throw admitted.failed(error);
    }
  }
}

/** Runs `work` with a timeout. The signal that `work` receives never fires after `work` has finished. */
async function within<T>(
  ms: number,
  ended: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  ended.throwIfAborted();
  const own = new AbortController();
  const unlink = onAbort(ended, () => own.abort(ended.reason));
  const timer = setTimeout(() => own.abort(new MeshError("TIMEOUT", `No answer in ${ms} ms.`)), ms);
  try {
    return await work(own.signal);
  } finally {
    clearTimeout(timer);
    unlink();
  }
}
