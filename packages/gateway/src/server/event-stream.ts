import type { ServerResponse } from "node:http";
import { publicError } from "../base/errors.ts";
import type { Exchange } from "./edge.ts";

/** Proxies close connections that are silent for long. */
const HEARTBEAT_MS = 15_000;
/** What may wait for one reader; a write costs memory beside its text. */
const MAX_WAITING = 1_048_576;
const WRITE_COST = 256;

/** True if the request's `Accept` names server-sent events. */
export function wantsEvents(c: Exchange): boolean {
  return c.env.incoming.headers.accept?.includes("text/event-stream") ?? false;
}

/** One server-sent event. No part may hold a line break, which JSON does not. */
export function frame(data: string, event?: string, id?: number): string {
  return `${event ? `event: ${event}\n` : ""}${id === undefined ? "" : `id: ${id}\n`}data: ${data}\n\n`;
}

/** An answer of server-sent events. It begins with the first, so what fails before that has its own status. Slow readers are cut off. */
export class EventStream {
  readonly #response: ServerResponse;
  #heartbeat: NodeJS.Timeout | undefined;
  /** While the reader is behind. */
  #backlog: { readonly gone: Promise<void>; size: number; beats: number } | undefined;

  constructor(c: Exchange) {
    this.#response = c.env.outgoing;
  }

  /** Sends the headers, unless they are sent. */
  begin(): void {
    if (!this.#response.headersSent) void this.send(":\n\n");
  }

  /** A source that can wait awaits the result. */
  send(text: string | Buffer): Promise<void> | undefined {
    const response = this.#response;
    if (response.writableEnded || response.req.socket.destroyed) return undefined;
    if (!response.headersSent) {
      response.writeHead(200, {
        "content-type": "text/event-stream",
        "cache-control": "no-store, no-transform",
        "x-accel-buffering": "no",
      });
      this.#heartbeat ??= this.#beating();
    }
    const backlog = this.#backlog;
    if (backlog && backlog.size > MAX_WAITING) return void response.req.socket.destroy();
    if (backlog) backlog.size += text.length + WRITE_COST;
    if (!response.write(text)) this.#backlog ??= { gone: this.#drained(), size: 0, beats: 0 };
    return this.#backlog?.gone;
  }

  /** Sends all frames and ends. An error before the first is thrown, a later one is the last frame. */
  async pour(
    frames: AsyncIterable<string>,
    failed = (error: unknown) => frame(JSON.stringify({ error: publicError(error) }), "error"),
  ): Promise<void> {
    this.#heartbeat ??= this.#beating();
    try {
      for await (const text of frames) await this.send(text);
    } catch (error) {
      if (!this.#response.headersSent) throw error;
      void this.send(failed(error));
    }
    this.end();
  }

  end(): void {
    this.begin();
    this.#response.end();
  }

  #beating(): NodeJS.Timeout {
    const { socket } = this.#response.req;
    const timer = setInterval(() => {
      if (socket.destroyed) clearInterval(timer);
      else if (!this.#backlog) void this.send(":\n\n");
      else if (++this.#backlog.beats > 2) socket.destroy();
    }, HEARTBEAT_MS).unref();
    this.#response.on("close", () => clearInterval(timer));
    return timer;
  }

  #drained(): Promise<void> {
    const response = this.#response;
    const { socket } = response.req;
    return new Promise((resolve) => {
      const done = (): void => {
        response.off("drain", done).off("close", done);
        socket.off("close", done);
        this.#backlog = undefined;
        resolve();
      };
      response.on("drain", done).on("close", done);
      socket.on("close", done);
    });
  }
}
