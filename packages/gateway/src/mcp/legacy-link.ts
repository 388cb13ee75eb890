import { randomUUID } from "node:crypto";
import type {
  JSONRPCMessage,
  JSONRPCRequest,
  JSONRPCResponse,
  RequestId,
  Transport,
} from "@modelcontextprotocol/server";
import type { Json } from "./schemas.ts";
import type { Session } from "./session-store.ts";

/** Connects a server of the SDK to a session for one request. */
export class LegacyLink implements Transport {
  onmessage?: Transport["onmessage"];
  onclose?: Transport["onclose"];
  readonly #toClient: (message: JSONRPCMessage) => void;
  /** Makes this server's request ids unique. Each server counts from 0, and a session has many servers. */
  readonly #prefix = `${randomUUID()}:`;
  #settle: ((response?: JSONRPCResponse) => void) | undefined;
  #closed = false;

  /** @param toClient receives the server's notifications and requests */
  constructor(toClient: (message: JSONRPCMessage) => void) {
    this.#toClient = toClient;
  }

  async start(): Promise<void> {}

  /** Resends the session's `initialize` and log level, which the client sent to earlier servers. */
  async restore({ opening, level }: Session): Promise<void> {
    const resend = (method: string, params: Json) =>
      this.ask({ jsonrpc: "2.0", id: this.#prefix + method, method, params });
    await resend("initialize", JSON.parse(opening) as Json);
    if (level !== undefined) await resend("logging/setLevel", { level });
  }

  /** Passes a request to the server, one at a time. Resolves with undefined if the link closes first. */
  ask(request: JSONRPCRequest): Promise<JSONRPCResponse | undefined> {
    return new Promise((resolve) => {
      this.#settle = resolve;
      if (this.#closed) resolve(undefined);
      else this.onmessage?.(request);
    });
  }

  /** Passes on the client's response, if it answers a request from this server. */
  answered(id: RequestId | undefined, answer: string): void {
    if (typeof id === "string" && id.startsWith(this.#prefix))
      this.onmessage?.({
        ...(JSON.parse(answer) as JSONRPCResponse),
        id: Number(id.slice(this.#prefix.length)),
      });
  }

  cancel(requestId: RequestId): void {
    this.onmessage?.({ jsonrpc: "2.0", method: "notifications/cancelled", params: { requestId } });
    setImmediate(() => void this.close()); // close only after the handler has seen the cancellation
  }

  async send(message: JSONRPCMessage): Promise<void> {
    if (!("method" in message)) this.#settle?.(message);
    else if ("id" in message) this.#toClient({ ...message, id: this.#prefix + message.id });
    else if (message.method === "notifications/cancelled")
      this.#toClient({
        ...message,
        params: { requestId: this.#prefix + String(message.params?.["requestId"]) },
      });
    else this.#toClient(message);
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#settle?.();
    this.onclose?.();
  }
}
