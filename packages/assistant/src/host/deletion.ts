import type { ConversationEntry, ThreadCall } from "@plexus/core";
import type { Erasure } from "../log/review-time.ts";
import { isOutdated, setErasures } from "./commands.ts";
import type { FailedTurns } from "./failed-turns.ts";
import type { OwnedLog } from "./owned-log.ts";

/** The places outside its log that hold a conversation's data. */
export interface DeletionParts {
  readonly failures?: FailedTurns;
  /** Builds the entry that keeps the record of the approvals before a deletion, unless there is none to keep. */
  approvalsBefore?(thread: string, deletedAt: number): Promise<ConversationEntry | undefined>;
  /** Lists the parts of a deleted conversation that other assistants have. */
  erasuresOf?(state: OwnedLog["state"], command: string): readonly Erasure[];
  /** Deletes a deleted conversation's data, and returns what has to wait. The command is answered afterwards, so a retry finishes it. */
  deleted(thread: string, erasures: readonly Erasure[]): Promise<readonly Erasure[] | undefined>;
}

/** The owner's operations on the log that is deleted. */
interface DeletionSteps {
  decide<T>(decide: (log: OwnedLog) => T): Promise<T>;
  /** Called when the deletion has arrived, unless it is a repetition. */
  begin(log: OwnedLog): void;
  remove(log: OwnedLog): boolean;
  eraseBefore(position: number): Promise<unknown>;
}

/** The command `delete`. Resolves with false if there was nothing to delete. */
export async function deleteConversation(
  parts: DeletionParts,
  input: unknown,
  { thread, id }: ThreadCall,
  steps: DeletionSteps,
): Promise<boolean> {
  // After a repeated command, the dead letters belong to the id's next use.
  const lettersOf = ({ state }: OwnedLog) =>
    state.receipts.has(id) ? [] : (state.deadLetters ?? []);
  // Remove the dead letters first, because the deletion erases their list.
  const letters = await steps.decide((log) => {
    if (isOutdated(log.state, input)) return undefined;
    if (!log.state.receipts.has(id)) steps.begin(log);
    return lettersOf(log);
  });
  if (letters === undefined) return false;
  await parts.failures?.drop(thread, letters);
  for (;;) {
    const decided = await steps.decide((log) => {
      // Wait until the `deleted` entry can start its own write: entries in the same write would survive the erasure.
      if (log.isBehind) return undefined;
      if (isOutdated(log.state, input)) return false;
      const [failed, output] = [lettersOf(log), steps.remove(log)];
      const { deletedAt, erasures: earlier = [] } = log.state;
      const erasures = parts.erasuresOf?.(log.state, id) ?? [];
      // Store the erasures with the deletion, so that a turn under the reused id finishes them before it asks a colleague.
      if (output) setErasures(log, [...earlier, ...erasures]);
      return { failed, output, deletedAt, erasures };
    });
    if (decided === undefined) continue;
    if (decided === false) return false;
    const { failed, output, deletedAt, erasures } = decided;
    await parts.failures?.drop(
      thread,
      failed.filter((one) => !letters.includes(one)),
    );
    if (deletedAt) {
      // Store the approvals before purging their entries, so that a crash between the two loses nothing.
      const approvals = await parts.approvalsBefore?.(thread, deletedAt);
      if (approvals) await steps.decide((log) => log.add(approvals));
      await steps.eraseBefore(deletedAt);
    }
    const pending = (await parts.deleted(thread, erasures)) ?? [];
    if (erasures.length > 0)
      await steps.decide((log) => {
        const others = log.state.erasures?.filter(({ command }) => command !== id) ?? [];
        setErasures(log, [...pending, ...others]);
      });
    return output;
  }
}
