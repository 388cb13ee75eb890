import { MeshError } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import { personWaits } from "../../runtime/attempts/person-waits.ts";
import { runInScope, type Scope } from "../../runtime/handler-context.ts";
import type { TaskServices } from "../tasks/services.ts";
import { endedEarly, listenerTurns, waitLeftMs, type Turn } from "./wait-limit.ts";

/** The scope of an event's handler. */
interface WaitingScope extends Scope {
  readonly event: { readonly storedAt: number } | undefined;
  leave(reason: MeshError): void;
}

/** Most waits for a task end sooner, and so cost no request. */
const FIRST_LOOK_MS = 1_000;
/** A deploy may shorten the topic's `keep` meanwhile. */
const MAX_PAUSE_MS = 2 * 3_600_000;
const AFTER_FAILURE_MS = 5_000;

/**
 * Ends the wait of a handler on its host before the topic deletes the events behind its own, as
 * `limitWait` does for work at the broker. It sleeps until an event could be in danger.
 */
export class WaitWatch {
  readonly #services: TaskServices;
  readonly #scope: WaitingScope;
  readonly #turn: Turn;
  #waits = 0;
  #sinceMs = 0;
  #timer: NodeJS.Timeout | undefined;

  /** Returns undefined if the task holds up no events that its end would let go on. */
  static of(services: TaskServices, scope: WaitingScope, capability: string) {
    const listener = `${scope.agent}.${capability}`;
    const turnOf = listenerTurns.get(services)?.get(listener);
    const event = turnOf && scope.event;
    if (event === undefined) return undefined;
    const turn = { ...turnOf!(scope.id), storedAt: event.storedAt };
    return new WaitWatch(services, scope, turn);
  }

  constructor(services: TaskServices, scope: WaitingScope, turn: Turn) {
    this.#services = services;
    this.#scope = scope;
    this.#turn = turn;
  }

  /** Watches for as long as this wait, or another one beside it, is pending. */
  add(wait: Promise<unknown>): void {
    const ended = () => --this.#waits === 0 && clearTimeout(this.#timer);
    wait.then(ended, ended);
    if (++this.#waits > 1) return;
    this.#sinceMs = nowMs();
    this.#lookIn(FIRST_LOOK_MS);
  }

  #lookIn(ms: number): void {
    clearTimeout(this.#timer);
    const look = () => void runInScope(undefined, () => this.#look());
    this.#timer = setTimeout(look, Math.min(ms, MAX_PAUSE_MS)).unref();
  }

  async #look(): Promise<void> {
    const [scope, sinceMs] = [this.#scope, this.#sinceMs];
    const leftMs = await waitLeftMs(this.#services, this.#turn, nowMs() - sinceMs).catch(
      (err: unknown) => {
        scope.log.debug({ err }, "the events behind a waiting one are looked for again");
        return AFTER_FAILURE_MS;
      },
    );
    const isSameWait = this.#waits > 0 && this.#sinceMs === sinceMs;
    if (!isSameWait || scope.canceled || scope.hasOutcome) return;
    if (leftMs > 0) return this.#lookIn(leftMs);
    if (scope.receiving) return this.#lookIn(FIRST_LOOK_MS); // a model's answer is paid for
    this.#end();
  }

  #end(): void {
    const [asking] = personWaits(this.#scope);
    const why = asking ? `Question ${asking.question} has no answer.` : "It awaits other work.";
    const wait = new MeshError("INPUT_REQUIRED", why);
    this.#scope.leave(endedEarly(wait, "the events behind this one"));
  }
}
