import { BoundedMap, MeshError } from "@plexus/core";
import type { InputOf } from "../log/command-inputs.ts";
import type { CommandInput } from "../log/commands.ts";
import type { Input } from "../log/running-turn.ts";
import type { OwnedLog } from "./owned-log.ts";

interface Delayed {
  readonly thread: string;
  readonly id: string;
  /** The turn of the colleague that has sent the message. */
  readonly askedBy: string | undefined;
  isDeleted?: true;
}

const MAX_DELAYED = 10_000;

const stopId = (input: string): string => `stop before ${input}`;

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

  add(thread: string, command: string, input: unknown): void {
    const { announces, caller } = Object(input) as Partial<CommandInput<"send">>;
    const id = announces?.id ?? command;
    const key = `${thread}\0${id}`;
    if (!this.#all.has(key)) this.#all.set(key, { thread, id, askedBy: caller?.turn });
  }

  /** Ends a command's delay. Throws `CANCELED` if its conversation was deleted meanwhile. */
  end(thread: string, id: string): void {
    if (this.#all.size === 0) return;
    const key = `${thread}\0${id}`;
    const { isDeleted } = this.#all.get(key) ?? {};
    this.#all.delete(key);
    if (isDeleted) throw new MeshError("CANCELED", "The conversation was deleted.");
  }

  /** Returns true if a stop has overtaken an input. The mark is stored, because the next owner may receive that input. */
  stop(log: OwnedLog, thread: string, { turn, asked }: InputOf<"stop">): boolean {
    if (turn !== undefined || log.state.turn) return false;
    const meant = this.#of(log, thread).filter(
      ({ id, askedBy }) =>
        [undefined, id, askedBy].includes(asked) && !log.state.receipts.has(stopId(id)),
    );
    for (const { id } of meant) log.add({ type: "stop", id: stopId(id) });
    return meant.length > 0;
  }

  delete(log: OwnedLog, thread: string): void {
    for (const one of this.#of(log, thread)) one.isDeleted = true;
  }

  #of({ state }: OwnedLog, thread: string): Delayed[] {
    const found: Delayed[] = [];
    for (const [key, one] of this.#all) {
      if (one.thread !== thread) continue;
      if (state.receipts.has(one.id)) this.#all.delete(key);
      else if (!one.isDeleted) found.push(one);
    }
    return found;
  }
}
