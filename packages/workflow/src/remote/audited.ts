import { toMeshError, type AuditEvent, type ThreadCall } from "@plexus/core";
import { isFailure } from "../runner/failure.ts";
import type { InvokeOptions } from "../runner/graph-options.ts";

/**
 * Has the audit trail record what a caller tells a run: at the moment when the run takes it in, as what follows may take days, and
 * with its error if it is turned down.
 */
export function audited<T>(
  { audit, id: command }: ThreadCall,
  action: string,
  about: AuditEvent["details"],
  tell: (told: InvokeOptions) => Promise<T>,
): (told: InvokeOptions) => Promise<T> {
  if (audit === undefined) return tell;
  return async (told) => {
    let id: string | undefined;
    const record = (outcome: string) =>
      audit({ action, outcome, details: { ...about, id, command } });
    const begun = (run: string): void => {
      id = run;
      record("ok");
      told.begun?.(run);
    };
    try {
      return await tell({ ...told, begun });
    } catch (error) {
      const { code } = toMeshError(error);
      if (id === undefined || (code === "INVALID_INPUT" && !isFailure(error))) record(code);
      throw error;
    }
  };
}
