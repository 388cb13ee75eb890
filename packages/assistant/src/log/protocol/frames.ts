import {
  ASSISTANT_PREFIX,
  topic,
  type ConversationEntry,
  type QuestionEntry,
  type Topic,
  type VisibleEntry,
  type WrittenPart,
} from "@plexus/core";
import type { Recorded } from "@plexus/workflow";
import { z } from "zod";
import type { Fragments } from "./draft-pieces.ts";
import { shownJob } from "../jobs.ts";

/** Announces newly stored entries: all visible ones after `after`, up to `position`. `entries` is absent if they are too large to send. */
export interface EntriesFrame {
  readonly after: number;
  readonly position: number;
  /** True if a turn is running or a message is waiting after these entries. */
  readonly busy: boolean;
  readonly entries?: readonly Recorded<VisibleEntry>[];
  /** In place of `entries`, if only users' messages make them too large: the entries without those messages' text and files. */
  readonly outline?: readonly Recorded<VisibleEntry>[];
}

/** A live update with the streamed text of an unfinished reply, from `offset` on. The reply follows the log entry at `position`. */
export interface TextFrame {
  readonly position: number;
  readonly draft: number;
  readonly offset: number;
  readonly text: string;
  /** The reply's streamed non-text parts, such as reasoning. */
  readonly more?: Fragments;
}

/** The newest value that a running tool has reported. */
export interface Progress {
  /** The id of the tool's call. */
  readonly call: string;
  readonly value: unknown;
  /** Set if the tool is another assistant: the chain of assistant names, from the one that was called down to the one that reports. */
  readonly from?: readonly string[] | undefined;
  /** @internal Set if the tool has asked that customers get its output. */
  readonly isShown?: true | undefined;
  /** @internal The tool's name, if the assistant that runs it shows its output. */
  readonly tool?: string | undefined;
  /** @internal Set if the value is a data part: the key under which it replaces an earlier data part of the same tool call. */
  readonly slot?: string | undefined;
  /** @internal The place of a data part among those that its call stores. */
  readonly index?: number | undefined;
  /** @internal The sources, files and metadata that the tool has written since its last data part. */
  readonly preceding?: readonly WrittenPart[] | undefined;
}

/** The key of a tool call's progress value. A newer value replaces an unsent or shown value with the same key. */
export function progressKey({ call, slot = "" }: Progress): string {
  return JSON.stringify([call, slot]);
}

/** Progress that follows the entry at `position`. The owner resends the frame for new readers, and `number` identifies duplicates. */
export interface ProgressFrame {
  readonly position: number;
  readonly number: number;
  readonly progress: Progress;
}

/** A live update from the owner of a conversation to its readers. Frames can be lost, so each carries its log position. */
export type Frame = EntriesFrame | TextFrame | ProgressFrame;

const schema = z.object({ thread: z.string(), frame: z.custom<Frame>() });

/** The topic that carries the frames of an assistant's conversations. */
export function framesTopic(assistant: string): Topic<typeof schema, "thread"> {
  const description = `What happens in the conversations of assistant ${assistant}`;
  const frames = topic(`${ASSISTANT_PREFIX}${assistant}.{thread}`, { description, schema });
  return { ...frames, unnumbered: true };
}

const HIDDEN = new Set(["note", "stop", "takeover", "attempt", "seat"]);
// oxfmt-ignore
const INTERNAL = [
  "range",
  "effect", "request", "summary", "command", "via", "caller", "guarded", "guards", "asked", "settled", "passesTo", "through", "colleagues",
  "reading", "retries", "fullOutput", "keyedByCall", "quiet", "native",
  "change", "note", "inJob", "owed", "jobConversations", "gated", "notRun",
];

/** A question as readers get it. Only staff may see the content that a check withholds, and the reason. */
export function shownQuestion({ held, ...question }: QuestionEntry): QuestionEntry {
  return held ? { ...question, call: { ...question.call, input: {} } } : question;
}

/** An entry as readers get it: nothing for a hidden one, and none of the fields that only hosts need. */
export function visible(recorded: Recorded<ConversationEntry>): Recorded<VisibleEntry>[] {
  if (HIDDEN.has(recorded.event.type)) return [];
  const entry = recorded.event;
  const event: Record<string, unknown> = {
    ...(entry.type === "question" ? shownQuestion(entry) : entry),
  };
  if (entry.type === "answer" && entry.guarded) event["isUsersReason"] = true;
  if (entry.type === "report") delete event["attachments"];
  if (entry.type === "job") event["job"] = shownJob({ job: entry.job, ...entry.change });
  if ("fullOutput" in entry) event["output"] = entry.fullOutput;
  for (const field of INTERNAL) delete event[field];
  return [{ ...recorded, event: event as unknown as VisibleEntry }];
}
