import { canceledError } from "@plexus/core";
import { ask } from "../../runtime/control/control-request.ts";
import { nowMs } from "../../base/clock.ts";
import type { HostedAgent } from "./hosted-agent.ts";
import type { AwaitedProcess, Runtime } from "../../runtime/runtime.ts";

const LONG_MS = 500; // the callers of calls that run longer than this are probed for liveness
const TRACE_EVERY_MS = 1_000;
const TRACE_TIMEOUT_MS = 5_000;
const MAX_TRACED = 256; // the most ids in one query to an instance, so that the query fits in a message

/** Ends handlers whose caller has died, and finds requests that were lost with a broker. */
export class Watchdog {
  readonly #runtime: Runtime;
  readonly #hosts: Set<HostedAgent>;
  /** The requests that were pending at the last check, and the instances whose answer to a query is outstanding. */
  #waiting = new Set<string>();
  readonly #tracing = new Set<string>();
  readonly #timer: NodeJS.Timeout;

  constructor(runtime: Runtime, hosts: Set<HostedAgent>) {
    this.#runtime = runtime;
    this.#hosts = hosts;
    runtime.liveness.follow(() => this.#callers());
    this.#timer = setInterval(() => this.#trace(), TRACE_EVERY_MS);
    this.#timer.unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  /**
   * Asks instances whether they have the requests that have been pending for a whole period. In a cluster, a broker in between may have
   * died and lost a request or its answer, although the instance is alive.
   */
  #trace(): void {
    const { inbox, link } = this.#runtime;
    if (!link.connected || !link.clustered) return;
    const before = this.#waiting;
    this.#waiting = new Set();
    for (const [instance, ids] of inbox.requests()) {
      for (const id of ids) this.#waiting.add(id);
      const old = ids.filter((id) => before.has(id)).slice(0, MAX_TRACED);
      if (old.length > 0 && !this.#tracing.has(instance)) void this.#traceAt(instance, old);
    }
  }

  async #traceAt(instance: string, ids: string[]): Promise<void> {
    this.#tracing.add(instance);
    try {
      const missing = await ask(this.#runtime, instance, "missing", TRACE_TIMEOUT_MS, ids);
      for (const id of missing as string[]) this.#runtime.inbox.requestGone(id);
    } catch {
      // No answer does not prove that a request is lost. The instance is asked again in the next period.
    } finally {
      this.#tracing.delete(instance);
    }
  }

  #callers(): AwaitedProcess[] {
    const inboxes = new Set<string>();
    const beforeMs = nowMs() - LONG_MS;
    for (const host of this.#hosts) {
      for (const { callerInbox, arrivedMs } of host.running.values()) {
        if (callerInbox && arrivedMs < beforeMs) inboxes.add(callerInbox);
      }
    }
    return [...inboxes].map((inbox) => [inbox, () => this.#callerGone(inbox)]);
  }

  #callerGone(inbox: string): void {
    for (const host of this.#hosts) {
      for (const call of host.running.values()) {
        if (call.callerInbox === inbox) call.cancel(canceledError("The caller has vanished."));
      }
    }
  }
}
