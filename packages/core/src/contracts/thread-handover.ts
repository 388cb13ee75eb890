import type { Cascade } from "../base/ambient/inheritance.ts";
import type { Permit, StoredWork } from "../resilience/deaths.ts";
import type { Repeat, RepeatCause } from "./repeat.ts";

/** Lets the process that executes a thread hand it over to another process without losing work that has been paid for. */
export interface ThreadHandover {
  /** True while another process may own the thread. No new work starts then until {@link confirm} has resolved. */
  readonly doubtful: boolean;
  /** True for a while after a host has died. A run may have caused that crash, so each event is then stored before a node executes. */
  readonly afterCrash?: boolean;
  /** Resolves when this process is confirmed as the thread's owner. Rejects with `FENCED` if it is not the owner. */
  confirm(): Promise<void>;
  /**
   * Reports that all work which this process started in the thread is recorded, and that it will start no more.
   * @param inherited why the next owner must still repeat work: this process inherited it, and has not started to repeat it
   */
  left(inherited: RepeatCause | undefined): void;

  /** Why work that the previous owner started in the thread was not recorded. Undefined if all its work was recorded. */
  readonly interrupted: RepeatCause | undefined;
  /** Reports that some of the previous owner's unrecorded work is being executed again. */
  repeats(repeat: Repeat): void;
  /** @internal Asks for the permission to execute the thread's work, which waits while a suspect of crashes runs alone. */
  admit?(work: Omit<StoredWork, "describe">): Permit;
  /** @internal The cascades that operators have stopped. */
  readonly stops?: {
    stopOf(cascade: Cascade | undefined): Error | undefined;
    watch(changed: () => void): () => void;
  };
  /** @internal Withdraws what any host has asked for a named run, a turn or a job. Never rejects. */
  withdrawQuestions?(work: string | { run: string; step: string }, how: string): Promise<void>;

  /** Set when another process took over the thread mid-step. Until it fires, results of running effects can be sent to the new owner. */
  readonly offering: AbortSignal | undefined;
  /** Offers the thread's new owner the result of an effect that finished here after the takeover. */
  offer(result: Uint8Array): void;
  /**
   * Passes the effect results that previous owners finish after a takeover to the listener. Resolves once all sent so far are delivered.
   */
  takeOffers(listener: (result: Uint8Array) => void): Promise<void>;
}

/** The grace periods that a draining process gives to nodes that record effects, in ms from the start of the drain. */
export interface EffectGrace {
  /** After this time, a node that has finished an effect starts no further effect. The next owner continues from there. */
  readonly beginMs: number;
  /** The time by which a running effect must have finished. */
  readonly endMs: number;
}
