// Keeps what meshes and child processes have logged, so that `test/suite/print-log.ts` can print it
// for a failed test. Campaigns import it too, so it must not need vitest.
import { inspect } from "node:util";
import type { Logger } from "@plexus/mesh";

const MOST_LINES = 200;
const MOST_CHARACTERS = 2_000;

type Level = "debug" | "info" | "warn" | "error" | "stderr";

interface Line {
  /** Seconds of `process.uptime()`, which fake timers leave alone. */
  readonly at: number;
  readonly level: Level;
  readonly source: string;
  readonly text: string;
  readonly fields: object;
}

/** The newest lines of each level, so that a flood of debug lines pushes no warning out. */
const kept: Record<Level, Line[]> = { debug: [], info: [], warn: [], error: [], stderr: [] };

/** Keeps a line. Its fields are read only if it is printed, so a passing test pays little. */
export function keepLine(level: Level, source: string, text: string, fields: object = {}): void {
  const lines = kept[level];
  if (lines.push({ at: process.uptime(), level, source, text, fields }) > MOST_LINES) lines.shift();
}

/** A logger whose lines are kept. It is its own child, so that a spy on it sees every line. */
export function keptLogger(source: string): Logger {
  const log: Logger = {
    debug: (fields, text) => keepLine("debug", source, text, fields),
    info: (fields, text) => keepLine("info", source, text, fields),
    warn: (fields, text) => keepLine("warn", source, text, fields),
    error: (fields, text) => keepLine("error", source, text, fields),
    child: () => log,
  };
  return log;
}

/** The kept lines from an uptime on, in order. Each begins with its seconds since `zero`. */
export function linesSince(from: number, zero = from): string[] {
  return Object.values(kept)
    .flat()
    .filter(({ at }) => at >= from)
    .toSorted((a, b) => a.at - b.at)
    .map(({ at, level, source, text, fields }) => {
      const line = `${(at - zero).toFixed(3)} ${level} ${source}: ${text} ${described(fields)}`;
      return line.replaceAll(/\s+/g, " ").trim().slice(0, MOST_CHARACTERS);
    });
}

function described(fields: object): string {
  try {
    return Object.entries(fields)
      .map(
        ([name, value]) => `${name}=${value instanceof Error ? withCause(value) : inspect(value)}`,
      )
      .join(" ");
  } catch {
    return "(its fields cannot be read)";
  }
}

function withCause({ name, message, code, cause }: Error & { code?: string }): string {
  return `[${code ?? name}: ${message}${cause instanceof Error ? `; ${cause.message}` : ""}]`;
}
