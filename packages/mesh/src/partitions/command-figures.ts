import { ChurnMap, KINDS, type Envelope } from "@plexus/core";
import type { Work } from "../base/activity.ts";
import { nowMs, nowUs } from "../base/clock.ts";
import type { Tally } from "../base/tally.ts";

/** Counts an instance's commands. A caller repeats its request while a command takes long; only the first one counts. */
export class CommandFigures {
  readonly #work: Work;
  readonly #first = new ChurnMap<string, Envelope>();

  constructor(work: Work) {
    this.#work = work;
  }

  get running(): number {
    return this.#first.size;
  }

  arrived(request: Envelope): void {
    if (!this.#first.has(request.id)) this.#first.set(request.id, request);
  }

  /** A direct or a durable command has ended. */
  executed(envelope: Envelope, command: string, startedMs: number, failed: boolean): void {
    if (envelope.kind === KINDS.request && this.#first.get(envelope.id) !== envelope) return;
    const ms = nowMs() - startedMs;
    this.#work.of(command).add(ms, failed, envelope.payloadBytes);
    this.#work.arrived(envelope, (nowUs() - envelope.sentAt) / 1_000 - ms);
  }

  /** Returns what counts the bytes of the answer. */
  answered(request: Envelope, command: string): Tally | undefined {
    if (this.#first.get(request.id) !== request) return undefined;
    this.#first.delete(request.id);
    return this.#work.capabilities.get(command);
  }
}
