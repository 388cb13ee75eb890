import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "@plexus/testing";
import { drawAnswer, refuse } from "./strays.ts";

/** A stand-in for a shop's API. Like a payment service, it pays once for each idempotency key. */
export class Shop implements AsyncDisposable {
  /** The idempotency key of each accepted request for a refund, by order. */
  readonly refunds = new Map<string, unknown[]>();
  readonly refused = { 429: 0, 503: 0 };
  /** Decides for each request whether it gets a 429. */
  isLimited = (): boolean => false;
  readonly #random = seededRandom(1);
  #isDown = false;
  #port = 0;
  #beforeAnswer: (() => Promise<void>) | undefined;
  readonly #server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    void this.#answer(request, response);
  });

  /** Returns the shop's address, which stays the same after an outage. */
  async listen(): Promise<string> {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
    this.#port = (this.#server.address() as AddressInfo).port;
    return `http://127.0.0.1:${this.#port}`;
  }

  /** Answers 503, with stray errors, for half of the time, and refuses connections for the other half. */
  async outage(ms: number): Promise<void> {
    this.#isDown = true;
    await sleep(ms / 2);
    this.#server.close();
    await sleep(ms / 2);
    this.#isDown = false;
    await this.listen();
  }

  /** Runs `fault` when the next refund has been paid, and delays the answer until it has ended. */
  duringRefund(fault: () => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#beforeAnswer = () => {
        this.#beforeAnswer = undefined;
        return fault().then(resolve, reject);
      };
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    if (this.#server.listening) await this.#server[Symbol.asyncDispose]();
  }

  async #answer({ url, headers }: IncomingMessage, response: ServerResponse): Promise<unknown> {
    if (this.#isDown) {
      const answer = drawAnswer(this.#random);
      if (answer === 503) this.refused[503]++;
      return refuse(response, answer);
    }
    if (this.isLimited()) {
      this.refused[429]++;
      return response.writeHead(429, { "retry-after": "1" }).end();
    }
    const [, kind, order = ""] = url!.split("/");
    if (kind === "orders") return response.end("found");
    const key = headers["idempotency-key"] ?? Symbol("no key");
    this.refunds.set(order, [...(this.refunds.get(order) ?? []), key]);
    await this.#beforeAnswer?.();
    return response.end("refunded");
  }
}
