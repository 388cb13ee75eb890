import type { ServerResponse } from "node:http";
import { publicError } from "../base/errors.ts";
import type { Exchange } from "./edge.ts";

/** Interval in ms between heartbeats on an event stream. Proxies close connections that are silent for long. */
const HEARTBEAT_MS = 15_000;
/** Maximum unsent bytes for one client: more than a spike of events adds before the socket drains. A topic's clients share buffers. */
const MAX_WAITING = 4 * 1_048_576;
const FRAME_COST = 32;
const PIECE = 65_536;

/** The frames that a slow reader has not received yet. */
interface Backlog extends PromiseWithResolvers<void> {
  readonly frames: Buffer[];
  size: number;
  /** Heartbeat intervals since the reader last made progress. */
  beats: number;
}

/** True if the request's `Accept` names server-sent events. */
export function wantsEvents(c: Exchange): boolean {
  return c.env.incoming.headers.accept?.includes("text/event-stream") ?? false;
}

/** The id of the event that reports the end of a task. */
export const LAST_EVENT = "end";

/** Answers 204 to a client that has already seen {@link LAST_EVENT}. `EventSource` reconnects after every stream until it gets 204. */
export function stopsReader(c: Exchange): boolean {
  const { incoming, outgoing } = c.env;
  if (incoming.method !== "GET" || incoming.headers["last-event-id"] !== LAST_EVENT) return false;
  outgoing.writeHead(204, { "cache-control": "no-store" }).end();
  return true;
}

/** Formats one server-sent event. No argument may contain a line break, which serialized JSON never does. */
export function frame(data: string, event?: string, id?: number | string): string {
  return `${event ? `event: ${event}\n` : ""}${id === undefined ? "" : `id: ${id}\n`}data: ${data}\n\n`;
}

/** Formats the event that ends a failed stream. */
export function errorFrame(error: unknown): string {
  return frame(JSON.stringify({ error: publicError(error) }), "error");
}

/**
 * A response of server-sent events. Headers go out with the first event, so an earlier error keeps its status. Slow readers are dropped.
 */
export class EventStream {
  readonly #response: ServerResponse;
  #timer: NodeJS.Timeout | undefined;
  #waiting: (() => string | undefined) | undefined;
  #ended = false;
  #backlog: Backlog | undefined;

  constructor(c: { readonly env: { readonly outgoing: ServerResponse } }) {
    this.#response = c.env.outgoing;
  }

  /** Sends the response headers, unless they have been sent already. */
  begin(): void {
    if (!this.#response.headersSent) void this.send(":\n\n");
  }

  /** Sends text. Returns a promise while the reader is behind, which a source can await for backpressure. */
  send(text: string | Buffer): Promise<void> | undefined {
    const response = this.#response;
    if (this.#ended || response.writableEnded || response.req.socket.destroyed) return undefined;
    if (!response.headersSent) {
      response.writeHead(200, {
        "content-type": "text/event-stream",
        "cache-control": "no-store, no-transform",
        "x-accel-buffering": "no",
      });
      this.#beat();
    }
    const backlog = this.#backlog;
    if (backlog === undefined) return response.write(text) ? undefined : this.#fallBehind();
    if (backlog.size > MAX_WAITING) return void response.req.socket.destroy();
    const bytes = typeof text === "string" ? Buffer.from(text) : text;
    backlog.frames.push(bytes);
    backlog.size += bytes.length + FRAME_COST;
    return backlog.promise;
  }

  /**
   * Sends all frames and ends the stream. An error before the first frame is thrown, and a later error becomes the last frame.
   * @param waiting builds the heartbeat that is sent during silence, in place of an SSE comment
   */
  async pour(
    frames: AsyncIterable<string>,
    failed = errorFrame,
    waiting?: () => string | undefined,
  ): Promise<void> {
    this.#waiting = waiting;
    this.#beat();
    try {
      for await (const text of frames) {
        if (text !== "") this.#timer?.refresh();
        await this.send(text);
      }
    } catch (error) {
      if (!this.#response.headersSent) throw error;
      void this.send(failed(error));
    }
    this.end();
  }

  end(): void {
    this.begin();
    this.#ended = true;
    if (!this.#backlog) this.#response.end();
  }

  #beat(): void {
    if (this.#timer) return;
    const { socket } = this.#response.req;
    const timer = setInterval(() => {
      if (socket.destroyed) clearInterval(timer);
      else if (!this.#backlog) void this.send(this.#waiting?.() || ":\n\n");
      else if (++this.#backlog.beats > 2) socket.destroy();
    }, HEARTBEAT_MS).unref();
    this.#timer = timer;
    this.#response.on("close", () => clearInterval(timer));
  }

  /** Resolves when the reader has caught up, or is gone. */
  #fallBehind(): Promise<void> {
    const response = this.#response;
    const { socket } = response.req;
    const backlog: Backlog = { ...Promise.withResolvers<void>(), frames: [], size: 0, beats: 0 };
    const done = (): void => {
      response.off("drain", goOn);
      socket.off("close", done);
      this.#backlog = undefined;
      if (this.#ended) response.end();
      backlog.resolve();
    };
    const goOn = (): void => {
      backlog.beats = 0;
      while (backlog.frames.length > 0) if (!response.write(nextPiece(backlog))) return;
      done();
    };
    response.on("drain", goOn);
    socket.on("close", done);
    return (this.#backlog = backlog).promise;
  }
}

/** Takes the next write from the backlog. Small frames are merged, and a large frame is not copied. */
function nextPiece(backlog: Backlog): Buffer {
  let size = 0;
  const beyond = backlog.frames.findIndex(({ length }) => (size += length) > PIECE);
  const taken = backlog.frames.splice(0, beyond < 0 ? Infinity : Math.max(1, beyond));
  const piece = taken.length === 1 ? taken[0]! : Buffer.concat(taken);
  backlog.size -= piece.length + taken.length * FRAME_COST;
  return piece;
}
