import { ChurnMap, ChurnSet, MeshError, overloaded, type Heritage } from "@plexus/core";
import type { Outcome } from "./record.ts";

/** A command that is running or queued. All requests for the same command share one execution. */
export class InFlight {
  /** The command's name, or empty if the request only asks for an outcome. */
  command = "";
  /** The latest deadline among the command's callers, in monotonic ms. */
  deadlineMs: number;
  /** The ids of the requests that wait for the outcome. Empty for a durable command, which may have no waiting caller. */
  readonly requests = new Set<string>();
  /** The scope of the running handler. Its deadline is extended while the handler waits for a model. */
  scope:
    | {
        readonly deadlineMs?: number;
        readonly durable?: boolean;
        readonly receiving?: boolean;
        readonly lineage?: Heritage;
        cancel(reason: MeshError): void;
      }
    | undefined;
  /** The handler's start time, and a callback that marks the command as slow. Set while the handler runs and is not yet marked. */
  watched: { readonly sinceMs: number; slow(): void } | undefined;
  #canceled: MeshError | undefined;

  constructor(deadlineMs: number) {
    this.deadlineMs = deadlineMs;
  }

  /** The reason for the cancellation, if the command was canceled. */
  get canceled(): MeshError | undefined {
    return this.#canceled;
  }

  cancel(reason: MeshError): void {
    this.#canceled ??= reason;
    this.scope?.cancel(reason);
  }
}

interface Entry {
  readonly execution: InFlight;
  readonly outcome: Promise<Outcome>;
}

const MAX_WAITING = 4_096; // maximum number of waiting requests per partition
const MAX_WAITING_FOR_KEY = 1_024; // lower, so that one busy key cannot shut out the others

/** The running and queued commands of one partition. A duplicate request joins the existing execution. */
export class InFlightCommands {
  readonly #entries = new ChurnMap<string, Entry>();
  readonly #executions = new ChurnSet<InFlight>();
  readonly #byRequest = new ChurnMap<string, InFlight>();
  readonly #perKey = new Map<string, number>();
  #waiting = 0;
  #whenIdle: (() => void)[] = [];

  /**
   * Executes a request's direct command, or joins an existing execution of it that has not been canceled. Rejects with `OVERLOADED` if too
   * many requests are waiting.
   */
  async request(
    key: string,
    id: string,
    request: string,
    deadlineMs: number,
    execute: (execution: InFlight) => Promise<Outcome>,
  ): Promise<Outcome> {
    const name = nameOf(key, id);
    const known = this.#entries.get(name);
    const same = known !== undefined && known.execution.canceled === undefined ? known : undefined;
    const forKey = this.#perKey.get(key) ?? 0;
    if (this.#waiting >= MAX_WAITING || forKey >= MAX_WAITING_FOR_KEY) {
      const what = forKey >= MAX_WAITING_FOR_KEY ? `key ${JSON.stringify(key)}` : "its partition";
      const text = `${Math.max(forKey, this.#waiting)} commands wait for ${what}.`;
      throw overloaded(text);
    }
    const { execution, outcome } = same ?? this.#begin(name, deadlineMs, execute);
    execution.deadlineMs = Math.max(execution.deadlineMs, deadlineMs);
    execution.requests.add(request);
    this.#byRequest.set(request, execution);
    this.#waiting++;
    this.#perKey.set(key, forKey + 1);
    try {
      return await outcome;
    } finally {
      if (this.#byRequest.get(request) === execution) this.#byRequest.delete(request);
      this.#waiting--;
      const left = this.#perKey.get(key)! - 1;
      if (left > 0) this.#perKey.set(key, left);
      else this.#perKey.delete(key);
    }
  }

  /** Executes a durable command. It queues behind a direct command of the same id instead of joining it: that may leave no record. */
  durable(
    key: string,
    id: string,
    execute: (execution: InFlight) => Promise<Outcome>,
  ): Promise<Outcome> {
    return this.#begin(nameOf(key, id), Infinity, execute).outcome;
  }

  /** Removes a request whose caller has stopped waiting, and cancels the command if no other request waits for it. */
  leave(request: string, reason: MeshError): void {
    const execution = this.#byRequest.get(request);
    if (execution === undefined || !execution.requests.delete(request)) return;
    if (execution.requests.size === 0 && execution.deadlineMs < Infinity) execution.cancel(reason);
  }

  /** Marks as slow every command whose handler has been running since `sinceMs` or earlier. */
  noteSlow(sinceMs: number): void {
    for (const execution of this.#executions) {
      const { watched } = execution;
      if (watched === undefined || watched.sinceMs > sinceMs) continue;
      execution.watched = undefined;
      watched.slow();
    }
  }

  /** Cancels commands whose callers have run out of time. */
  tick(now: number): void {
    if (this.#executions.size === 0) return;
    for (const execution of this.#executions) {
      if (execution.deadlineMs > now || (execution.scope?.deadlineMs ?? 0) > now) continue;
      const text = "The caller's deadline passed before the command had ended.";
      execution.cancel(new MeshError("DEADLINE_EXCEEDED", text));
    }
  }

  /** @param spared returns true for executions that must keep running */
  cancelAll(reason: MeshError, spared?: (execution: InFlight) => boolean): void {
    for (const execution of this.#executions) if (!spared?.(execution)) execution.cancel(reason);
  }

  /** Cancels each command for which `reasonOf` returns an error. */
  cancelFor(reasonOf: (execution: InFlight) => MeshError | undefined): void {
    for (const execution of this.#executions) {
      const reason = reasonOf(execution);
      if (reason) execution.cancel(reason);
    }
  }

  /** True while a command runs that has not been canceled. */
  get hasLiveCommand(): boolean {
    for (const { canceled } of this.#executions) if (!canceled) return true;
    return false;
  }

  /** Resolves when no command is running or queued. */
  async idle(): Promise<void> {
    if (this.#executions.size === 0) return;
    await new Promise<void>((resolve) => this.#whenIdle.push(resolve));
  }

  #begin(
    name: string,
    deadlineMs: number,
    execute: (execution: InFlight) => Promise<Outcome>,
  ): Entry {
    const execution = new InFlight(deadlineMs);
    this.#executions.add(execution);
    const entry = { execution, outcome: execute(execution) };
    this.#entries.set(name, entry);
    const ended = (): void => {
      this.#executions.delete(execution);
      if (this.#entries.get(name) === entry) this.#entries.delete(name);
      if (this.#executions.size > 0) return;
      for (const idle of this.#whenIdle.splice(0)) idle();
    };
    entry.outcome.then(ended, ended);
    return entry;
  }
}

function nameOf(key: string, id: string): string {
  return `${key}\0${id}`;
}
