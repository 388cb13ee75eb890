import { isObject, tryParseJson } from "@plexus/core";
import type { EventSourceMessage } from "eventsource-parser";
import type { Fields } from "../../base/fields.ts";

/** An event that only adds a piece to a model's text or thought. */
interface Delta {
  readonly event: string | undefined;
  readonly body: Fields;
  /** The object within `body` whose `field` holds the piece of text. */
  readonly holder: Fields;
  readonly field: string;
  /** The rest of the event, serialized for comparison, without the fields that change with every event. */
  readonly rest: string;
  /** The event's JSON before and after the piece, if the piece's position in it is certain. */
  readonly around: readonly [before: string, after: string] | undefined;
  piece: string;
}

/** A sequence of events after adjacent deltas have been merged. */
interface Joined {
  readonly events: EventSourceMessage[];
  /** True if the last event is a delta. More deltas are then likely to follow. */
  readonly endsWithDelta: boolean;
}

const CHAT_FIELDS = new Set(["content", "reasoning_content", "reasoning"]);
const ANTHROPIC_FIELDS = new Map<unknown, string>([
  ["text_delta", "text"],
  ["thinking_delta", "thinking"],
]);
const RESPONSES_TYPES = new Set<unknown>([
  "response.output_text.delta",
  "response.reasoning_summary_text.delta",
]);

/**
 * Merges each run of server-sent events that differ only in the text that they add. Supports the deltas of OpenAI's two formats and of
 * Anthropic's. All other events pass unchanged.
 */
export function joinDeltas(events: readonly EventSourceMessage[]): Joined {
  const joined: EventSourceMessage[] = [];
  let run: Delta | undefined;
  for (const event of events) {
    const piece = run && pieceIn(event, run);
    if (run && piece) {
      run.piece += piece;
      continue;
    }
    const delta = deltaOf(event);
    if (delta && delta.rest === run?.rest) run.piece += delta.piece;
    else {
      if (run) joined.push(eventOf(run));
      if (!delta) joined.push(event);
      run = delta;
    }
  }
  if (run) joined.push(eventOf(run));
  return { events: joined, endsWithDelta: run !== undefined };
}

function eventOf({ event, body, holder, field, piece }: Delta): EventSourceMessage {
  holder[field] = piece;
  return { event, data: JSON.stringify(body) };
}

function deltaOf({ event, data }: EventSourceMessage): Delta | undefined {
  const body = tryParseJson(data);
  if (!isObject(body)) return undefined;
  const [holder, field] = placeOf(body) ?? [{}, ""];
  const piece = holder[field];
  if (typeof piece !== "string" || piece === "") return undefined;
  holder[field] = "";
  const passing = { created: undefined, obfuscation: undefined, sequence_number: undefined };
  const rest = `${event} ${field} ${JSON.stringify({ ...body, ...passing })}`;
  return { event, body, holder, field, rest, around: aroundPiece(data, field, piece), piece };
}

function aroundPiece(data: string, field: string, piece: string): Delta["around"] {
  const [key, text] = [`"${field}":`, JSON.stringify(piece)];
  const at = data.indexOf(key) + key.length;
  if (at < key.length || !data.startsWith(text, at) || data.includes(key, at)) return undefined;
  return [data.slice(0, at), data.slice(at + text.length)];
}

/** Reads the piece of an event whose JSON otherwise equals that of `run`, which spares parsing the whole event. */
function pieceIn({ event, data }: EventSourceMessage, run: Delta): string | undefined {
  if (run.around === undefined || event !== run.event) return undefined;
  const [before, after] = run.around;
  if (!data.endsWith(after) || !data.startsWith(before)) return undefined;
  const piece = tryParseJson(data.slice(before.length, -after.length));
  return typeof piece === "string" ? piece : undefined;
}

function placeOf(body: Fields): readonly [holder: Fields, field: string] | undefined {
  const { type, choices, delta } = body;
  if (RESPONSES_TYPES.has(type)) return isEmpty(body["logprobs"]) ? [body, "delta"] : undefined;
  if (type === "content_block_delta" && isObject(delta)) {
    const field = ANTHROPIC_FIELDS.get(delta["type"]);
    return field === undefined ? undefined : [delta, field];
  }
  const choice: unknown = Array.isArray(choices) && choices.length === 1 ? choices[0] : undefined;
  if (!isObject(choice) || !isObject(choice["delta"])) return undefined;
  if (!isEmpty(choice["finish_reason"]) || !isEmpty(choice["logprobs"])) return undefined;
  const said = choice["delta"];
  const [field = "", other] = Object.keys(said).filter(
    (name) => name !== "role" && !isEmpty(said[name]),
  );
  return CHAT_FIELDS.has(field) && other === undefined ? [said, field] : undefined;
}

function isEmpty(value: unknown): boolean {
  return (value ?? "") === "" || (Array.isArray(value) && value.length === 0);
}
