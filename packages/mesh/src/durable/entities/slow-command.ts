import { decodePayload, encodePayload, type Repeat, type RepeatCause } from "@plexus/core";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import type { HostedPartition } from "../../data/partitions/hosted-partition.ts";
import { ENDED, type Executor, type SlowWork } from "../../data/partitions/local-work.ts";
import {
  clearCommand,
  commandFields,
  encryptCommand,
  readCommand,
  type CommandRecord,
} from "../../data/partitions/record.ts";
import { envelopeBytes } from "../../runtime/stored-envelope.ts";
import { unlessConflict } from "../../base/expected-errors.ts";

/*
 * A command has no record until it ends. So a slow command stores a marker (a `Note`) beside its key's snapshot, which tells the
 * partition's next owner which process to wait for. If the partition has moved by the time the command ends, the result replaces it.
 */

/** A stored marker that tells the next owner which process executes a slow command. Valid only while `version` is the key's version. */
interface Note {
  readonly executor: Executor;
  readonly id: string;
  readonly command: string;
  readonly version: number;
  /** The finished command's encoded record, and whether the new owner must append it to the journal. */
  readonly result?: readonly [record: Uint8Array, recorded: boolean];
  /** Set if no result will come: `left` if the command ended without one, or else the reason why its work was lost. */
  readonly closed?: RepeatCause | "left";
}

/** A command's record, and whether it must be stored. A direct command that fails or emits nothing is not stored. */
export interface CommandResult {
  readonly record: Omit<CommandRecord, "epoch">;
  readonly recorded: boolean;
}

/** The outcome of a command that a key's former owner had started: its result, or the reason why it must be repeated. */
export type HandoverOutcome =
  | ({ readonly id: string } & CommandResult)
  | { readonly id: string; readonly repeat: Repeat };

/** The key on which a slow command runs. */
interface NoteKey {
  readonly key: string;
  readonly token: string;
  readonly version: number;
  readonly encrypts: boolean;
}

/** A long-running command in this process. Stores a marker, so that the partition's next owner waits for the command. */
export class SlowCommand implements SlowWork {
  readonly progress = 0;
  /** Resolves with the sequence of the marker that tells the next owner about this command, or undefined if it could not be stored. */
  readonly noted: Promise<number | undefined>;
  readonly #partition: HostedPartition;
  readonly #key: NoteKey;
  readonly #note: Note;

  constructor(partition: HostedPartition, key: NoteKey, id: string, command: string) {
    this.#partition = partition;
    this.#key = key;
    this.#note = { executor: partition.host.work.add(this), id, command, version: key.version };
    this.noted = this.#orLogged(write(partition, key.token, this.#note));
  }

  /** Records that this process is no longer executing the command. */
  end(): void {
    this.#partition.host.work.delete(this.#note.executor);
  }

  /** Passes the result, or the reason why there is none, to the new owner. Used if the partition moved before the command ended. */
  async handOver(ending: CommandResult | RepeatCause | "left"): Promise<void> {
    await this.#orLogged(this.#replaceNote(ending));
  }

  async #replaceNote(ending: CommandResult | RepeatCause | "left"): Promise<void> {
    const sequence = await this.noted;
    if (sequence === undefined) return;
    const fields = typeof ending === "string" ? { closed: ending } : await this.#encoded(ending);
    await write(this.#partition, this.#key.token, { ...this.#note, ...fields }, sequence);
  }

  async #encoded({ record, recorded }: CommandResult): Promise<Pick<Note, "result">> {
    const { journal, instance, epoch } = this.#partition;
    const { encrypts, token } = this.#key;
    const kept = encrypts
      ? encryptCommand(await journal.personalKey("ensure", token), record)
      : record;
    const bytes = envelopeBytes(commandFields(instance, undefined, { ...kept, epoch }));
    return { result: [bytes, recorded] };
  }

  /** Only logs a failed write of a slow command's marker: without the marker, the next owner simply executes the command again. */
  #orLogged<T>(writing: Promise<T>): Promise<T | undefined> {
    return writing.catch((error: unknown) => {
      const { log, entity } = this.#partition;
      log.debug({ err: error, entity }, "a slow command is not noted for the next owner");
      return undefined;
    });
  }
}

/** Whether any slow command of the partition has ever stored a marker for the next owner. If not, loading a key need not look for one. */
export async function hasNotes(partition: HostedPartition): Promise<boolean> {
  return (await last(partition, "*")) !== undefined;
}

/**
 * Waits until no other process is executing a command of this key, and returns that command's outcome. Returns undefined if there was no
 * such command, or if nothing remains to be done for it.
 * @param until aborts the wait
 */
export async function inherit(
  partition: HostedPartition,
  { key, token, version }: NoteKey,
  until: AbortSignal,
): Promise<HandoverOutcome | undefined> {
  const { formers, services } = partition.host;
  for (let hasEnded = false; ;) {
    const stored = await last(partition, token);
    const note = stored && (decodePayload(stored.data) as Note);
    if (note?.version !== version || note.closed === "left") return undefined;
    const { id, executor, result, closed } = note;
    const lost = (cause: RepeatCause): HandoverOutcome => ({
      id,
      repeat: { kind: "command", cause, name: note.command, where: { key, id } },
    });
    if (closed !== undefined) return lost(closed);
    if (result !== undefined) {
      const { personalKeys } = services.runtime;
      const record = await clearCommand(personalKeys, partition.entity, readCommand(result[0]));
      // Pass on a result that is not in the journal only once, because the same id may be sent again to execute the command again.
      if (!result[1]) await write(partition, token, { ...note, closed: "left" });
      return { id, record, recorded: result[1] };
    }
    if (hasEnded) return undefined; // the command ended while its process still owned the partition, and left no record
    let status = await formers.next(executor, ENDED, until);
    while (status.is === "running") status = await formers.next(executor, status.progress, until);
    hasEnded = status.is === "ended";
    if (status.is !== "lost") continue;
    // Mark the command as lost, so that a late result from the former owner cannot count after this owner has executed it again.
    const marking = write(partition, token, { ...note, closed: "host_lost" }, stored!.sequence);
    await unlessConflict(marking);
  }
}

function subjectOf({ host, entity, partition }: HostedPartition, token: string): string {
  return host.services.runtime.subjects.snapshot(entity, partition, `${token}.u`);
}

function last(partition: HostedPartition, token: string): Promise<StoredMessage | undefined> {
  const { js, store } = partition.host.services;
  const subject = subjectOf(partition, token);
  return partition.journal.retryUntilDecided(() => js.last(store.snapshots, subject));
}

/** Stores a slow command's marker. @param replaces the sequence that the key's current marker must have, for compare-and-set */
function write(
  partition: HostedPartition,
  token: string,
  note: Note,
  replaces?: number,
): Promise<number> {
  const { services, closed } = partition.host;
  const subject = subjectOf(partition, token);
  const bytes = Buffer.from(encodePayload(note));
  const options = replaces === undefined ? {} : { expect: { sequence: replaces, subject } };
  return services.retryUntilDecided(() => services.js.publish(subject, bytes, options), {
    unneeded: () => closed.aborted,
  });
}
