import type { Envelope } from "@plexus/core";
import {
  StoredEvent,
  type EventMessage,
  type NamedEventContext,
} from "../../messaging/topics/stored-event.ts";
import type { AttemptEffects } from "./attempt-effects.ts";
import type { OpenEvent } from "./open-event.ts";

/** A decoded event, from its topic or from its dead letter. */
export interface ReadEvent {
  readonly envelope: Envelope;
  readonly message: EventMessage;
  readonly subject: string;
  readonly partition: number;
}

const LAST_STEP_MS = 1_000; // in a drain, the time that a handler gets to end after its last effect

/** The context of one execution of a named subscription's handler. */
export class EventScope extends StoredEvent<EventMessage> implements NamedEventContext {
  declare recorded: AttemptEffects;
  readonly #event: OpenEvent;

  constructor(event: OpenEvent, read: ReadEvent, isLast: boolean) {
    super(read.envelope, read.message, read, event.records.services.runtime.log);
    const { attempt } = event;
    this.recorded = event.effects.begin(this, { attempt, isLast });
    this.#event = event;
  }

  override get deliveries(): number {
    this.attemptReadAs = "context.deliveries";
    return this.#event.attempt;
  }

  /** In a drain, calls `handBack` as soon as that wastes no model call and no running effect. */
  handOn(handBack: () => void): void {
    const { gate } = this.recorded;
    if (!gate.underway) return this.receiving ? undefined : handBack();
    this.onCancel((reason) => gate.refuse(reason));
    gate.close(() => {
      if (gate.underway === 0) setTimeout(handBack, gate.held > 0 ? 0 : LAST_STEP_MS).unref();
    });
  }
}
