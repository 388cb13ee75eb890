import type { ServerResponse } from "node:http";
import { onAbort } from "@plexus/core";
import type { Exchange } from "../server/edge.ts";
import { signalOf, writeJson } from "../server/exchange.ts";

const MAX_UNREAD_BYTES = 4 * 1024 * 1024;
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

/** Drops a client that does not read. */
export function writeBounded(response: ServerResponse, data: string | Uint8Array): void {
  if (response.writableLength > MAX_UNREAD_BYTES) response.destroy();
  else if (!response.writableEnded) response.write(data);
}

/** Writes an event, and makes the answer an event stream if it is none yet. */
export function writeEvent(response: ServerResponse, lines: string): void {
  if (!response.headersSent)
    response.writeHead(200, {
      "content-type": "text/event-stream",
      "cache-control": "no-cache, no-transform",
      "x-accel-buffering": "no",
    });
  writeBounded(response, `${lines}\n\n`);
}

export function writeMessage(response: ServerResponse, message: object): void {
  writeEvent(response, `event: message\ndata: ${JSON.stringify(message)}`);
}

/** Ends an answer with its last message: as plain JSON, if nothing came before it. */
export function finish(response: ServerResponse, message: object): void {
  if (!response.headersSent) return writeJson(response, 200, message);
  writeMessage(response, message);
  response.end();
}

/** Ends an answer without a last message, as that to a canceled request. */
export function abandon(response: ServerResponse): void {
  writeEvent(response, ": ended");
  response.end();
}

export function keepAlive(response: ServerResponse): NodeJS.Timeout {
  return setInterval(writeEvent, KEEP_ALIVE_MS, response, ": waiting");
}
