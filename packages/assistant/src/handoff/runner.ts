import { AsyncLocalStorage } from "node:async_hooks";
import {
  ChurnMap,
  MeshError,
  handoffLockThread,
  settledWithin,
  type Checkpointer,
  type ThreadCall,
} from "@plexus/core";
import { OwnedLog } from "../host/owned-log.ts";
import type { SpeakRequest, SpeakResult } from "../log/commands.ts";
import { HandoffAttempt, type SpeakerSetup } from "./attempt.ts";

/** Long-poll time in ms: `speak` responds after this time even if the work is still running. */
export const POLL_MS = 5_000;

interface RunningAttempt {
  readonly attempt: HandoffAttempt;
  readonly request: SpeakRequest | undefined;
  readonly ended: Promise<SpeakResult>;
}

/** Tracks the handed-off turns that this process executes for other assistants' conversations, each under a lock thread. */
export class HandoffRunner {
  readonly #speaker: SpeakerSetup;
  readonly #store: Checkpointer;
  readonly #running = new ChurnMap<string, RunningAttempt>();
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
    if (!this.#running.has(thread)) {
      if (request.pause) return { is: "paused" };
      await admit?.(signal);
    }
    const {
      attempt,
      request: running,
      ended,
    } = this.#running.get(thread) ?? this.#start(thread, request);
    const isMeant = running?.turn === request.turn && running.part === request.part;
    attempt.flush();
    if (isMeant && request.pause) {
      attempt.pause(new MeshError("CANCELED", "The conversation moves to another process."));
    }
    await settledWithin(ended, POLL_MS);
    if (!isMeant) return { is: "paused" };
    return this.#running.get(thread)?.attempt === attempt ? { is: "running" } : ended;
  }

  /** Releases the lock of a handed-off turn whose process has died. The conversation's owner then asks for the work again. */
  async resume(thread: string): Promise<void> {
    await (this.#running.get(thread) ?? this.#start(thread, undefined)).ended;
  }

  /** Pauses the handed-off turn on this thread, waiting at most `graceMs` for running work. Resolves when its lock is released. */
  async leave(thread: string, reason: Error, graceMs: number): Promise<void> {
    const taken = this.#running.get(thread);
    taken?.attempt.leave(reason, graceMs);
    await taken?.ended.catch(() => undefined);
  }

  #start(thread: string, request: SpeakRequest | undefined): RunningAttempt {
    const attempt = new HandoffAttempt(this.#speaker);
    const work = async () =>
      attempt.take(await OwnedLog.open(this.#store, thread, () => undefined), request);
    const ended = this.#outsideCommands(work).finally(() => this.#running.delete(thread));
    const taken = { attempt, request, ended };
    this.#running.set(thread, taken);
    return taken;
  }
}
