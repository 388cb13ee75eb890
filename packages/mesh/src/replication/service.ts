import {
  MeshError,
  decodePayload,
  encodePayload,
  isMeshError,
  type ErrorCode,
  type StateMachine,
} from "@plexus/core";
import type { Service } from "@plexus/core/pbft";
import { ifReadable } from "../base/expected-errors.ts";
import type { Logger } from "../base/log.ts";
import { assertStorable } from "./storable.ts";
import { Undoable } from "./undoable.ts";

/** The maximum number of commands in one request. */
export const MAX_COMMANDS = 256;
const MAX_RESULT_BYTES = 1024 * 1024;
/** Replicas store each client's last reply. Once a reply reaches this size, the client must send the remaining commands again. */
const FULL_REPLY_BYTES = 64 * 1024;
const MAX_ERROR_LENGTH = 1_000;
const ENGINE_ERRORS = [TypeError, RangeError, SyntaxError, ReferenceError];

export interface Outcome {
  readonly result?: unknown;
  readonly error?: { readonly code: ErrorCode; readonly message: string };
}

export function encoded(value: unknown): Uint8Array {
  return Buffer.from(encodePayload(value));
}

/** Adapts a user's state machine to PBFT. An operation is a list of encoded commands, and its result a list of encoded outcomes. */
export class MachineService implements Service {
  readonly #machine: StateMachine;
  readonly #log: Logger;
  readonly #state: Undoable;

  constructor(machine: StateMachine, log: Logger) {
    this.#machine = machine;
    this.#log = log;
    this.#state = new Undoable(encoded(machine.initial));
  }

  get state(): unknown {
    return decodePayload(encoded(this.#state.current));
  }

  execute(operation: Uint8Array, client: string): Uint8Array {
    const outcomes: Uint8Array[] = [];
    let bytes = 0;
    for (const command of commandsIn(operation)) {
      const outcome = this.#outcome(command, client);
      outcomes.push(outcome);
      bytes += outcome.length;
      if (bytes >= FULL_REPLY_BYTES) break;
    }
    return encoded(outcomes);
  }

  snapshot(): Uint8Array {
    return this.#state.snapshot();
  }

  restore(snapshot: Uint8Array): void {
    this.#state.restore(snapshot);
  }

  #outcome(bytes: Uint8Array, client: string): Uint8Array {
    const step = (state: unknown) => this.#apply(state, bytes, client);
    let next, outcome;
    try {
      next = step(this.#state.current);
      assertStorable(next.state, this.#state.current);
      outcome = encoded({ result: next.result });
      if (outcome.length > MAX_RESULT_BYTES)
        throw new MeshError(
          "MESSAGE_TOO_LARGE",
          "The result is larger than 1 MiB. Ask for it in parts.",
        );
    } catch (error) {
      this.#state.undo(step, error);
      const code = isMeshError(error) ? error.code : "AGENT_FAILED";
      return encoded({
        error: { code, message: this.#describe(error).slice(0, MAX_ERROR_LENGTH) },
      });
    }
    this.#state.accept(step, next.state);
    return outcome;
  }

  #apply(state: unknown, bytes: Uint8Array, client: string): ReturnType<StateMachine["apply"]> {
    const command = this.#machine.command.safeParse(decodePayload(Buffer.from(bytes)));
    if (!command.success)
      throw new MeshError("INVALID_INPUT", "The command does not match the replicas' schema.");
    const next = this.#machine.apply(state, command.data, { client });
    if (next instanceof Promise) next.catch(() => undefined);
    if (next?.state !== undefined) return next;
    throw new MeshError(
      "INVALID_OUTPUT",
      "apply must return { state, result }, and cannot be async.",
    );
  }

  /** An error's text for the reply. Engine errors get a fixed text: replicas must agree, and Node.js versions word them differently. */
  #describe(err: unknown): string {
    if (typeof err === "string") return err;
    const kind = ENGINE_ERRORS.find((one) => err instanceof one);
    if (err instanceof Error && !kind) return err.message;
    this.#log.warn({ err }, "apply has failed");
    return `apply has thrown a ${kind?.name ?? "value"}; the log of each replica shows it.`;
  }
}

/** Decodes an operation's commands. A malformed operation does nothing, because clients may be faulty too. */
function commandsIn(operation: Uint8Array): Uint8Array[] {
  const list = ifReadable(() => decodePayload(operation));
  const sound =
    Array.isArray(list) &&
    list.length <= MAX_COMMANDS &&
    list.every((one) => one instanceof Uint8Array);
  return sound ? list : [];
}
