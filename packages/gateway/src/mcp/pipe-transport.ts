import { PassThrough, finished, type Readable, type Writable } from "node:stream";
import type { JSONRPCMessage } from "@modelcontextprotocol/server";
import { StdioServerTransport } from "@modelcontextprotocol/server/stdio";

const LOOK_MS = 20;

/** The SDK's transport closes with its input. This one answers first, so that `echo … | plexus mcp` works. */
export class PipeTransport extends StdioServerTransport {
  readonly #unanswered = new Set<unknown>();
  readonly #release: () => void;

  constructor(input: Readable, output: Writable, drainMs: number) {
    const held = new PassThrough();
    super(held, output);
    input.pipe(held, { end: false });
    let timer: NodeJS.Timeout | undefined;
    const ignore = finished(input, { writable: false }, () => {
      const until = Date.now() + drainMs;
      timer = setInterval(() => {
        if (this.#unanswered.size === 0 || Date.now() > until) void this.close();
      }, LOOK_MS);
    });
    this.#release = () => {
      ignore();
      clearInterval(timer);
      input.unpipe(held);
    };
  }

  received(message: JSONRPCMessage): void {
    if (!("method" in message) || message.method === "subscriptions/listen") return;
    if ("id" in message) this.#unanswered.add(message.id);
    else if (message.method === "notifications/cancelled")
      this.#unanswered.delete(message.params?.["requestId"]);
  }

  override async send(message: JSONRPCMessage): Promise<void> {
    await super.send(message);
    if (!("method" in message)) this.#unanswered.delete(message.id);
  }

  override close(): Promise<void> {
    this.#release();
    return super.close();
  }
}
