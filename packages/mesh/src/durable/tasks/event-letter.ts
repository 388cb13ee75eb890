/** The event that a dead letter of a named subscription holds. */
export interface DeadEvent {
  readonly topic: string;
  readonly subscription: string;
  /** The NATS subject on which the event is stored. */
  readonly subject: string;
  readonly sequence: number;
  readonly partition: number;
  /** When the topic stored the event, in milliseconds since the epoch. */
  readonly storedAt: number;
}

/** The input of the task that stands for an event in the dead letters. It is complete, because the topic may delete the event first. */
export interface EventLetter {
  readonly event: DeadEvent;
  readonly data: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
  /** The event's value, for people to read. Absent if the bytes cannot be decoded. */
  readonly decoded?: { readonly input: unknown };
  /** True if an operator has replaced `decoded`, which the handler then gets in place of the bytes. */
  readonly edited?: true;
}
