import { createHash } from "node:crypto";
import { LANGGRAPH_PREFIX, journal, type Journal, type Protected } from "@plexus/core";
import { z } from "zod";

const Bytes = z.custom<Uint8Array>((value) => value instanceof Uint8Array);

/** A stored value: small values inline, and large values as the sequence and digest of each piece. */
const Kept = z.union([Bytes, z.array(z.tuple([z.number(), z.string()]))]);
export type Kept = z.output<typeof Kept>;

const Run = z.object({
  /** The run's id, which stays the same when a request is repeated. */
  id: z.string(),
  /** The id of the task that the run belongs to. */
  task: z.string().optional(),
  /** The thread's checkpoint when the run started. */
  from: z.string().optional(),
  /** A digest of the question that the request answers. */
  asked: z.string().optional(),
  ended: z.enum(["completed", "waiting"]).optional(),
});
/** The record of a hosted thread's last run, which lets another host continue the run. */
export type Run = z.output<typeof Run>;

const EVENTS = {
  /** An entry in a thread's index, appended with each checkpoint and each task's writes. The last entry's sequence is the fencing token. */
  entry: z.object({
    thread: z.string(),
    about: z.tuple([z.string(), z.string()]).optional(),
    run: Run.optional(),
  }),
  /** The newest checkpoint of a namespace. */
  head: z.string(),
  checkpoint: Kept,
  writes: Kept,
  piece: Bytes,
};

/** The events of a journal of checkpoints. */
export type Event = {
  [T in keyof typeof EVENTS]: { readonly type: T; readonly data: z.output<(typeof EVENTS)[T]> };
}[keyof typeof EVENTS];
export type StoredEvent = Event & { readonly sequence: number };

const INDEX = "index-";

/**
 * Declares the journal `langgraph-<name>`, in which {@link langGraphSaver} keeps the threads of one graph. A role that runs the graph
 * lists it under `writes`, and under `compacts` if it deletes threads.
 */
export function langGraphJournal(name: string, options: Protected = {}): Journal {
  const { protection } = options;
  return journal(LANGGRAPH_PREFIX + name, {
    description: `The checkpoints of the LangGraph.js graph ${name}`,
    events: EVENTS,
    ...(protection === undefined ? {} : { protection }),
  });
}

/** True for a journal that {@link langGraphJournal} has declared. */
export function isLangGraphJournal(value: Journal | undefined): boolean {
  return value?.kind === "journal" && value.name.startsWith(LANGGRAPH_PREFIX);
}

/** The journal keys of a thread. A step only reads the last event of a key, one event by sequence, or the events of one checkpoint. */
export const keys = {
  index: (thread: string) => INDEX + digest(JSON.stringify([thread])),
  isIndex: (key: string) => key.startsWith(INDEX),
  pieces: (thread: string) => `pieces-${digest(JSON.stringify([thread]))}`,
  head: (thread: string, namespace: string) =>
    `head-${digest(JSON.stringify([thread, namespace]))}`,
  checkpoint: (thread: string, namespace: string, id: string) =>
    `at-${digest(JSON.stringify([thread, namespace, id]))}`,
};

/** 144 bits of SHA-256, in characters that any key may have. */
export function digest(data: string | Uint8Array): string {
  return createHash("sha256").update(data).digest("base64url").slice(0, 24);
}

/** One append of an atomic batch. */
export interface Append {
  readonly key: string;
  readonly events: Event;
  readonly expected?: number | "none";
}

/** The methods of the mesh's journal client that the saver uses. */
export interface JournalPort {
  append(key: string, event: Event): Promise<{ readonly sequence: number }>;
  appendAll(appends: readonly Append[]): Promise<readonly { readonly sequence: number }[]>;
  read(options: { readonly key: string }): AsyncIterable<StoredEvent>;
  readonly records: {
    last(key: string): Promise<StoredEvent | undefined>;
    at(key: string, sequence: number): Promise<StoredEvent | undefined>;
    keys(): Promise<string[]>;
    purge(key: string, upTo?: number): Promise<void>;
  };
}
