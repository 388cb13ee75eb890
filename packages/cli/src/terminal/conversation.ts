import { harmless, paint } from "./terminal.ts";

/** A message as graphs and models have it; LangGraph and OpenAI call the text `content`. */
interface Message {
  readonly role: keyof typeof COLORS;
  readonly name?: string;
  readonly text?: string;
  readonly content?: string;
  readonly toolCalls?: readonly { readonly name: string; readonly input?: unknown }[];
  readonly results?: readonly {
    readonly name: string;
    readonly output?: unknown;
    readonly failed?: unknown;
  }[];
}

const COLORS = { system: "dim", user: "cyan", assistant: "green", tool: "yellow" } as const;

const isText = (value: unknown): boolean => typeof value === "string";
const areNamed = (value: unknown): boolean =>
  Array.isArray(value) && value.every((one: { name?: unknown } | null) => isText(one?.name));
const FIELDS = new Map<string, (value: unknown) => boolean>([
  ["role", (role) => typeof role === "string" && Object.hasOwn(COLORS, role)],
  ...["id", "name", "scratch", "text", "content"].map((name) => [name, isText] as const),
  ["toolCalls", areNamed],
  ["results", areNamed],
]);

/** Whether a value is a list of messages. Not if they have other fields: those would not be shown. */
export function isConversation(value: unknown): value is readonly Message[] {
  return Array.isArray(value) && value.length > 0 && value.every(isMessage);
}

function isMessage(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return false;
  const { role, text, content, results } = value as Partial<Message>;
  if (role === undefined || (text ?? content ?? results) === undefined) return false;
  return Object.entries(value).every(
    ([name, field]) => field === undefined || FIELDS.get(name)?.(field),
  );
}

/**
 * Who says what. Further lines of a message are indented, so that none can pass for another speaker's.
 * @param toLine writes what tools take and give
 */
export function conversationLines(
  messages: readonly Message[],
  toLine: (value: unknown) => string,
): string[] {
  return messages.flatMap(
    ({ role, name, content = "", text = content, toolCalls = [], results = [] }) => {
      const said = [
        ...(text === "" ? [] : [text]),
        ...toolCalls.map((call) => `→ ${call.name}(${toLine(call.input)})`),
        ...results.map(
          (one) => `← ${one.name}${one.failed ? " failed:" : ""} ${toLine(one.output)}`,
        ),
      ];
      const speaker = paint(COLORS[role], name === undefined ? role : `${role} (${name})`);
      return harmless(`${speaker}: ${said.join("\n")}`)
        .split(/\r?\n/)
        .map((line, n) => (n === 0 ? line : `  ${line}`).trimEnd());
    },
  );
}
