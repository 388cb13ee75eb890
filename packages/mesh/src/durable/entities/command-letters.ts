import {
  KINDS,
  MeshError,
  escapeKey,
  isDoubtful,
  isOfOperation,
  keyBucket,
  onAbort,
  partitionOf,
  withoutWords,
  type Envelope,
  type ErrorCode,
} from "@plexus/core";
import { nowUs } from "../../base/clock.ts";
import type { FailedWork } from "../../base/failed-work.ts";
import { isEncrypted } from "../../base/personal-key.ts";
import {
  commandPayload,
  decryptSent,
  encryptSent,
  readSentCommand,
} from "../../data/partitions/command.ts";
import type { PartitionContext } from "../../data/partitions/hosted-partition.ts";
import { unlessForgotten } from "../../runtime/personal-keys.ts";
import { envelopeBytes, lastingLineage, readEnvelope } from "../../runtime/stored-envelope.ts";
import type { OpenCommand } from "./postponed-commands.ts";

/** A key remembers the failure under the command's id, so a retry is a new command whose id has this suffix. */
const RETRY_SUFFIX = /#retry-\w{26}$/;
const REJECTIONS = new Set<ErrorCode>([
  "INVALID_INPUT",
  "CONFLICT",
  "DUPLICATE",
  "UNAUTHORIZED",
  "CANCELED",
  "AGENT_FAILED",
]);

/** The id that the sender gave to a command, also if the command is the retry of a dead letter. */
export function sendersId(id: string): string {
  return id.replace(RETRY_SUFFIX, "");
}

/**
 * Identifies a stored command's dead letter and effects. A retry keeps the id of the envelope. The
 * command's own id would not do, because it starts a new command once its key has forgotten it.
 */
export function workKey({ recipient, id }: Envelope): string {
  return `${id} ${recipient}`;
}

/** True if a handler has thrown this error to say no. That is the command's answer, which an operator must not retry. */
export function isRejection(error: MeshError): boolean {
  const { code, retryable, cause, details } = error;
  const { model, group } = Object(details) as Record<string, unknown>;
  const isPassedOn = isOfOperation(error) || (cause ?? model ?? group) !== undefined;
  return REJECTIONS.has(code) && !retryable && !isPassedOn;
}

/** An operator has yet to decide on a command's dead letter, or has discarded it. */
interface Decision {
  readonly is: "pending" | "discarded";
  readonly cause: MeshError;
}

/** The dead letters of one host's durable commands. A letter has the stored command, and its retry stores that command again. */
export class CommandLetters {
  readonly #host: PartitionContext;
  /** The letter of a doubtful command has no copy, because the command itself stays open. */
  readonly #letters: FailedWork<Uint8Array | null>;

  constructor(host: PartitionContext) {
    this.#host = host;
    this.#letters = host.services.runtime.failedWork<Uint8Array | null>({
      kind: "command",
      owner: host.contract.name,
      retry: async (data, _signal, retryId) =>
        data && unlessForgotten(this.#sendAgain(data, retryId)),
    });
    onAbort(host.closed, () => this.#letters.close());
  }

  async store(
    { key, name, command, data, envelope }: OpenCommand,
    cause: MeshError,
    attempts: number,
  ): Promise<string | undefined> {
    const id = sendersId(command.id);
    const { forgettable } = this.#host.contract;
    const about = `command ${name} of key ${key}, id ${id}`;
    const error = forgettable ? withoutWords(cause) : cause;
    const failure = { key: workKey(envelope), name, about, error, attempts };
    if (isDoubtful(cause)) return this.#letters.hold({ ...failure, ref: null });
    const ref = forgettable ? await this.#encode(data, command.id) : data;
    return this.#letters.store({ ...failure, ref });
  }

  /** Reads whether a doubtful dead letter keeps a command from running. Most need no request. */
  decision(open: OpenCommand): Promise<Decision | undefined> | undefined {
    const { command, envelope, name, records, postponed } = open;
    const wasHeld = postponed !== undefined && isDoubtful(postponed.cause);
    // A command that a retry has sent again arrives while that retry is still queued.
    const mayBeHeld = wasHeld || (sendersId(command.id) === command.id && records.wasBegun());
    if (!mayBeHeld) return undefined;
    const read = async (): Promise<Decision | undefined> => {
      if (!(await mayBeHeld)) return undefined;
      const state = await this.#letters.stateOf(workKey(envelope), name);
      const text = "The command has a doubtful effect, and has become a dead letter.";
      const cause = wasHeld ? postponed.cause : new MeshError("DOUBTFUL_EFFECT", text);
      if (state === "pending") return { is: "pending", cause };
      return state === "none" && wasHeld ? { is: "discarded", cause } : undefined;
    };
    return read();
  }

  async #sendAgain(data: Uint8Array, retryId: string): Promise<void> {
    const { services, contract } = this.#host;
    const envelope = readEnvelope(data);
    const bytes = await this.#encode(
      data,
      `${sendersId(readSentCommand(envelope).id)}#retry-${retryId}`,
    );
    const partition = partitionOf(envelope.recipient ?? "", contract.partitions);
    const subject = services.runtime.subjects.command(contract.name, partition);
    const headers = { "Nats-Msg-Id": `${contract.name} ${retryId}` };
    await services.retryUntilDecided(() => services.js.publish(subject, bytes, { headers }));
  }

  /** Copies a stored command under this id. The input of a forgettable entity is encrypted, even if its sender has not done that. */
  async #encode(data: Uint8Array, id: string): Promise<Uint8Array> {
    const { services, contract } = this.#host;
    const envelope = readEnvelope(data);
    const { name, trace, contentType, recipient = "" } = envelope;
    const sender = services.runtime.client; // a secured mesh refuses a command that names another sender than its signer
    let command = { ...readSentCommand(envelope), id };
    const encrypted = isEncrypted(command.input);
    if (encrypted || contract.forgettable) {
      const bucket = keyBucket("agent", contract.name);
      const key = await services.runtime.personalKeys[encrypted ? "getOrThrow" : "ensure"](
        bucket,
        escapeKey(recipient),
      );
      command = encryptSent(key, encrypted ? { ...decryptSent(key, command), id } : command);
    }
    const fields = {
      name,
      sender,
      trace,
      recipient,
      contentType,
      lineage: lastingLineage(envelope),
      payload: commandPayload(command),
    };
    return envelopeBytes({
      ...fields,
      kind: KINDS.task_delegation,
      id: envelope.id,
      sentAt: nowUs(),
    });
  }
}
