import { randomUUID } from "node:crypto";
import {
  MeshError,
  canceledError,
  decodePayload,
  fromWireError,
  onAbort,
  overloaded,
  toTimerMs,
} from "@plexus/core";
import { Invocation, quorum, witnesses, type Reply } from "@plexus/core/pbft";
import { outsideSchema } from "../base/schema-issues.ts";
import type { GroupConfig } from "./group-config.ts";
import { MAX_COMMANDS, encoded, type Outcome } from "./service.ts";
import { ALL, CLIENTS, Transport, toSession } from "./transport.ts";
import type { MachineClient, MachineClientOptions, MachineCommandOptions } from "./types.ts";

/** The size limit of one command, and of all commands in one request. */
const MAX_BYTES = 256 * 1024;
const MAX_CALLS = 100_000;
const UNKNOWN = "The command may or may not be executed.";

interface Call extends PromiseWithResolvers<unknown> {
  readonly command: Uint8Array;
}

/** A PBFT client with one request in flight, as in the paper. Commands that queue meanwhile share the next request and signature. */
export class ClientSession implements MachineClient {
  readonly #config: GroupConfig;
  readonly #transport: Transport;
  readonly #session = randomUUID();
  /** The unsettled calls, oldest first. */
  readonly #calls = new Set<Call>();
  #sent: { invocation: Invocation; calls: Call[]; repeat: NodeJS.Timeout } | undefined;
  #next: NodeJS.Immediate | undefined;
  #timestamp = 0;
  #closing: Promise<void> | undefined;

  static async open(config: GroupConfig, options: MachineClientOptions): Promise<MachineClient> {
    const client = new ClientSession(config, new Transport(config, options));
    try {
      await client.#transport.listen(
        [[toSession(client.#session), "*"]],
        (message) => {
          if (message.type === "reply") client.#onReply(message);
        },
        () => {
          for (const call of client.#calls)
            call.reject(canceledError(`The mesh was closed. ${UNKNOWN}`));
          void client.close();
        },
      );
    } catch (error) {
      await client.close();
      throw error;
    }
    return client;
  }

  private constructor(config: GroupConfig, transport: Transport) {
    this.#config = config;
    this.#transport = transport;
  }

  async execute(
    command: unknown,
    { timeout = "30s", signal }: MachineCommandOptions = {},
  ): Promise<unknown> {
    const call = { command: this.#admit(command), ...Promise.withResolvers<unknown>() };
    const timer = setTimeout(() => call.reject(this.#timedOut()), toTimerMs(timeout));
    const stop = onAbort(signal, () =>
      call.reject(canceledError(`The caller gave up. ${UNKNOWN}`, { cause: signal!.reason })),
    );
    this.#calls.add(call);
    this.#soon();
    try {
      return await call.promise;
    } finally {
      clearTimeout(timer);
      stop();
      this.#calls.delete(call);
      this.#soon();
    }
  }

  close(): Promise<void> {
    return (this.#closing ??= Promise.allSettled(
      [...this.#calls].map(({ promise }) => promise),
    ).then(() => this.#transport.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #admit(command: unknown): Uint8Array {
    const { name, command: schema } = this.#config.machine;
    if (this.#closing) throw new MeshError("NOT_CONNECTED", `This client of ${name} is closed.`);
    if (this.#calls.size >= MAX_CALLS)
      throw overloaded(`${MAX_CALLS} commands wait for ${name}. Await some before you send more.`);
    const parsed = schema.safeParse(command);
    if (!parsed.success) throw outsideSchema(`The command for ${name}`, parsed.error);
    const bytes = encoded(command);
    if (bytes.length <= MAX_BYTES) return bytes;
    throw new MeshError(
      "MESSAGE_TOO_LARGE",
      `A command for ${name} has ${bytes.length} bytes; at most ${MAX_BYTES} fit. Split it.`,
    );
  }

  #soon(): void {
    if (this.#next) return;
    this.#next = setImmediate(() => {
      this.#next = undefined;
      // A request that no caller waits for can be dropped, because replicas never execute it after a later request.
      if (this.#sent?.calls.some((call) => this.#calls.has(call))) return;
      this.#forgetRequest();
      if (this.#calls.size > 0) this.#send();
    });
  }

  #send(): void {
    const calls: Call[] = [];
    let bytes = 0;
    for (const call of this.#calls) {
      bytes += call.command.length;
      if (bytes > MAX_BYTES || calls.length === MAX_COMMANDS) break;
      calls.push(call);
    }
    this.#timestamp = Math.max(this.#timestamp + 1, Date.now() * 1_000);
    const invocation = new Invocation(this.#config, this.#transport.notary, {
      session: this.#session,
      timestamp: this.#timestamp,
      operation: encoded(calls.map(({ command }) => command)),
    });
    const send = (): void => this.#transport.send(invocation.request, ALL, CLIENTS);
    this.#sent = { invocation, calls, repeat: setInterval(send, this.#config.viewTimeoutMs / 2) };
    send();
  }

  #onReply(reply: Reply): void {
    if (!this.#sent?.invocation.settledBy(reply)) return;
    const { calls } = this.#sent;
    this.#forgetRequest();
    this.#soon();
    if (reply.result === null) {
      const text = `The replicas have forgotten this session: over ${this.#config.sessions} clients use the key of ${reply.client}, or this clock is behind theirs. ${UNKNOWN}`;
      for (const call of calls) call.reject(new MeshError("LIMIT_EXCEEDED", text));
      return;
    }
    // Commands without an outcome were not executed, and stay for the next request.
    for (const [index, outcome] of (decodePayload(reply.result) as Uint8Array[]).entries()) {
      const { result, error } = decodePayload(outcome) as Outcome;
      if (error) calls[index]!.reject(fromWireError(error));
      else calls[index]!.resolve(result);
    }
  }

  #forgetRequest(): void {
    clearInterval(this.#sent?.repeat);
    this.#sent = undefined;
  }

  #timedOut(): MeshError {
    const config = this.#config;
    const answered = [...(this.#sent?.invocation.answers.keys() ?? [])];
    const advice =
      answered.length >= witnesses(config)
        ? `${answered.join(", ")} answered differently: check that apply is deterministic`
        : `Check that ${quorum(config)} of its ${config.replicas.length} replicas run, with the same options and mesh name as this client`;
    return new MeshError(
      "TIMEOUT",
      `No agreed answer from ${config.machine.name} in time. ${advice}. ${UNKNOWN}`,
      { details: { answered } },
    );
  }
}
