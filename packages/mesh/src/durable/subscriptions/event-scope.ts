import {
  asInTask,
  type EffectKey,
  type EffectOptions,
  type EffectReplay,
  type Effects,
  type Envelope,
  type MeshError,
  type NewEffect,
} from "@plexus/core";
import {
  StoredEvent,
  type EventMessage,
  type NamedEventContext,
} from "../../messaging/topics/stored-event.ts";
import { EffectGate } from "../workers/effect-gate.ts";
import { EffectRecords } from "../workers/effect-records.ts";
import { recordedEffects, stopBranches } from "../workers/recorded-effects.ts";
import type { OpenEvent } from "./open-event.ts";

/** A decoded event, from its topic or from its dead letter. */
export interface ReadEvent {
  readonly envelope: Envelope;
  readonly message: EventMessage;
  readonly subject: string;
  readonly partition: number;
}

const LAST_STEP_MS = 1_000; // in a drain, the time that a handler gets to end after its last effect

/** The context of one execution of a named subscription's handler. It records effects as a task's context does. */
export class EventScope extends StoredEvent<EventMessage> implements NamedEventContext {
  readonly #event: OpenEvent;
  readonly #isLast: boolean;
  #records: Promise<EffectRecords | undefined> | undefined;
  #loaded: EffectRecords | undefined;
  #effects: Effects<EffectReplay> | undefined;
  #gate: EffectGate | undefined;

  constructor(event: OpenEvent, read: ReadEvent, isLast: boolean) {
    super(read.envelope, read.message, read, event.records.services.runtime.log);
    this.unattended = true;
    this.#event = event;
    this.#isLast = isLast;
  }

  override get deliveries(): number {
    return this.#event.attempt;
  }

  /** The error that makes a replay impossible. The execution fails with this error even if the handler catches it. */
  override get broken(): MeshError | undefined {
    return this.#effects?.broken;
  }

  override returned(): undefined {
    this.#effects?.startedStringForm?.returned();
  }

  override threw(error: unknown): undefined {
    if (!this.#isLast) this.yieldToRetry();
    void this.#effects?.startedStringForm?.threw(error);
  }

  /** Reads the effects of earlier executions. Call it before the handler starts. */
  async load(): Promise<void> {
    this.#loaded = await (this.#records ??= this.#open(true));
    await this.#loaded?.load(() => this.#event.ended);
  }

  override effect<T>(
    name: EffectKey | string,
    run: (key: string) => T | Promise<T>,
    options?: EffectOptions,
  ): Promise<T> {
    const event = this.#event;
    const opened = (this.#records ??= this.#open(event.repeated));
    const gate = (this.#gate ??= new EffectGate());
    this.#effects ??= recordedEffects({
      lastFailed: event.lastFailed,
      earlier: () => this.#loaded?.earlier() ?? [],
      owner: event.records,
      warn: (text) => this.log.warn({}, text),
      write: async (id, value) => (await opened)?.write(id, value),
    });
    const carryOut = async (one: NewEffect): Promise<unknown> => {
      const records = await opened;
      if (this.canceled) throw this.canceled;
      // The `await` keeps the handler in the async stack traces that the string form reads.
      if (records) return await records.carryOut(one);
      return asInTask(await one.run(`${await event.id()}:${one.id}`));
    };
    return this.#effects.effect(
      name,
      run,
      (one) => gate.pass(noCheck, () => carryOut(one)),
      options,
    );
  }

  /** Call before the event is delivered again. */
  yieldToRetry(): void {
    if (this.#effects) stopBranches(this.#effects);
    (this.#gate ??= new EffectGate()).yieldToRetry();
  }

  /** In a drain, calls `handBack` as soon as that wastes no model call and no running effect. */
  handOn(handBack: () => void): void {
    const gate = this.#gate;
    if (!gate?.underway) return this.receiving ? undefined : handBack();
    this.onCancel((reason) => gate.refuse(reason));
    gate.close(() => {
      if (gate.underway === 0) setTimeout(handBack, gate.held > 0 ? 0 : LAST_STEP_MS).unref();
    });
  }

  /** Resolves with undefined if this process cannot keep records. */
  async #open(repeated: boolean): Promise<EffectRecords | undefined> {
    const event = this.#event;
    const { services } = event.records;
    const [id, canRecord] = await Promise.all([event.id(), event.records.open()]);
    if (!canRecord) return undefined;
    event.hasEffects = true;
    event.mark();
    const { client } = services.runtime;
    const recording = {
      attempt: event.attempt,
      lastFailed: event.lastFailed,
      instance: client,
      submittedAt: 0, // no other event has this id, so no record is left over from one
      repeated,
      owner: event.records,
      key: undefined,
      record: <T>(_stream: string, write: () => Promise<T>) => event.write(write),
    };
    return new EffectRecords(services, recording, { id, sender: client });
  }
}

function noCheck(): undefined {
  return undefined;
}
