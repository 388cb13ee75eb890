// This file writes and reads the stored names of the records of tasks and nodes. Open work of
// earlier releases has these names, so a change of a form needs a migration.

/** Lists of effects hide the records with this prefix. */
const FOLLOW_UP = "#follow-up ";

/** The names of the records that a task has at most once. */
export const RECORDS = {
  /** The output and the events of a handler that has succeeded. */
  outbox: `${FOLLOW_UP}emitted`,
  sendLog: `${FOLLOW_UP}log`,
  /** An execution has refused a send. A retry with `--run` renames the record to `waived`. */
  changed: `${FOLLOW_UP}changed`,
  /** The sends that precede this record still match equal sends, but stop no others. */
  waived: `${FOLLOW_UP}waived`,
  /** The task's group is handled in parts. */
  inParts: `${FOLLOW_UP}parts`,
  /** The handler has succeeded for one part. */
  handled: `${FOLLOW_UP}handled`,
  /** The events of the group whose cascades were stopped. */
  stopped: `${FOLLOW_UP}stopped`,
} as const;

/** The names that consist of a prefix and an id. */
const PREFIXES = {
  /** Reserves an effect's id. The value is the call's origin. */
  reservation: "#reserved ",
  /** 0.10.0 has noted a doubtful effect here, and no execution depends on that. */
  parked: `${FOLLOW_UP}parked `,
  /** The id is how many events of the outbox are published. */
  published: `${RECORDS.outbox} `,
  /** An entry in the log of what commands have read. */
  reads: `${FOLLOW_UP}reads `,
  /** The target has refused the intent with this id, or has only answered a read. */
  unsent: `${FOLLOW_UP}unsent `,
  /** Voids `unsent`, because the send was tried again. */
  retried: `${FOLLOW_UP}retried `,
  /** The value is the group of the call with an id that has taken the intent. */
  adopted: `${FOLLOW_UP}adopted `,
  /** A write of an update with an id, or that write's revision. */
  update: `${FOLLOW_UP}update `,
  /** The requests of a forwarded handler's finished steps. */
  steps: `${FOLLOW_UP}steps `,
  /** Sends without an id. The name is that of the copy of a result, and so of no effect. */
  keptSends: `${FOLLOW_UP}result 0 @sent-`,
  /** Releases up to 0.9.0 have counted sends here, and no execution depends on that. */
  sendCounts: `${FOLLOW_UP}result 0 @sends-`,
} as const;

