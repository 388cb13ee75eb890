import { types } from "node:util";
import { outputJson, stackOf, truncate, withoutSecrets } from "@plexus/core";
import type { Logger } from "../../base/log.ts";
import type { Batch } from "./batches.ts";

/** A stored log line of a task's handler or a graph's node. */
export interface LogLine {
  readonly level: "info" | "warn" | "error";
  /** When the line was logged, in milliseconds since the epoch by the process's clock. */
  readonly at: number;
  readonly text: string;
  /** The line's fields as JSON, truncated if they are long. */
  readonly fields?: string | undefined;
  /** The client id of the connection that logged the line. */
  readonly process: string;
  /** The attempt number of the step if there is one, else of the task. */
  readonly attempt: number;
  readonly task?: string | undefined;
  readonly graph?: string | undefined;
  readonly thread?: string | undefined;
  readonly run?: string | undefined;
  /** The `task` of a step that `readRun` lists, such as `3:0`. */
  readonly step?: string | undefined;
}

/** Selects the log lines of a task, including those of the run that it follows, or of a thread. */
export type LogSource =
  | { readonly task: string }
  | { readonly graph: string; readonly thread: string };

type LogEntry = Pick<LogLine, "level" | "text" | "fields">;

const MAX_TEXT = 1_000;
const MAX_FIELDS = 2_000;
/** Logger fields that are omitted from `fields`, because a stored line records its origin separately. */
const PLACE = new Set(["graph", "thread", "run", "node"]);

/**
 * Wraps a logger so that it also offers lines of level `info` and above to `keep`, regardless of the logger's own level.
 * @param keep receives a function that builds the line, and calls it only if the line is to be stored
 */
export function keeping(
  log: Logger,
  keep: (said: () => LogEntry) => void,
  bound: object = {},
): Logger {
  const at =
    (level: LogLine["level"]) =>
    (...args: [fields: object, message: string]): void => {
      log[level](...args);
      keep(() => entryOf(level, bound, args));
    };
  const kept: Logger = {
    debug: (...args) => log.debug(...args),
    info: at("info"),
    warn: at("warn"),
    error: at("error"),
    child: (...args) => keeping(log.child(...args), keep, { ...bound, ...args[0] }),
  };
  return Object.setPrototypeOf(kept, log) as Logger; // inherit the logger's other methods, such as pino's `fatal`
}

/** Builds a line from a logger's arguments. JavaScript programs may pass only a text or an error, as pino allows. */
function entryOf(level: LogLine["level"], bound: object, [first, second]: unknown[]): LogEntry {
  const given = types.isNativeError(first)
    ? { err: first }
    : typeof first === "object"
      ? first
      : undefined;
  const message = typeof first === "string" ? first : second;
  const text = clip(typeof message === "string" ? message : "", MAX_TEXT);
  try {
    const fields = Object.entries({ ...bound, ...given })
      .filter(([name]) => !PLACE.has(name))
      .map(([name, value]) => [
        name,
        types.isNativeError(value) ? (stackOf(value, 1_000) ?? value.message) : value,
      ]);
    if (fields.length === 0) return { level, text };
    return {
      level,
      text,
      fields: clip(JSON.stringify(outputJson(Object.fromEntries(fields))), MAX_FIELDS),
    };
  } catch {
    return { level, text, fields: "(they cannot be described)" };
  }
}

function clip(text: string, most: number): string {
  return truncate(withoutSecrets(text.slice(0, 4 * most)), most);
}

/** Returns the log lines of a task or thread, oldest first. Lines are stored in the same batches as spans, and span readers skip them. */
export function findLines(batches: readonly Batch[], source: LogSource): LogLine[] {
  const id = JSON.stringify("task" in source ? source.task : source.thread).slice(1);
  const isWanted = ({ task, graph, thread }: LogLine): boolean =>
    "task" in source
      ? task === source.task || thread === `task@${source.task}`
      : graph === source.graph && thread === source.thread;
  return batches
    .filter(({ bytes }) => bytes.includes(id))
    .flatMap(({ bytes }) => bytes.toString().split("\n"))
    .flatMap((line) => (line.startsWith('{"level"') && line.includes(id) && read(line)) || [])
    .filter(isWanted)
    .toSorted((a, b) => a.at - b.at);
}

function read(text: string): LogLine | undefined {
  try {
    const line = JSON.parse(text) as LogLine;
    const { level, text: said, fields = "", at, attempt } = line;
    const isText = [level, said, fields].every((one) => typeof one === "string");
    return isText && Number.isFinite(attempt) && Math.abs(at) < 1e15 ? line : undefined;
  } catch {
    return undefined;
  }
}
