import {
  MeshError,
  bytesInMemory,
  canceledError,
  endsAllWork,
  memoryBudget,
  onAbort,
  raceSignal,
  toMeshError,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { Source } from "../client/source.ts";
import { TurnFiles } from "../files/turn-files.ts";
import { Effects } from "../host/effects.ts";
import { closeOpenCalls, pauseOf } from "../host/open-calls.ts";
import type { OwnedLog } from "../host/owned-log.ts";
import { execute, type Admit } from "../host/turn-attempt.ts";
import type { SpeakRequest, SpeakResult } from "../log/protocol/commands.ts";
import { isEnding } from "../log/deferred.ts";
import type { Shown } from "../log/shown.ts";
import { lacksRight } from "../team/rights-check.ts";
import type { HomeChecks, RunTurn } from "../turn/context/context.ts";
import { RemoteLog, isUnreachable } from "./remote-log.ts";

/** The assistant that this process serves, in its role as the speaker in other assistants' conversations. */
export interface SpeakerSetup {
  readonly mesh: Mesh;
  readonly name: string;
  /** The names of the assistants that this assistant may call as tools. */
  readonly colleagues: readonly string[];
  readonly shown: Shown;
  readonly runTurn: RunTurn;
}

const PAUSED = { is: "paused" } as const;

/**
 * One attempt at a speaker's part of a turn. The attempt holds one of the speaker's threads as a lock, which stores only that it
 * is taken. So one process at a time executes the part, and the mesh waits for that process when the thread's partition moves.
 */
export class HandoffAttempt {
  /** Undefined if the attempt only records that the lock's previous holder has died. */
  readonly request: SpeakRequest | undefined;
  readonly #speaker: SpeakerSetup;
  readonly #dropped = new AbortController();
  #log: RemoteLog | undefined;
  #effects: Effects | undefined;
  #leaving: Error | undefined;

  constructor(speaker: SpeakerSetup, request: SpeakRequest | undefined) {
    this.request = request;
    this.#speaker = speaker;
  }

  /** Runs the handed-off turn while holding its lock thread, and then releases that thread. */
  async take(own: OwnedLog): Promise<SpeakResult> {
    const { request } = this;
    await using held = own;
    // Abort the attempt on exit, which also cancels the grace period timer that `leave` may have started.
    using _ = {
      [Symbol.dispose]: () => this.#drop(canceledError("The turn has ended.")),
    };
    const { signal } = held.thread;
    onAbort(signal, () => this.#drop(toMeshError(signal.reason)));
    const before = held.state.seat ?? "free";
    const mark = (is: "taken" | "free" | "lost") => (held.add({ type: "seat", is }), held.stored());
    if (request === undefined) {
      if (before === "taken") await mark("lost");
      return PAUSED;
    }
    await mark("taken");
    const { signal: dropped } = this.#dropped;
    const countDeath = (counts: boolean) => mark(counts ? "taken" : "free");
    const admit: Admit = (deaths) => held.thread.handover?.admit?.({ deaths, countDeath });
    const spoken = await raceSignal(
      this.#run(request, held.position, before !== "free", admit),
      dropped,
    ).catch((error: unknown): SpeakResult =>
      dropped.aborted || isUnreachable(error)
        ? PAUSED
        : { is: "ended", error: toMeshError(error).toJSON(), unheard: lacksRight(error) },
    );
    // Release the lock. If this write fails, another process owns the lock's thread and releases it.
    await mark("free").catch(() => undefined);
    return spoken;
  }

  /** Asks the owner whether the turn has been stopped, or its conversation deleted. */
  flush(): void {
    this.#log?.flush();
  }

  /** Lets running effects finish, and starts no new ones. */
  pause(reason: Error): void {
    this.#leaving ??= reason;
    this.#effects?.refuse(reason);
  }

  /** Pauses like `pause`, and abandons the effects that still run after `graceMs`. */
  leave(reason: Error, graceMs: number): void {
    this.pause(reason);
    const limit = setTimeout(() => this.#drop(reason), graceMs);
    onAbort(this.#dropped.signal, () => clearTimeout(limit));
  }

  async #run(
    request: SpeakRequest,
    attempt: number,
    lost: boolean,
    admit: Admit,
  ): Promise<SpeakResult> {
    const { mesh, name, colleagues, shown, runTurn } = this.#speaker;
    const { home, thread, budgets, about, checks } = request;
    const source = new Source(mesh, home, thread);
    const log = new RemoteLog({
      source,
      shown,
      part: { turn: request.turn, part: request.part, attempt },
      signal: this.#dropped.signal,
      onRelayed: (current) => {
        if (current) this.#effects?.stopIfDue();
        else this.#drop(canceledError("The turn is gone."));
      },
    });
    await log.open({ type: "attempt", number: attempt, lost, colleagues });
    const { state } = log;
    const { turn } = state;
    const isOwn = turn?.id === request.turn && turn.attempt === attempt && turn.speaker === name;
    if (!isOwn || this.#leaving) return PAUSED;
    using _ = memoryBudget.take("thread", bytesInMemory(state));
    const effects = new Effects(log, thread, turn);
    [this.#log, this.#effects] = [log, effects];
    await effects.holdCalls();
    const beginDraft = () => log.beginDraft();
    const { withFiles } = new TurnFiles(source.store, thread);
    const progress = log.progress.bind(log);
    const homeChecks: HomeChecks | undefined = checks && {
      stages: checks.stages,
      judge: (check, signal) => log.judge(check, { signal, timeout: checks.timeoutMs }),
    };
    const context = {
      home,
      thread,
      budgets,
      homeChecks,
      about,
      state,
      turn,
      effects,
      beginDraft,
      progress,
      withFiles,
    };
    const outcome = await execute(runTurn, context, admit);
    const { summary, unstopped } = outcome;
    if ("error" in outcome && effects.isOver && !isEnding(turn)) {
      const pause = !this.#dropped.signal.aborted && pauseOf(turn, effects.begun);
      if (!pause) return PAUSED;
      log.add(pause);
      await log.stored();
      return PAUSED;
    }
    // Store the pending record of the assistant's definition only if this assistant began the turn: `turn-end` names that definition.
    if (turn.earlier.length === 0 && effects.addAttached()) await log.stored();
    if (!("error" in outcome)) return { is: "ended", summary, unstopped };
    // Only this process knows which calls it has begun.
    const closing = closeOpenCalls(state, turn, outcome, (effect) => effects.begun.has(effect));
    for (const entry of closing) log.add(entry);
    // Flush the draft, because a stopped turn keeps the model's partial reply.
    if (turn.ending || closing.length > 0) await log.stored();
    // The owner cannot see that another attempt would repeat an unsafe call.
    const { code, message } = outcome.error;
    const isFinal = endsAllWork(outcome.error);
    const error = isFinal ? new MeshError(code, message, { retryable: false }) : outcome.error;
    return { is: "ended", error: error.toJSON(), summary, unstopped };
  }

  /** Abandons the attempt at once, as if the process had crashed. */
  #drop(reason: Error): void {
    this.#leaving ??= reason;
    this.#effects?.abort(reason);
    this.#dropped.abort(reason);
  }
}
