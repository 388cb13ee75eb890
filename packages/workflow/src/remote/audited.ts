import { toMeshError, type AuditEvent, type ThreadCall } from "@plexus/core";
import type { InvokeOptions, RunResult } from "../runner/graph-options.ts";

/**
 * Wraps a command to a run so that the audit trail records it. The record is written when the run accepts the command, because the run may
 * take days to finish. A rejected command is recorded with its error code.
 */
export function audited<T extends RunResult<unknown>>(
  { audit, id: command }: ThreadCall,
  action: string,
  about: AuditEvent["details"],
  tell: (runOptions: InvokeOptions) => Promise<T>,
): (runOptions: InvokeOptions) => Promise<T> {
  if (audit === undefined) return tell;
  return async (runOptions) => {
    let id: string | undefined;
    const record = (outcome: string) =>
      audit({ action, outcome, details: { ...about, id, command } });
    const begun = (run: string): void => {
      id = run;
      record("ok");
      runOptions.begun?.(run);
    };
    try {
      const result = await tell({ ...runOptions, begun });
      const askedAgain = result.interrupts.some(
        (one) => one.problem !== undefined && one.id === (about?.["question"] ?? one.id),
      );
      if (askedAgain && action === "workflow.answer") record("INVALID_INPUT");
      return result;
    } catch (error) {
      if (id === undefined) record(toMeshError(error).code);
      throw error;
    }
  };
}
