import { canceledError, type DelayedCommand, type ThreadCall } from "@plexus/core";
import { INPUTS, parse, type InputOf } from "../log/protocol/command-inputs.ts";
import { STOPPABLE, type CommandInput } from "../log/protocol/commands.ts";
import type { Input } from "../log/running-turn.ts";
import { stopReceipt } from "../log/state.ts";
import type { OwnedLog } from "./owned-log.ts";

/* A message may wait for memory, for the processor or for its upload before it is stored. A stop or a deletion marks those that it overtakes. */

const DELETED = "The conversation was deleted.";

const deletionId = (ticket = ""): string => `delete before ${ticket}`;
/** All edits of a message may share its id, so only the ticket tells which of them a stop means. */
const editName = (ticket = ""): string => `edit ${ticket}`;

/** Names a delayed message by its id, and by the turn of the colleague that has sent it. An upload has an id only if it is a message. */
export function namesOf(
  command: string,
  id: string | undefined,
  input: unknown,
): string[] | undefined {
  if (!STOPPABLE.has(command) && command !== "upgraded") return undefined;
  const { announces, caller } = Object(input) as Partial<CommandInput<"send">>;
  return [announces?.id ?? id, caller?.turn].filter((name) => typeof name === "string");
}

/** Whether a stop has arrived while this input was delayed. */
export function wasStopped({ receipts }: OwnedLog["state"], input: Input): boolean {
  return receipts.has(stopReceipt(input.id));
}

/** Returns true if a stop has overtaken an input. A stop that ends a running turn spares the messages behind it, but not its own edits. */
export function stopDelayed(
  log: OwnedLog,
  thread: string,
  { turn, asked, sending = [] }: InputOf<"stop">,
): boolean {
  if (turn !== undefined) return false;
  const { position, state } = log;
  const mark = (id: string, ticket: string, isEdit = false): void => {
    const isWaiting = state.waiting.some((one) => one.id === id);
    const name = isEdit && !isWaiting ? editName(ticket) : id;
    const hasBegun = state.receipts.has(name) && !isWaiting;
    if (!hasBegun && !state.receipts.has(deletionId(ticket))) markStopped(log, name);
  };
  for (const { id, ticket, replaces } of sending)
    if (!state.turn || replaces !== undefined) mark(id, String(ticket), replaces === id);
  for (const { names, ticket, refusal } of (!state.turn && log.thread.delayed?.of(thread)) || []) {
    const [id] = names;
    if (id !== undefined && !refusal && names.includes(asked ?? id)) mark(id, ticket);
  }
  return log.position > position;
}

/** If a stop has overtaken the edit that was just appended, stops all inputs of its turn. */
export function stopIfOvertaken(log: OwnedLog, { id, ticket }: ThreadCall): void {
  if ([id, editName(ticket)].some((name) => log.state.receipts.has(stopReceipt(name))))
    for (const one of log.state.waiting) markStopped(log, one.id);
}

function markStopped(log: OwnedLog, name: string): void {
  if (!log.state.receipts.has(stopReceipt(name))) log.add({ type: "stop", id: stopReceipt(name) });
}

/** Refuses the commands that a deletion overtakes, and returns them for {@link markDeleted}. */
export function refuseDelayed(
  { thread: { delayed } }: OwnedLog,
  { thread, id }: ThreadCall,
  input: unknown,
): DelayedCommand[] {
  const { sending = [] } = parse(INPUTS.delete, input) ?? {};
  const own = sending.map(({ ticket }) => ({ thread, ticket: String(ticket) }));
  // The names are the ids of messages, which a deletion must not leave behind.
  const meant = Array.from([...own, ...(delayed?.of(thread) ?? [])], (one) => ({
    ...one,
    names: [],
  }));
  delayed?.refuse(meant, id, DELETED).catch(() => undefined);
  return meant;
}

/** Stores refusals in the log, which a draining host can still write. Call it after the `deleted` entry, which erases earlier marks. */
export function markDeleted(log: OwnedLog, refused: readonly DelayedCommand[]): void {
  if (log.state.turn) return; // the deletion is a repetition, and a mark would stop the turn of the id's next use
  for (const { ticket } of refused) log.add({ type: "stop", id: deletionId(ticket) });
}

/** Throws `CANCELED` if a deletion has overtaken the command. */
export function assertNotDeleted({ state }: OwnedLog, call: ThreadCall): void {
  call.delayed?.assertWanted(call);
  if (state.receipts.has(deletionId(call.ticket))) throw canceledError(DELETED);
}
