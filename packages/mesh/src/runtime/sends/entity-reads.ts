import { setImmediate as turn } from "node:timers/promises";
import {
  asRecorded,
  decodeRecorded,
  encodePayload,
  isMeshError,
  readName,
  type EffectRecord,
  type ErrorCode,
  type FollowUp,
} from "@plexus/core";

/** These errors leave open whether a command has taken effect, now or in an earlier execution. */
const UNDECIDED = new Set<ErrorCode>([
  "AGENT_LOST",
  "BREAKER_OPEN",
  "CANCELED",
  "DEADLINE_EXCEEDED",
  "FENCED",
  "HALTED",
  "NO_AGENT",
  "NOT_CONNECTED",
  "OVERLOADED",
  "TIMEOUT",
]);

interface Command {
  /** A hash of the entity and its key. */
  readonly key: string;
  /** The id of the command's intent, which is the same in every execution. */
  readonly intent: string;
  /** The fingerprint of the input. */
  readonly input: string;
}

/** Ends the `input` of a read whose answer is encrypted. */
const ENCRYPTED = " encrypted";

interface Read extends Command {
  readonly answer: unknown;
}

type Entry =
  /** The command may change its key. `reads` are those since the key's previous entry. */
  | { readonly type: "command"; readonly command: Command; readonly reads: readonly Read[] }
  /** The command was a read itself, or the entity has refused it. */
  | { readonly type: "unchanged"; readonly command: Command };

/**
 * Keeps the answers that a listener has read from an entity's key before it changed that key, so
 * that a retry does not see its own write. Only the reply tells a write from a read, and the
 * process may die before it. So the answers are logged before the key's next command is sent, and
 * a second entry frees them if that command has changed nothing.
 */
export class EntityReads {
  readonly #store: (entry: Entry) => Promise<unknown>;
  /** The reads of earlier executions that a change has followed, by intent, latest first. */
  readonly #kept = new Map<string, Read[]>();
  /** The keys that were read since their last change, with the reads that are not logged yet. */
  readonly #readKeys = new Map<string, Read[]>();

  /**
   * @param earlier the task's records, oldest first
   * @param store records an entry under a new name
   */
  constructor(earlier: readonly EffectRecord[], store: (entry: unknown) => Promise<unknown>) {
    this.#store = store;
    const unchanged = new Set<string>();
    const changedKeys = new Set<string>();
    for (const record of earlier
      .filter(({ name }) => readName(name).kind === "reads")
      .toReversed()) {
      const entry = record.value() as Entry;
      const { command } = entry;
      if (entry.type === "unchanged") {
        unchanged.add(command.intent);
        continue;
      }
      if (!unchanged.has(command.intent)) changedKeys.add(command.key);
      if (!changedKeys.has(command.key)) continue;
      for (const read of entry.reads)
        this.#kept.getOrInsertComputed(read.intent, () => []).push(read);
    }
  }

  /** Resolves with the kept answer of a read, or else sends the command. */
  async answer(
    command: Command,
    followUp: Pick<FollowUp<unknown>, "cipher" | "wasRead" | "markAsRead">,
    send: () => unknown,
  ): Promise<unknown> {
    const { key } = command;
    const cipher = followUp.cipher && (await followUp.cipher());
    const inputs = new Set([command.input, command.input + ENCRYPTED]);
    const kept = this.#kept.get(command.intent)?.find(({ input }) => inputs.has(input));
    if (kept) {
      this.#readKeys.getOrInsertComputed(key, () => []);
      followUp.markAsRead?.();
      await turn(); // the replay of effects expects I/O wherever the first execution had it
      if (kept.input === command.input) return kept.answer;
      return decodeRecorded(cipher!.decrypt(kept.answer));
    }
    const isLogged = this.#readKeys.has(key);
    if (isLogged) await this.#log(command);
    const free = async () => isLogged && this.#store({ type: "unchanged", command });
    let answer: unknown;
    try {
      answer = await send();
    } catch (error) {
      const isRefused = isMeshError(error) && !UNDECIDED.has(error.code);
      await (isRefused ? free() : this.#logLateReads(command));
      throw error;
    }
    if (followUp.wasRead?.()) {
      const read = cipher
        ? { input: command.input + ENCRYPTED, answer: cipher.encrypt(encodePayload(answer)) }
        : { answer: asRecorded(answer) };
      this.#readKeys.getOrInsertComputed(key, () => []).push({ ...command, ...read });
      await free();
    } else {
      const logging = this.#logLateReads(command);
      this.#readKeys.delete(key);
      await logging;
    }
    return answer;
  }

  /** Logs the reads that were answered while the command was on its way. */
  async #logLateReads(command: Command): Promise<void> {
    if (this.#readKeys.get(command.key)?.length) await this.#log(command);
  }

  #log(command: Command): Promise<unknown> {
    const reads = this.#readKeys.get(command.key)?.splice(0) ?? [];
    return this.#store({ type: "command", command, reads });
  }
}
