import type { AuditEvent, Envelope } from "@plexus/core";

/** Where the parts of a process record what is done. Recording neither throws nor waits. */
export interface Auditor {
  record(event: AuditEvent): void;
  /** Records a refusal. Others can cause any number of them, so repetitions are counted instead. */
  refuse(event: AuditEvent): void;
  /** Records what the sender of a message has done by it. */
  received(message: Envelope, event: AuditEvent): void;
  /** A call has been answered: the policy decides whether that is recorded. @param outcome `ok` or an error code */
  served(agent: string, capability: string, request: Envelope, outcome: string): void;
}
