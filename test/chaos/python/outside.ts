import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { PRICE } from "./contracts.ts";

export interface Ticket {
  readonly customer: string;
  readonly number: number;
}

/** The shop, and a meter in front of the provider. It sees everything that costs money. */
export class Outside implements Disposable {
  isDown = false;
  refused = 0;
  /** Each answer of the provider, with the life of the host that has asked for it. */
  readonly bills: { number: number; call: string; usd: number; hostLife: number }[] = [];
  /** One entry for each idempotency key, in the order of their first requests. */
  readonly refunds = new Map<string, Ticket>();
  /** The steps that were done again after Python had got their recorded result. */
  readonly repeated: string[] = [];
  /** The id of each ticket's task. */
  readonly tasks = new Map<number, string>();
  readonly #received = new Set<string>();
  readonly #provider: string;
  readonly #server = createServer((request, response) => {
    this.#serve(request, response).catch(() => response.destroy());
  });

  constructor(provider: string) {
    this.#provider = provider;
  }

  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const hostLife = Number(request.headers.authorization?.split(" ")[1]); // the host's key
    const body = await text(request);
    if (request.url === "/received") {
      const { call, task } = JSON.parse(body) as { call: string; task: string };
      this.#received.add(call);
      this.tasks.set(Number.parseInt(call), task);
    } else if (request.url === "/refund") {
      const { key, ...ticket } = JSON.parse(body) as Ticket & { key: string };
      this.#begins(`${ticket.number} refund`);
      this.refunds.set(key, ticket);
    } else if (this.isDown) {
      this.refused++;
      response.writeHead(503);
    } else return this.#complete(body, response, hostLife);
    response.end();
  }

  async #complete(body: string, response: ServerResponse, hostLife: number): Promise<void> {
    const number = Number(/ticket-(\d+)/.exec(body)?.[1] ?? -1); // a breaker's probe has none
    const call = `${number} ${body.includes('"tool_call_id"') ? "second" : "first"}`;
    this.#begins(call);
    const answer = await fetch(`${this.#provider}/chat/completions`, { method: "POST", body });
    const said = await answer.text();
    const tokens = (kind: string) => Number(new RegExp(`"${kind}_tokens":(\\d+)`).exec(said)?.[1]);
    const usd = (tokens("prompt") * PRICE.input + tokens("completion") * PRICE.output) / 1e6;
    this.bills.push({ number, call, usd, hostLife });
    response.writeHead(answer.status, { "content-type": answer.headers.get("content-type")! });
    response.end(said);
  }

  #begins(step: string): void {
    if (this.#received.has(step)) this.repeated.push(step);
  }
}
