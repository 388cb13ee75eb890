import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";

/** An accepted request. The bank pays once for each idempotency key. */
export interface Transfer {
  readonly claim: string;
  readonly cents: number;
  readonly key: unknown;
}

/** A stand-in for a bank's API. */
export class Bank implements AsyncDisposable {
  readonly transfers: Transfer[] = [];
  /** The claims whose transfers get a 422. */
  readonly closedAccounts = new Set<string>();
  /** The next transfer is paid, and its answer then waits for this function. */
  beforeAnswer: (() => Promise<unknown>) | undefined;
  readonly #server = createServer((request, response) => {
    this.#answer(request, response).catch(() => response.destroy()); // the caller was killed
  });

  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    await this.#server[Symbol.asyncDispose]();
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { claim, cents } = (await json(request)) as Transfer;
    if (this.closedAccounts.has(claim)) return response.writeHead(422).end("account closed");
    this.transfers.push({ claim, cents, key: request.headers["idempotency-key"] ?? Symbol() });
    const fault = this.beforeAnswer;
    this.beforeAnswer = undefined;
    await fault?.();
    return response.end("paid");
  }
}
