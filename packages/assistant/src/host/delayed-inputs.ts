import { BoundedMap, BoundedSet, MeshError, type ThreadCall } from "@plexus/core";
import type { InputOf } from "../log/command-inputs.ts";
import type { CommandInput } from "../log/commands.ts";
import type { Input } from "../log/running-turn.ts";
import type { OwnedLog } from "./owned-log.ts";

interface Delayed {
  readonly thread: string;
  readonly id: string;
  /** The id of the command that has announced the message, or else the message's own. */
  readonly command: string;
  /** The turn of the colleague that has sent the message. */
  readonly askedBy: string | undefined;
  isDeleted?: true;
}

const MAX_DELAYED = 10_000;

const stopId = (input: string): string => `stop before ${input}`;
const deletionId = (command: string): string => `delete before ${command}`;
const deleted = () => new MeshError("CANCELED", "The conversation was deleted.");

/** Whether a stop has arrived while this input was delayed. */
export function wasStopped({ receipts }: OwnedLog["state"], input: Input): boolean {
  return receipts.has(stopId(input.id));
}

/**
 * The messages that have reached this host, but wait for memory, for the processor or for their upload before they are stored. A stop or a
 * deletion does not wait, so it leaves a mark for the messages that it overtakes.
 */
export class DelayedInputs {
  readonly #all = new BoundedMap<string, Delayed>(MAX_DELAYED);
  /** The messages with a deletion's mark that this host has refused, or that were announced anew. Their ids are free again. */
  readonly #reusable = new BoundedSet<string>(MAX_DELAYED);

  add(thread: string, command: string, input: unknown): void {
    const { announces, caller } = Object(input) as Partial<CommandInput<"send">>;
    const id = announces?.id ?? command;
    const key = `${thread}\0${id}`;
    if (!this.#all.has(key)) this.#all.set(key, { thread, id, command, askedBy: caller?.turn });
  }

  /** Ends a command's delay. Throws `CANCELED` if its conversation was deleted meanwhile. */
  end(
    { state: { receipts } }: OwnedLog,
    { thread, id: command }: ThreadCall,
    input: unknown,
  ): void {
    const id = (input as CommandInput<"send"> | null)?.announces?.id ?? command;
    const key = `${thread}\0${id}`;
    const one = this.#all.get(key);
    const isDeleted = one?.isDeleted
      ? [id, one.command].includes(command)
      : receipts.has(deletionId(command)) && !receipts.has(id) && !this.#reusable.has(key);
    this.#all.delete(key);
    if (receipts.has(deletionId(id))) this.#reusable.add(key);
    if (isDeleted) throw deleted();
  }

  /** Returns true if a stop has overtaken an input. The mark is stored, because the next owner may receive that input. */
  stop(log: OwnedLog, thread: string, { turn, asked }: InputOf<"stop">): boolean {
    if (turn !== undefined || log.state.turn) return false;
    const meant = this.#of(log, thread).filter(
      ({ id, askedBy, isDeleted }) =>
        !isDeleted &&
        [undefined, id, askedBy].includes(asked) &&
        !log.state.receipts.has(stopId(id)),
    );
    for (const { id } of meant) log.add({ type: "stop", id: stopId(id) });
    return meant.length > 0;
  }

  delete(log: OwnedLog, { thread, refuseUploads }: ThreadCall): void {
    for (const one of this.#of(log, thread)) one.isDeleted = true;
    // This host does not know the id of an upload that was announced to a former owner.
    for (const command of ["send", "upgraded"]) refuseUploads?.(command, deleted());
  }

  /** Stores the marks of {@link delete} for the next owner. Call it after the `deleted` entry, which erases all earlier marks. */
  storeDeletion(log: OwnedLog, thread: string): void {
    if (log.state.turn) return; // the deletion is a repetition, and a mark would stop the turn of the id's next use
    const meant = this.#of(log, thread).filter(({ isDeleted }) => isDeleted);
    for (const id of meant.flatMap((one) => [one.id, one.command]).map(deletionId))
      if (!log.state.receipts.has(id)) log.add({ type: "stop", id });
  }

  #of({ state }: OwnedLog, thread: string): Delayed[] {
    const found: Delayed[] = [];
    for (const [key, one] of this.#all) {
      if (one.thread !== thread) continue;
      if (state.receipts.has(one.id)) this.#all.delete(key);
      else found.push(one);
    }
    return found;
  }
}
