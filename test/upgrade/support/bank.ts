import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import type { Request } from "../programs/collecting.ts";

/** The callee of the effects in `programs/collecting.ts`. It keeps every request that it gets. */
export class Bank implements Disposable {
  readonly requests: Request[] = [];
  /** For each job, the step whose first request gets no answer, so that its host can die in it. */
  readonly stops = new Map<string, string>();
  /** The steps that fail. */
  readonly refuses = new Set(["refused"]);
  readonly #server = createServer((message, response) => {
    void json(message).then((request) => this.#answer(request as Request, response));
  });

  static async start(earlier: readonly Request[] = []): Promise<Bank> {
    const bank = new Bank();
    bank.requests.push(...earlier);
    await once(bank.#server.listen(0, "127.0.0.1"), "listening");
    return bank;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The jobs that have not come to their stop yet. */
  get unstopped(): string[] {
    return [...this.stops].filter(([job, step]) => !this.of(job, step)[0]).map(([job]) => job);
  }

  of(job: string, step: string): Request[] {
    return this.requests.filter((one) => one.job === job && one.step === step);
  }

  #answer(request: Request, response: ServerResponse): void {
    const { job, step } = request;
    this.requests.push(request);
    if (this.stops.get(job) === step && this.of(job, step).length === 1) return;
    response.writeHead(this.refuses.has(step) ? 402 : 200).end(`${step} of ${job}`);
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
  }
}
