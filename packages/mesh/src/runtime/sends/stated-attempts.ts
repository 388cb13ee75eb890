import { warnOnce, type WarningLog } from "@plexus/core";

/**
 * Work that states `retry.attempts` without `wait` does not wait out outages, and neither does what
 * it starts. This warns of the consequences that its author is unlikely to want.
 */
export class StatedAttempts {
  readonly #work: () => string;
  readonly #log: WarningLog;
  /** The names of the submitted tasks that the handler has not awaited, by id. */
  readonly #unawaited = new Map<string, string>();

  /** @param work returns `agent.capability` */
  constructor(work: () => string, log: WarningLog) {
    this.#work = work;
    this.#log = log;
  }

  warn(consequence: string): void {
    warnOnce(
      this.#log,
      `${this.#work()} sets retry.attempts without retry.wait, so ${consequence}`,
    );
  }

  /** Notes a task whose own policy leaves it to its submitter whether it waits. */
  submitted(id: string, name: string): void {
    this.#unawaited.set(id, name);
  }

  awaited(id: string): void {
    this.#unawaited.delete(id);
  }

  /** Call it when the handler has succeeded. */
  returned(): void {
    for (const name of this.#unawaited.values())
      this.warn(
        `its task ${name}, which it does not await, becomes a dead letter while a service is down. Give that task retry: { wait: "1d" } to let it wait, or wait: 0 if it must not`,
      );
  }
}