const PREFIXED = Object.keys(PREFIXES) as (keyof typeof PREFIXES)[];
const RESULT = `${FOLLOW_UP}result `;
const RERUN = `${FOLLOW_UP}rerun `;
const OF_SEND = /^(#follow-up (\S*) (\d+))(?: (sent|encrypted))?$/;

/** The name of a record. `other` is one of {@link RECORDS}, or a name of another release. */
export type RecordName =
  | { readonly kind: "effect" | "other" | keyof typeof PREFIXES; readonly id: string }
  /** The record that precedes a send, and the send's result in clear or under a person's key. */
  | { readonly kind: "intent"; readonly group: string; readonly number: number }
  | { readonly kind: "sent" | "encrypted"; readonly intent: string }
  /** The copy of an awaited task's result. */
  | { readonly kind: "result"; readonly version: number; readonly ids: readonly string[] }
  /** The marker of a retry with `--run`. */
  | { readonly kind: "rerun"; readonly retry: string; readonly entries: readonly string[] };

export function writeName(name: RecordName): string {
  switch (name.kind) {
    case "effect":
    case "other":
      return name.id;
    case "intent":
      return `${FOLLOW_UP}${name.group} ${name.number}`;
    case "sent":
    case "encrypted":
      return `${name.intent} ${name.kind}`;
    case "result":
      return RESULT + [name.version, ...name.ids].join(" ");
    case "rerun": {
      // This name is also the value of a header, so it is ASCII.
      const words = [name.retry, ...name.entries].map((one) => one.toWellFormed());
      return RERUN + words.map(encodeURIComponent).join(" ");
    }
    default:
      return PREFIXES[name.kind] + name.id;
  }
}

export function readName(stored: string): RecordName {
  if (isEffectName(stored)) return { kind: "effect", id: stored };
  const kind = PREFIXED.find((one) => stored.startsWith(PREFIXES[one]));
  if (kind) return { kind, id: stored.slice(PREFIXES[kind].length) };
  if (stored.startsWith(RESULT)) {
    const [version, ...ids] = stored.slice(RESULT.length).split(" ");
    return { kind: "result", version: Number(version), ids };
  }
  if (stored.startsWith(RERUN)) {
    const [retry = "", ...entries] = stored.slice(RERUN.length).split(" ").map(decodeURIComponent);
    return { kind: "rerun", retry, entries };
  }
  const [, intent, group = "", number, answer] = OF_SEND.exec(stored) ?? [];
  if (intent === undefined) return { kind: "other", id: stored };
  if (answer === "sent" || answer === "encrypted") return { kind: answer, intent };
  return { kind: "intent", group, number: Number(number) };
}

/** The names of Plexus's own records begin with # or @. */
export function isEffectName(stored: string): boolean {
  return /^[^#@]/.test(stored);
}

/** True if lists of effects show a record. Up to 0.9.0, a user's name may begin with # or @. */
export function isListed(stored: string): boolean {
  return !stored.startsWith(PREFIXES.reservation) && !stored.startsWith(FOLLOW_UP);
}

/** True for the copy of a task's result, and for the records that are named like one. */
export function isAwaitedResult(stored: string): boolean {
  return stored.startsWith(RESULT);
}

/** The id of a `result` of version 0, which notes a used entity or thread, or an open child. */
export function noteId(of: "uses" | "thread" | "open", id: string): string {
  return `@${of}-${id}`;
}

/** The fingerprints of the escaped names of the threads that work has noted. */
export function notedThreads(records: readonly { readonly name: string }[]): string[] {
  return records.flatMap(({ name }) => /@thread-([\w-]+)/.exec(name)?.[1] ?? []);
}

/** The parts of an effect's key. A user's name may hold any separator, so its record has them too. */
export interface KeyParts {
  /** The id of the enclosing effect. */
  readonly within: string | undefined;
  readonly name: string;
  /** The hash of the key's ids. */
  readonly input: string | undefined;
}

export function effectId({ within, name, input }: KeyParts): string {
  const own = input === undefined ? name : `${name}@${input}`;
  return within === undefined ? own : `${within}/${own}`;
}

/** `name` is an effect's id without the hashes of its keys' ids. An effect `why` holds reasons. */
export function readEffectId(id: string) {
  const name = id.replaceAll(/@[\w-]{16}(?=[/#]|$)/g, "");
  return { name, gate: gateOf(name), isWhy: /(?:^|\/)why(?:\W\d+)?$/.test(name) };
}

/** Tells the uses of an id apart, from 1: `charge`, `charge#2`. */
export function numberedId(id: string, number: number): string {
  return number === 1 ? id : `${id}#${number}`;
}

export function readNumbered(stored: string): { readonly id: string; readonly number: number } {
  const [, id = stored, number = 1] = /^(.*)#(\d+)$/s.exec(stored) ?? [];
  return { id, number: Number(number) };
}

/** Ends the names of the records of a group's events with `from <= index < to`. */
export function partSuffix(from: number, to: number): string {
  return `#events-${from + 1}-${to}`;
}

/** Splits off a {@link partSuffix}. Without one, `suffix` is empty and the numbers are NaN. */
export function readPart(stored: string) {
  const [suffix = "", first, last] = /#events-(\d+)-(\d+)$/.exec(stored) ?? [];
  const name = stored.slice(0, stored.length - suffix.length);
  return { name, suffix, from: Number(first) - 1, to: Number(last) };
}

/** The ids of the effects around a record, each with the suffix of the record's part. */
export function enclosingIds(stored: string): string[] {
  const { name, suffix } = readPart(stored);
  return Array.from(name.matchAll(/\//g), ({ index }) => name.slice(0, index) + suffix);
}

/** The record of a named question's answer, so that an effect may have the question's name. */
export const answerName = (question: string): string => `${question}#answer`;

/** The records that precede a tool's call: its rule's decision, and a person's answer. */
type Gate = "rule" | "approval";
export const gateName = (call: string, gate: Gate): string => `${call}.${gate}`;
const gateOf = (name: string) => /\.(rule|approval)$/.exec(name)?.[1] as Gate | undefined;

/** A loop's summary of the messages with `from <= index < to`. `tries` tell its requests apart. */
export const summaryName = (from: number, to: number, tries: readonly number[]): string =>
  `summary.${from}-${[to, ...tries].join(".")}`;
export const isSummaryName = (name: string): boolean => name.startsWith("summary.");

/** One effect of a durable `llm.run`, such as `ask.2.tool.0`. */
export interface LoopEffect {
  readonly loop: string;
  readonly phase: "summary" | "news" | "model" | "tool";
  readonly step: number;
  /** The position of a tool's call in its step. */
  readonly index: number;
  /** Empty for a tool's result, and `.rule` or `.approval` for the effects before it. */
  readonly suffix: string;
  readonly gate: Gate | undefined;
}

const OF_LOOP = /^(.+?)\.(?:summary\.\d+-[\d.]+|(\d+)\.(?:(news|model)|(tool)\.(\d+)(\..+)?))$/;

/** The names of a loop's effects. With the `tail` of {@link loopRecordOf}, those of its records. */
export function loopNames(loop: string, tail = "") {
  return {
    news: (step: number) => `${loop}.${step}.news${tail}`,
    model: (step: number) => `${loop}.${step}.model${tail}`,
    tool: (step: number, index: number | "*") => `${loop}.${step}.tool.${index}${tail}`,
  };
}

/** The same for a `modelAgent`, whose names begin with its route. */
export function agentNames(route: string) {
  const model = (step: number) => `${route}.${step}`;
  const tool = (step: number, index: number) => `${model(step)}.${index}`;
  return { ...loopNames(route), model, tool };
}

/** Reads the name of a loop's effect. Returns undefined for the name of any other effect. */
export function loopEffectOf(name: string): LoopEffect | undefined {
  const [, loop, step, other, tool, index, suffix = ""] = OF_LOOP.exec(name) ?? [];
  if (loop === undefined) return undefined;
  const phase = (other ?? tool ?? "summary") as LoopEffect["phase"];
  return { loop, phase, step: Number(step), index: Number(index), suffix, gate: gateOf(suffix) };
}

/**
 * Reads the name of a loop's record. `tail` has the hash of its key's ids and the suffix of its
 * part, so `id` tells the loop from others of the same name.
 */
export function loopRecordOf(stored: string) {
  const own = readPart(stored).name.replace(/@[\w-]{16}$/, "");
  const [part, tail] = [loopEffectOf(own), stored.slice(own.length)];
  return part && !part.suffix.includes("/") ? { ...part, tail, id: part.loop + tail } : undefined;
}
