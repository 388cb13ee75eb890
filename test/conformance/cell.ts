import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { isMeshError } from "@plexus/core";
import type { DeadLetter } from "@plexus/mesh";
import { Host, type HostOptions } from "./host.ts";
import type { Input, IsDone, Kind } from "./kind.ts";
import { KINDS } from "./kinds.ts";
import type { Provider, Received, Step } from "./provider.ts";
import type { Row } from "./row.ts";

/** One kind of work under one rule. It has its own provider and hosts, and shares the brokers with the rest of its row. */
export class Cell implements AsyncDisposable {
  readonly key: string;
  readonly kind: Kind;
  readonly row: Row;
  readonly provider: Provider;
  /** What its hosts have logged. */
  readonly lines: string[] = [];
  readonly #pieces = new Map<string, IsDone>();
  readonly #opened = new AsyncDisposableStack();

  constructor(key: string, row: Row, provider: Provider) {
    this.key = key;
    this.kind = KINDS[key]!;
    this.row = row;
    this.provider = this.#opened.use(provider);
  }

  /** Starts a host in this process. */
  async host(name: string, options: HostOptions = {}) {
    const mesh = await this.row.site.join(`${this.key}-${name}`, this.key, this.lines);
    this.#opened.use(mesh);
    const host = await Host.open(name, mesh, this.provider.url, options);
    this.#opened.use(host.llm);
    const handles = await this.kind.host(host);
    const drain = async (): Promise<void> => {
      await Promise.all(handles.splice(0).map(async (one) => one[Symbol.asyncDispose]()));
    };
    this.#opened.defer(drain);
    return Object.assign(host, { drain });
  }

  piece(label: string): string {
    return `piece-${this.kind.name}-${label}`;
  }

  async start(label: string, form: Input["form"] = "plain"): Promise<string> {
    const piece = this.piece(label);
    this.#pieces.set(piece, await this.kind.start(this.row.site.mesh, { piece, form }));
    return piece;
  }

  /** Starts a piece, and resolves with its request for that step. The provider holds all such requests until `release`. */
  async startHeld(label: string, step: Step): Promise<Received> {
    this.provider.treat = (request) => (request.step === step ? "hold" : undefined);
    const piece = await this.start(label);
    return this.until(`reach the step ${step}`, () => this.provider.of(piece, step)[0]);
  }

  /** Ends the provider's faults. */
  release(): void {
    this.provider.treat = () => undefined;
  }

  /** Polls until `read` returns something truthy. A read that fails, as in an election, is repeated. */
  async until<T>(what: string, read: () => T | Promise<T>): Promise<NonNullable<T>> {
    const deadline = Date.now() + this.row.patienceMs;
    for (let pauseMs = 50; ; pauseMs = Math.min(pauseMs * 1.5, 500)) {
      let problem = "";
      try {
        const value = await read();
        if (value) return value;
      } catch (error) {
        problem = ` (${String(error)})`;
      }
      assert(Date.now() < deadline, `it did not ${what}${problem}`);
      await sleep(pauseMs);
    }
  }

  async letters(): Promise<DeadLetter[]> {
    const all = await this.row.site.mesh.tasks.deadLetters.list();
    return all.filter(({ agent, capability }) => (agent + capability).includes(this.kind.name));
  }

  /** Waits for exactly one dead letter, which must name the cause. */
  async letter(cause: RegExp): Promise<DeadLetter> {
    const letter = await this.until("become a dead letter", async () => (await this.letters())[0]);
    assert.match(`${letter.reason} ${letter.message}`, cause);
    assert.equal((await this.letters()).length, 1, "it has several dead letters");
    return letter;
  }

  /** Retries a dead letter. A follower cannot skip its event and keeps trying, so it may have removed the letter already. */
  async retry(id: string): Promise<void> {
    await this.row.site.mesh.tasks.deadLetters.retry(id).catch((error: unknown) => {
      if (this.key !== "follower" || !isMeshError(error, "NO_TASK")) throw error;
    });
  }

  /** Waits until the status of a task or the log of a host says that the work waits, and for what. */
  async saysItWaits(cause: RegExp): Promise<void> {
    await this.until("say what it waits for", async () => {
      if (this.lines.some((line) => /postponed|waits/.test(line) && cause.test(line))) return true;
      return (await this.row.site.mesh.tasks.list()).some(
        ({ agent, waitsFor }) => agent.includes(this.kind.name) && cause.test(waitsFor?.code ?? ""),
      );
    });
  }

  /** Waits until the model has given the piece its last answer, and the mesh shows it as done. */
  async done(piece: string): Promise<void> {
    const isAnswered = () => this.provider.of(piece, "second").some(({ end }) => end === 200);
    await this.until(`complete ${piece}`, () => isAnswered() && this.#pieces.get(piece)!());
  }

  /** Waits until all pieces are done, and no dead letter is left. */
  async allDone(): Promise<void> {
    for (const piece of this.#pieces.keys()) await this.done(piece);
    await this.until("end without a dead letter", async () => (await this.letters()).length === 0);
  }

  /** The last requests and log lines, for the report of a failure. */
  evidence(): string {
    const requests = this.provider.received.map(({ step, host, end }) => `${step}@${host}:${end}`);
    const lines = [...new Set(this.lines)].slice(-2).map((line) => line.slice(0, 250));
    return [`${requests.length} requests`, requests.slice(-6).join(" "), ...lines].join(" | ");
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.release();
    return this.#opened.disposeAsync();
  }
}
