/** The key of the request that alone has opened the breaker. */
interface Cause {
  readonly only?: string | undefined;
}

/** The fleet's shared record of a deployment's breaker. */
export type SharedState = Cause &
  (
    | { readonly state: "closed" }
    | { readonly state: "open" }
    /** One process is making the trial call. */
    | { readonly state: "probing"; readonly by: string }
  );

/** One process's view of the shared breaker record. */
export interface SharedBreaker {
  readonly self: string;
  readonly seen: SharedState;
  /** The revision of `seen`, or 0 if there is no record yet. */
  readonly revision: number;
}

export type BreakerInput =
  /** This process has read a version of the shared record. */
  | { readonly type: "seen"; readonly record: SharedState; readonly revision: number }
  /** The local breaker has opened because of this process's own calls. */
  | ({ readonly type: "opened" } & Cause)
  /** The local breaker has closed because one of this process's calls succeeded. */
  | ({ readonly type: "recovered" } & Cause)
  /** The local breaker is half-open and a call is waiting. That call becomes the trial if the write is accepted. */
  | { readonly type: "due" };

export type BreakerEffect =
  /** Write the record by compare-and-set on `revision`. The stored result comes back as a "seen" input. */
  | { readonly type: "write"; readonly record: SharedState; readonly revision: number }
  /** Open the local breaker, or restart its reset timer. */
  | ({ readonly type: "open" } & Cause)
  | ({ readonly type: "close" } & Cause);

const CLOSED: SharedState = { state: "closed" };

/** The initial state, before any record has been read. */
export function sharedBreaker(self: string): SharedBreaker {
  return { self, seen: CLOSED, revision: 0 };
}

/**
 * The pure state machine by which processes share a deployment's breaker. Each process times the next trial from when it saw the last
 * write, so no clocks are compared. Of the processes whose time has come, one wins the compare-and-set and makes the trial. So there is at
 * most one trial per reset interval, however many processes there are.
 */
export function step(
  now: SharedBreaker,
  input: BreakerInput,
): { readonly next: SharedBreaker; readonly effects: readonly BreakerEffect[] } {
  const write = (record: SharedState) => ({
    next: now,
    effects: [{ type: "write", record, revision: now.revision } as const],
  });
  switch (input.type) {
    case "seen": {
      const { record, revision } = input;
      if (revision <= now.revision) return { next: now, effects: [] };
      const next = { ...now, seen: record, revision };
      if (record.state === "closed")
        return { next, effects: [{ type: "close", ...causeOf(record) }] };
      return mayTry(next)
        ? { next, effects: [] }
        : { next, effects: [{ type: "open", ...causeOf(record) }] };
    }
    case "opened": {
      const { state, only } = now.seen;
      // The breaker was open for one request only, and now a different request fails too, so open it for all requests.
      if (state !== "closed" && only !== undefined && only !== input.only) {
        return write({ state: "open" });
      }
      // Another process is making the trial, and its outcome says more than the failures that opened this breaker.
      if (state !== "closed" && !mayTry(now)) return { next: now, effects: [] };
      return write({ state: "open", ...causeOf(input) });
    }
    case "recovered":
      return now.seen.state === "closed"
        ? { next: now, effects: [] }
        : write({ ...CLOSED, ...causeOf(input) });
    default:
      // Write the claim to the trial call every time, because another process may have claimed the trial since this one last did.
      return write({ state: "probing", by: now.self, ...causeOf(now.seen) });
  }
}

function causeOf({ only }: Cause): Cause {
  return only === undefined ? {} : { only };
}

/** True if this process holds the fleet's single trial call through the half-open breaker. */
function mayTry({ seen, self }: SharedBreaker): boolean {
  return seen.state === "probing" && seen.by === self;
}
