/** These fields are stored beside an effect's result, and identify its call. The string form adds more. */
export interface RecordOrigin {
  /** The id of the enclosing effect, whose function made the call. */
  readonly within?: string | undefined;
  /** The name that the handler gave the effect, if it differs from the record's name. */
  readonly name?: string | undefined;
  /** The hash of the effect's ids, input or prompt. */
  readonly input?: string | undefined;
  /** Set if `input` is the hash of a prompt: the hash of that prompt without dates and times. */
  readonly timeless?: string | undefined;
  /** Numbers the calls of this name within the enclosing effect, from 0. */
  readonly use?: number | undefined;
  /** The position of a result of the string form in the order in which the handler received its results. */
  readonly rank?: number | undefined;
  /** The same for an effect with a key. The field is another one, so that the string form waits for no call that has a key. */
  readonly order?: number | undefined;
  /** For an effect with a key: the rank that the next result of the string form was to get. Default 0. */
  readonly ranked?: number | undefined;
}

/** The stored record of an effect. Records of early releases lack `origin`. */
export interface EffectRecord<Origin = RecordOrigin> {
  readonly name: string;
  readonly origin?: Origin | undefined;
  /** Returns a copy of the recorded result, which the handler may keep. */
  value(): unknown;
}

/** An effect without a recorded result, as passed to the task's or run's store that executes it. */
export interface NewEffect {
  /** The record's name, and the end of the idempotency key. It is unique among the effects, and the same in every execution. */
  readonly id: string;
  /** Stores whatever must be durable before the effect starts. */
  prepare?(): Promise<unknown> | undefined;
  run(key: string): Promise<unknown>;
  /** Call it once, when the result is available. Returns what to store beside the result. */
  finished?(): RecordOrigin;
  /** Marks the effect as not starting in this execution, because its node waits. */
  postpone?(): void;
  /** Says that a wait inside the effect's function has suspended the node with this error. */
  suspend?(suspension: Error): void;
  /** Whether a record that another execution has meanwhile stored under the same id belongs to this effect. Default: it does. */
  owns?(origin: RecordOrigin | undefined): boolean;
}

/** The name prefix of a record by which the string form reserves an id. Its value is the call's origin. */
export const RESERVATION = "#reserved ";

/** True if a record with this name only reserves an effect's id. Such a record holds no result, and is not shown as an effect. */
export function isReservation(name: string): boolean {
  return name.startsWith(RESERVATION);
}
