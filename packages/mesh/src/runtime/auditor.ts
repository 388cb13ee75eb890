import type { AuditEvent } from "@plexus/core";

/** Where the parts of a process record what is done. Nothing here throws or waits. */
export interface Auditor {
  record(event: AuditEvent): void;
  /** Records a refusal. Others can cause any number of them, so repetitions are counted instead. */
  refuse(event: AuditEvent): void;
}
