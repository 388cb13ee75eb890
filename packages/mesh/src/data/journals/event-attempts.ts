import {
  MAX_DEATHS,
  MeshError,
  nextAttempt,
  raceSignal,
  sleep,
  toMeshError,
  type Journal,
  type Refusals,
  type StoredWork,
} from "@plexus/core";
import { isStopped } from "../../runtime/chains/chain-rules.ts";
import { Scope, runInScope, type Context, type Handled } from "../../runtime/handler-context.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { FollowerLetter } from "./follower-letter.ts";
import type { JournalEvent } from "./record.ts";

/** A handler with its types erased. */
export type FollowHandler = (event: JournalEvent, context: Context) => unknown;

/** The stored number of processes that have died over a named follower's next event. */
export interface DeathCount extends Pick<StoredWork, "countDeath"> {
  deaths: number;
  /** Call it before the handler. Returns a promise if a death would not yet count against this event. */
  begin(): Promise<void> | undefined;
}

const RETRY = { attempts: 10, backoff: { firstMs: 100, maxMs: 10_000, factor: 2 } };
/** The pause after a chain's limit has stopped the handler. It is long because each attempt may pay for a model and fail again. */
const STOPPED_MS = 3_600_000;

/** Runs a follower's handler for one event until it succeeds. A follower never skips an event, not even one that is a dead letter. */
export class EventAttempts {
  /** Undefined for a follower without a name, which ends with its process. */
  readonly letter: FollowerLetter | undefined;
  readonly #runtime: Runtime;
  readonly #journal: string;
  readonly #owner: string;
  readonly #handler: FollowHandler;
  readonly #count: DeathCount | undefined;
  #running: Scope | undefined;
  /** Aborts when an operator retries the dead letter. */
  #retried = new AbortController();

  constructor(
    runtime: Runtime,
    journal: Journal,
    name: string | undefined,
    handler: FollowHandler,
    count: DeathCount | undefined,
  ) {
    this.#count = count;
    this.#runtime = runtime;
    this.#journal = journal.name;
    this.#owner = name === undefined ? journal.name : `${journal.name}.${name}`;
    this.#handler = handler;
    if (name !== undefined)
      this.letter = new FollowerLetter(runtime, journal, name, "follower", () =>
        this.#retried.abort(),
      );
  }

  /** True while the handler is waiting for a model. */
  get receiving(): boolean {
    return this.#running?.receiving === true;
  }

  cancel(reason: MeshError): void {
    this.#running?.cancel(reason);
  }

  /** Returns false if the follower was stopped before the handler succeeded. */
  async handle(event: JournalEvent, facts: Handled, stopping: AbortSignal): Promise<boolean> {
    const { metrics, log, halts } = this.#runtime;
    const [journal, { sequence }] = [this.#journal, event];
    let attempt = 1;
    let history: (Partial<Refusals> & { code: string })[] = [];
    for (;;) {
      while (this.letter && halts.ofProcess && !stopping.aborted) await halts.changed(stopping);
      if (stopping.aborted) return false;
      if (this.#retried.signal.aborted) {
        this.#retried = new AbortController();
        facts = { ...facts, lineage: undefined }; // the old chain would refuse the handler's messages again
      }
      const count = this.#count;
      if (count && count.deaths >= MAX_DEATHS) {
        await this.#suspend(sequence, count, stopping);
        continue;
      }
      const error = await (count
        ? this.#runPermitted(event, facts, count, stopping)
        : this.#run(event, facts));
      if (error === undefined) {
        this.letter?.drop();
        return true;
      }
      if (stopping.aborted || (this.letter && halts.ofProcess)) continue;
      if (count?.deaths) void count.countDeath(false); // the event only waits until its next attempt
      metrics.handlerErrors.with({ topic: journal }).value++;
      const next = nextAttempt({ error, accident: true, attempt, history }, Infinity, RETRY);
      const about = { err: error, journal, sequence, attempt, waitsFor: next?.waitsFor };
      if (!next?.refusals) log.warn(about, "handler of a journal's event failed");
      else if (next.refusals.postponed === 1) log.warn(about, "a journal's event is postponed");
      if (next) history = [{ code: error.code, ...next.refusals }];
      else
        await raceSignal(Promise.resolve(this.letter?.store(sequence, error, attempt)), stopping);
      attempt = next?.attempt ?? attempt + 1;
      const delayMs = isStopped(error) && facts.lineage ? STOPPED_MS : RETRY.backoff.maxMs;
      const pause = next ?? { delayMs };
      const ended = metrics.work.waiting("follower", this.#owner, pause);
      await sleep(pause.delayMs, AbortSignal.any([stopping, this.#retried.signal])).then(
        ended,
        ended,
      );
    }
  }

  /** Makes a deadly event a dead letter. It gets one more try when an operator retries it, or after a long pause. */
  async #suspend(sequence: number, count: DeathCount, stopping: AbortSignal): Promise<void> {
    const text = `${count.deaths} processes have ended, one after the other, while they handled this event.`;
    const error = new MeshError("AGENT_LOST", text);
    await raceSignal(Promise.resolve(this.letter?.store(sequence, error, count.deaths)), stopping);
    const ended = this.#runtime.metrics.work.waiting("follower", this.#owner, {
      delayMs: STOPPED_MS,
    });
    await sleep(STOPPED_MS, AbortSignal.any([stopping, this.#retried.signal])).then(ended, ended);
    // A leader that is stopped, as by a deploy, leaves that try to the next one, whose code may be mended.
    count.deaths = MAX_DEATHS - 1;
  }

  async #runPermitted(
    event: JournalEvent,
    facts: Handled,
    count: DeathCount,
    stopping: AbortSignal,
  ) {
    const permit = this.#runtime.quarantine.admit({
      deaths: count.deaths,
      describe: () => `event ${event.sequence} of follower ${this.#owner}`,
      countDeath: (counts) => count.countDeath(counts),
    });
    try {
      const ready = permit.pending ?? count.begin();
      if (ready) await raceSignal(ready, stopping);
      return await permit.run(() => this.#run(event, facts));
    } finally {
      permit.end();
    }
  }

  /** Resolves with the handler's error, if it fails. */
  async #run(event: JournalEvent, facts: Handled): Promise<MeshError | undefined> {
    const { metrics, log, halts } = this.#runtime;
    const scope = (this.#running = new Scope(facts, Infinity, log));
    scope.unattended = true;
    scope.durable = true; // its model calls wait for a slot and for a slow answer
    const ended = metrics.work.running("follower", this.#owner);
    const unwatch = halts.watch(() => {
      const halted = this.letter && halts.stopProcess();
      if (halted) scope.cancel(halted);
    });
    try {
      await runInScope(scope, this.#handler, event, scope);
      return undefined;
    } catch (error) {
      return toMeshError(error);
    } finally {
      unwatch();
      ended();
      this.#running = undefined;
    }
  }
}
