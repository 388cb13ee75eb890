import type { DataPart, PartPiece, TurnEndEntry, VisibleEntry } from "@plexus/core";
import type { Progress } from "../log/protocol/frames.ts";

/** The next piece of the model's streamed text. The pieces since the last `reply` add up to the `text` of the next `reply`. */
export interface TextPiece {
  readonly type: "text";
  readonly text: string;
}

/** The next piece of a reply other than its text. Only the readers of `withParts()` get it. The `reply` may come before the last pieces. */
export interface PartEvent {
  readonly type: "part";
  readonly piece: PartPiece;
}

/** Discard the pieces since the last `reply`: their model call has failed, or was retried and produced different text. */
export interface Retraction {
  readonly type: "retract";
}

/** The progress of a running tool. Each event replaces the call's earlier progress. Progress is not stored, and values may be skipped. */
export interface ToolProgress extends Progress {
  readonly type: "progress";
}

/** A data part that a running tool has written. Unless it is `transient`, its last value is also in `written` of the call's result. */
export interface LiveData {
  readonly type: "data";
  /** The id of the tool's call. */
  readonly call: string;
  readonly part: DataPart;
  /** @internal */
  readonly preceding?: Progress["preceding"];
}

/**
 * An event of a conversation. Pass its `position` as `after` to `follow`, in any process and at any time, to get all later events. `at` is
 * in milliseconds since the epoch. `Output` is the type of the `output` of a `turn-end`.
 */
export type ConversationEvent<Output = unknown> = {
  readonly position: string;
  readonly at: number;
  /** @internal The options of the assistant's `show` that were true when the event was stored. Absent: the defaults. */
  readonly show?: readonly string[];
  /** @internal The value that a chat route's `messageMetadata` has returned for this event. */
  readonly messageMetadata?: object;
} & (
  | Exclude<VisibleEntry, TurnEndEntry>
  | (TurnEndEntry & { readonly output?: Output })
  | TextPiece
  | PartEvent
  | Retraction
  | ToolProgress
  | LiveData
);

/** The event of a type. */
export type EventOf<Type extends ConversationEvent["type"]> = Extract<
  ConversationEvent,
  { type: Type }
>;
