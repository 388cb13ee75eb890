import { AsyncLocalStorage } from "node:async_hooks";
import {
  MeshError,
  canceledError,
  handoffLockThread,
  settledWithin,
  type Checkpointer,
  type ThreadCall,
} from "@plexus/core";
import { OpenThreads } from "@plexus/workflow";
import { OwnedLog } from "../host/owned-log.ts";
import type { SpeakRequest, SpeakResult } from "../log/protocol/commands.ts";
import { HandoffAttempt, type SpeakerSetup } from "./attempt.ts";

/** Long-poll time in ms: `speak` responds after this time even if the work is still running. */
export const POLL_MS = 5_000;

/** Tracks the handed-off turns that this process executes for other assistants' conversations, each under a lock thread. */
export class HandoffRunner {
  readonly #speaker: SpeakerSetup;
  readonly #store: Checkpointer;
  readonly #running = new OpenThreads<HandoffAttempt, SpeakResult>();
  /** Runs a function outside the command's async context, because the work outlives the command that started it. */
  readonly #outsideCommands = AsyncLocalStorage.snapshot();

  constructor(speaker: SpeakerSetup, store: Checkpointer) {
    this.#speaker = speaker;
    this.#store = store;
  }

  /** Starts a handed-off turn unless it is already running, so that a new owner of the conversation attaches to the same work. */
  async speak(request: SpeakRequest, { thread, admit, signal }: ThreadCall): Promise<SpeakResult> {
    if (thread !== handoffLockThread(request.home, request.thread)) {
      throw new MeshError("INVALID_INPUT", `${thread} is not the seat of this conversation.`);
    }
    if (this.#running.get(thread) === undefined) {
      if (request.pause) return { is: "paused" };
      await admit?.(signal);
    }
    const open = this.#running.get(thread) ?? this.#start(thread, request);
    const attempt = open.session!;
    const isMeant = attempt.request?.turn === request.turn && attempt.request.part === request.part;
    attempt.flush();
    if (isMeant && request.pause) {
      attempt.pause(canceledError("The conversation moves to another process."));
    }
    await settledWithin(open.ended, POLL_MS);
    if (!isMeant) return { is: "paused" };
    return this.#running.get(thread) === open ? { is: "running" } : open.ended;
  }

  /** Releases the lock of a handed-off turn whose process has died. The conversation's owner then asks for the work again. */
  async resume(thread: string): Promise<void> {
    await (this.#running.get(thread) ?? this.#start(thread, undefined)).ended;
  }

  /** Pauses the handed-off turns on these threads, waiting at most `graceMs` for running work. Resolves when their locks are released. */
  leave(threads: readonly string[], reason: Error, graceMs?: number): Promise<void> {
    return this.#running.leave(threads, reason, graceMs);
  }

  /** Registers the attempt before its lock is acquired, so that a `speak` can pause it at once. */
  #start(thread: string, request: SpeakRequest | undefined) {
    const attempt = new HandoffAttempt(this.#speaker, request);
    const work = async () =>
      attempt.take(await OwnedLog.open(this.#store, thread, () => undefined));
    return this.#running.open(thread, (register) => {
      register(attempt);
      return this.#outsideCommands(work);
    });
  }
}
