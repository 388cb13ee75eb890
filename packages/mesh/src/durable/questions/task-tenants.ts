import { BoundedMap, isMeshError } from "@plexus/core";
import type { Session } from "../../session.ts";

const MAX_KEPT = 10_000;

/** Looks up a question's tenant from its waiting task, because earlier releases store no tenant with the question. */
export class TaskTenants {
  readonly #session: Session;
  readonly #known = new BoundedMap<string, string | undefined>(MAX_KEPT);

  constructor(session: Session) {
    this.#session = session;
  }

  /** Returns a task's tenant. Undefined if it has none, has ended, is a call or is not readable. Rejects if the broker does not answer. */
  async of(task: string | undefined): Promise<string | undefined> {
    if (task === undefined) return undefined;
    if (this.#known.has(task)) return this.#known.get(task);
    let tenant: string | undefined;
    try {
      ({ tenant } = await this.#session.tasks.open(task).status());
    } catch (error) {
      const unknowable = ["NO_TASK", "INVALID_INPUT", "UNAUTHORIZED", "FORGOTTEN"] as const;
      if (!unknowable.some((code) => isMeshError(error, code))) throw error;
    }
    this.#known.set(task, tenant);
    return tenant;
  }
}
