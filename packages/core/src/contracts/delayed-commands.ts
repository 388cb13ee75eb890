import { randomInt } from "node:crypto";

/** Draws the ticket of a call that a stop may overtake. @internal */
export const newTicket = (): number => randomInt(1, 2 ** 48);

/** A command that has reached an owner of its thread, and waits for memory, for the processor or for its upload. @internal */
export interface DelayedCommand {
  readonly thread: string;
  /** Stays the same when a caller resends the command. A later call that reuses the command's id has another ticket. */
  readonly ticket: string;
  /** The result of `ThreadKeeper.namesOf`. */
  readonly names: readonly string[];
  /** If the client sends no tickets, the ids of the commands or requests with which it may continue this call. */
  readonly continuedBy?: readonly string[];
  /** Set once the command with the id `by` has refused this one. */
  readonly refusal?: { readonly by: string; readonly text: string };
}

/** The delayed commands of a partition, including those that only an earlier owner has received. @internal */
export interface DelayedCommands {
  of(thread: string): DelayedCommand[];
  /** Makes commands fail with `CANCELED` from now on. Resolves when that is stored, and rejects with `FENCED` on a former owner. */
  refuse(commands: readonly DelayedCommand[], by: string, text: string): Promise<void>;
  /** Throws `CANCELED` if the command was refused. */
  assertWanted(call: { readonly thread: string; readonly ticket?: string }): void;
}
