import { tryParseJson } from "@plexus/core";
import { createParser, type EventSourceMessage } from "eventsource-parser";
import { holdsError } from "../../base/error-body.ts";
import { Failure } from "../../base/failure.ts";

/** The largest event, in characters: half of V8's longest string. The last event of the Responses API repeats all generated images. */
const MAX_EVENT = 256 * 1024 * 1024;
const MAX_BARE = 64 * 1024;

/**
 * Parses a provider's server-sent events. An error that appears between them as bare JSON, on one or more lines, becomes an event too.
 * Google sends such errors when a quota runs out mid-answer, and the providers' libraries skip them.
 */
export class EventParser {
  readonly #decoder = new TextDecoder();
  readonly #events: EventSourceMessage[] = [];
  /** The lines of bare JSON since the last event or comment. */
  #bare = "";
  /** The line that has not ended yet. The library would drop it, unless it begins as a field does. */
  #unended = "";
  #hasEnded = false;
  readonly #parser = createParser({
    maxBufferSize: MAX_EVENT,
    onEvent: (event) => {
      this.#bare = "";
      if (!this.#hasEnded || isEndMarker(event)) this.#events.push(event);
    },
    onComment: () => (this.#bare = ""),
    onError: (error) => {
      if (error.type === "max-buffer-size-exceeded") throw tooLarge();
      if (error.type === "unknown-field") this.#addBare(error.line!);
    },
  });

  /** Returns the events that these bytes complete. Throws a `Failure` if a line or an event grows too long. */
  read(bytes: Uint8Array): EventSourceMessage[] {
    const text = this.#decoder.decode(bytes, { stream: true });
    const end = text.endsWith("\n") ? text.length : lastLineStart(text);
    if (end > 0) {
      this.#parser.feed(this.#unended + text.slice(0, end));
      this.#unended = "";
    }
    this.#unended += text.slice(end);
    if (this.#unended.length > MAX_EVENT) throw tooLarge();
    return this.#events.splice(0);
  }

  /** Ends the stream. A last event without its blank line may be cut off, so it is dropped. `[DONE]` and a bare error still count. */
  end(): EventSourceMessage[] {
    this.#hasEnded = true;
    this.#parser.feed(`${this.#unended}${this.#decoder.decode()}\n\n`);
    return this.#events;
  }

  #addBare(line: string): void {
    const isBare = this.#bare === "" ? /^\s*[[{]/.test(line) : this.#bare.length < MAX_BARE;
    this.#bare = isBare ? `${this.#bare}${line}\n` : "";
    const body = isBare && /[\]}]$/.test(line.trimEnd()) ? tryParseJson(this.#bare) : undefined;
    if (body === undefined) return;
    this.#bare = "";
    const error: unknown = [body].flat().find(holdsError);
    if (error !== undefined) this.#events.push({ data: JSON.stringify(error) });
  }
}

function tooLarge(): Failure {
  return new Failure("stream", `an event of the answer is larger than ${MAX_EVENT / 2 ** 20} MiB.`);
}

function lastLineStart(text: string): number {
  if (!text.includes("\n") && !text.includes("\r")) return 0; // V8 searches forward much faster
  return Math.max(text.lastIndexOf("\n"), text.lastIndexOf("\r")) + 1;
}

export function isEndMarker({ data }: EventSourceMessage): boolean {
  return data.startsWith("[DONE]");
}

/** Serializes an event for a provider's library. */
export function eventText({ event, data }: EventSourceMessage): string {
  return `${event ? `event: ${event}\n` : ""}data: ${data.replaceAll("\n", "\ndata: ")}\n\n`;
}
