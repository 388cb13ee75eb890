import { checkAuditEvent, type AuditEvent } from "@plexus/core";
import type { Session } from "../session.ts";

/** The audit trail of a mesh. */
export class MeshAudit {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Adds an entry, if this process audits. It is stored a moment later, at the latest by `close()`. Throws `INVALID_INPUT`. */
  record(event: AuditEvent): void {
    checkAuditEvent(event);
    const { audit } = this.#session.requireOpen();
    if (event.outcome === "refused") audit?.refuse(event);
    else audit?.record(event);
  }
}
