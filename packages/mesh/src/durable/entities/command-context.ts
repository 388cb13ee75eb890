import { hash } from "node:crypto";
import {
  MeshError,
  asRecorded,
  encodePayload,
  foldRecorded,
  isInterruption,
  isMeshError,
  isUnclear,
  outageOf,
  packEvent,
  type AttemptFailure,
  type Entity,
  type RecordedEvent,
  type Scope,
} from "@plexus/core";
import type { z } from "zod";
import { HandlerContext, type Context, type TaskContext } from "../../runtime/handler-context.ts";

/** The context of a command's handler, with the key's state and the `emit` function. Only a durable command records its effects. */
export interface EntityContext<E extends Entity = Entity>
  extends Context, Pick<TaskContext, "effect"> {
  /** The command's id, which stays the same however often the command is sent. */
  readonly id: string;
  readonly key: string;
  /** The key's state, including the events that this command has emitted. Do not mutate it. */
  readonly state: z.output<E["state"]>;
  /** The sequence of the key's last record, or 0 if the key has no records. */
  readonly version: number;
  /**
   * Adds an event, which changes `state` at once. The events of a command are recorded together when its handler returns,
   * and none of them if it throws. Throws `INVALID_INPUT` for data outside its schema, and `MESSAGE_TOO_LARGE`
   * if the events together exceed the broker's `max_payload`.
   */
  emit<K extends keyof E["events"] & string>(event: K, data: z.input<E["events"][K]>): void;
}

/** Returns the failure of a command's handler, as the rule of retries is to read it. */
export function commandFailure({ error, accident }: AttemptFailure) {
  // A plain error is no accident, because handlers throw one to refuse a command.
  const isOfService = outageOf(error) !== undefined || isUnclear(error);
  return { error, accident: (accident === true && isOfService) || isInterruption(error) };
}

/** The argument of a command's handler, which folds the events that it emits. */
export class CommandContext extends HandlerContext implements EntityContext {
  readonly key: string;
  readonly version: number;
  readonly events: RecordedEvent[] = [];
  state: unknown;
  readonly #contract: Entity;
  readonly #maxBytes: number;
  #bytes = 0;

  /** @param maxBytes the size of the one message that records the command */
  constructor(
    scope: Scope,
    log: Context["log"],
    contract: Entity,
    active: Pick<EntityContext, "key" | "version" | "state">,
    maxBytes = Infinity,
  ) {
    super(scope, log);
    this.#contract = contract;
    this.#maxBytes = maxBytes;
    this.key = active.key;
    this.version = active.version;
    this.state = active.state;
  }

  /** A command's id is unique only within its key. */
  protected override get workId(): string {
    return hash("sha256", JSON.stringify([this.scope.agent, this.key, this.id]), "hex").slice(
      0,
      32,
    );
  }

  emit(name: string, data: unknown): void {
    const { scope } = this;
    if (scope.canceled) throw scope.canceled;
    if (scope.durable && scope.effectKeys.length > 0) {
      const text = `emit(${name}) was called inside an effect, which a later execution skips. Return the value from there, and emit it afterwards.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    if (scope.ended) {
      throw new MeshError("CONFLICT", `emit(${name}) after the handler of ${this.key} has ended.`, {
        retryable: false,
      });
    }
    const [type, kept, version = 1] = this.#contract.types.record(name, data, true);
    // Fold the event as the next owner will decode it, so that both owners reach the same state.
    const event: RecordedEvent = [type, asRecorded(kept, true), version];
    const bytes = this.#bytes + encodePayload(packEvent(event)).length;
    if (bytes > this.#maxBytes) {
      const text = `${this.#contract.name}: the events and the result of one command may have ${this.#maxBytes} bytes together, and event ${name} exceeds that. Use several commands, or raise the broker's max_payload.`;
      throw new MeshError("MESSAGE_TOO_LARGE", text);
    }
    try {
      this.state = foldRecorded(this.#contract, this.state, [event]);
    } catch (cause) {
      if (!isMeshError(cause, "INCOMPATIBLE_EVENT")) throw cause;
      const text = `${this.#contract.name}: event ${name} could not be read again. Its schema must accept its own output, after that has been encoded and decoded: ${cause.message}`;
      throw new MeshError("INVALID_INPUT", text, { cause });
    }
    this.events.push(event);
    this.#bytes = bytes;
  }
}
