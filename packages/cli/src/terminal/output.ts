import { once } from "node:events";
import { inspect } from "node:util";
import { isConversation, toJson, withoutControls } from "@plexus/core";
import { escapeControls, ownStyle, paint, visible, write } from "./terminal.ts";
import { conversationLines } from "./conversation.ts";

export { escapeControls, paint, write };

/** One line on stdout. */
export function print(line: string): void {
  write(process.stdout, `${line}\n`);
}

/** One value as one line of JSON on stdout. */
export function printJson(value: unknown): void {
  print(jsonOf(value));
}

/** Serializes to JSON, and also escapes the characters that a terminal would obey or that some readers treat as line breaks. */
export function jsonOf(value: unknown): string {
  return withoutControls(JSON.stringify(toJson(value)) ?? "null");
}

/** Values as one JSON array on stdout, each as it comes. */
export async function printJsonArray(values: AsyncIterable<unknown>): Promise<void> {
  let before = "[";
  for await (const value of values) {
    const isFull = !write(process.stdout, before + jsonOf(value));
    if (isFull) await once(process.stdout, "drain");
    before = ",";
  }
  print(before === "[" ? "[]" : "]");
}

/** One line about progress, on stderr. */
export function note(line: string): void {
  write(process.stderr, `${line}\n`);
}

/** Puts untrusted text on one line, and escapes its terminal control characters. */
export function oneLine(text: string): string {
  return escapeControls(text)
    .replaceAll("\r", String.raw`\x0d`)
    .replaceAll("\n", String.raw`\n`)
    .replaceAll("\t", String.raw`\x09`);
}

/** Formats a decoded payload for people: text as it is, a conversation turn by turn, and dates, bytes and bigints in their input form. */
export function toText(value: unknown): string {
  if (typeof value === "string") return value;
  if (isConversation(value)) return conversationLines(value, toLine).join("\n");
  const { conversations, rest } = splitConversations(value);
  if (conversations.length > 0 && rest === undefined) return conversations.join("\n");
  return [...conversations, show(rest, { compact: 3, breakLength: 100 })].join("\n");
}

/** Splits an object into its conversation fields, formatted as lines below their names, and its remaining fields, if any. */
export function splitConversations<T>(value: T): {
  conversations: string[];
  rest: Partial<T> | undefined;
} {
  const isPlain =
    typeof value === "object" &&
    value !== null &&
    Object.getPrototypeOf(value) === Object.prototype;
  const fields: [string, unknown][] = isPlain ? Object.entries(value) : [];
  const conversations = fields.flatMap(([name, field]) =>
    isConversation(field)
      ? [
          paint("dim", `${oneLine(name)}:`),
          ...conversationLines(field, toLine).map((line) => `  ${line}`),
        ]
      : [],
  );
  if (conversations.length === 0) return { conversations, rest: value };
  const others = fields.filter(([, field]) => !isConversation(field));
  return {
    conversations,
    rest: others.length === 0 ? undefined : (Object.fromEntries(others) as Partial<T>),
  };
}

/** A decoded payload on one line. */
export function toLine(value: unknown): string {
  return value === undefined ? "" : show(value, { compact: true, breakLength: Infinity });
}

/** Truncates a text to `length` visible characters, by default one line of a terminal. */
export function shorten(text: string, length = 100): string {
  const seen = visible(text);
  return seen.length > length ? `${seen.slice(0, length - 1)}…` : text;
}

function show(value: unknown, layout: { compact: boolean | number; breakLength: number }): string {
  const colors = paint("green", "x") !== "x";
  // inspect() quotes strings and escapes their control characters, so the remaining escape sequences are its own colors.
  return ownStyle(
    inspect(toJson(value), { ...layout, colors, depth: 20, maxStringLength: 10_000 }),
  );
}

/** `93784` (seconds) to `1d 2h`: the two largest units. */
export function uptime(seconds: number): string {
  const units = [
    ["d", 86_400],
    ["h", 3_600],
    ["m", 60],
    ["s", 1],
  ] as const;
  const whole = Math.max(0, Math.floor(seconds));
  const first = units.findIndex(([, size]) => whole >= size);
  if (first < 0) return "0s";
  let left = whole;
  const parts: string[] = [];
  for (const [unit, size] of units.slice(first, first + 2)) {
    const amount = Math.floor(left / size);
    left -= amount * size;
    if (amount > 0) parts.push(`${amount}${unit}`);
  }
  return parts.join(" ");
}

/** The time that has passed since a moment. */
export function elapsed(sinceMs: number): string {
  return uptime((Date.now() - sinceMs) / 1_000);
}

/** How long ago a moment was. */
export function ago(atMs: number | undefined): string {
  return atMs === undefined ? "-" : `${elapsed(atMs)} ago`;
}

/** A count with its noun: `1 key`, `2 keys`. */
export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** The first five names, and the number of the others. */
export function some(names: readonly string[]): string {
  return `${names.slice(0, 5).join(", ")}${names.length > 5 ? ` and ${names.length - 5} more` : ""}`;
}

/** Quotes a word for a shell, if needed. */
export function shellWord(word: string): string {
  const plain = oneLine(word);
  return /^(?!#)[\w.,:@%+=/#-]+$/.test(plain) ? plain : `'${plain.replaceAll("'", `'\\''`)}'`;
}
