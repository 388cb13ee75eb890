import type { ServerResponse } from "node:http";
import { onAbort } from "@plexus/core";
import type { Exchange } from "../server/edge.ts";
import { EventStream, frame } from "../server/event-stream.ts";
import { signalOf, writeJson } from "../server/exchange.ts";

/** Load balancers cut what is silent for a minute. */
export const KEEP_ALIVE_MS = 15_000;

/** Runs once, when the answer is complete or the client has gone. */
export function whenOver(c: Exchange, act: () => void): void {
  const { outgoing } = c.env;
  const gone = signalOf(c);
  if (gone.aborted || outgoing.writableEnded) return act();
  let ran = false;
  const over = (): void => {
    ignore();
    if (!ran) act();
    ran = true;
  };
  const ignore = onAbort(gone, over);
  outgoing.once("close", over);
}

/** The answer to a request: plain JSON, unless something is sent before its last message. */
export class Reply extends EventStream {
  readonly #response: ServerResponse;
  /** Resolves when the client has read what was sent. */
  drained: Promise<void> | undefined;

  constructor(c: Exchange) {
    super(c);
    this.#response = c.env.outgoing;
  }

  write(text: string | Buffer): void {
    this.drained = this.send(text);
  }

  tell(message: object): void {
    this.write(frame(JSON.stringify(message), "message"));
  }

  finish(message: object): void {
    if (!this.#response.headersSent) return writeJson(this.#response, 200, message);
    this.tell(message);
    this.end();
  }

  /** Makes a slow answer an event stream, which has a heartbeat. */
  keepAlive(): NodeJS.Timeout {
    return setTimeout(() => this.begin(), KEEP_ALIVE_MS);
  }
}
