/** Completes the sentence "The work …". Work that "has ended" has failed for good. */
type How = "has succeeded" | "has ended" | "was canceled";

/** Announces that work has ended for good. An abort signal cannot: it also fires in a handover. */
export class WorkEnd {
  /** Undefined until the work has ended. */
  how: How | undefined;
  /** When an execution that follows a failure last got further, in ms since the epoch. */
  progressedAt: number | undefined;
  #listeners: Set<(how: How) => void> | undefined;

  /** True if the work has run to its end. Code that goes on afterwards is independent of it. */
  get hasFinished(): boolean {
    return this.how === "has succeeded" || this.how === "has ended";
  }

  announce(how: How): void {
    if (this.how) return;
    this.how = how;
    this.#listeners?.forEach((listener) => listener(how));
  }

  /** Calls `listener` once the work has ended. Returns a function that removes it. */
  listen(listener: (how: How) => void): () => void {
    if (this.how) listener(this.how);
    else (this.#listeners ??= new Set()).add(listener);
    return () => void this.#listeners?.delete(listener);
  }
}

/** One execution of a task, event, command, node, turn or job. */
export interface WorkExecution {
  readonly signal: AbortSignal;
  readonly workEnd: WorkEnd;
}
