import type { Request } from "./messages.ts";

interface LastReply {
  readonly session: string;
  readonly timestamp: number;
  readonly result: Uint8Array;
}

/** §4.1: the last reply of each session, by client. It is part of the replicated state. */
export type Sessions = Map<
  string,
  {
    /** The highest timestamp of a forgotten session: a request up to it may have been executed. */
    readonly floor: number;
    /** The oldest first. */
    readonly replies: readonly LastReply[];
  }
>;

export function idOf({ from, session, timestamp }: Request): string {
  return `${from} ${session} ${timestamp}`;
}

export function lastReply(sessions: Sessions, request: Request): LastReply | undefined {
  return sessions.get(request.from)?.replies.find(({ session }) => session === request.session);
}

/** True if it has certainly not been executed. Once false, it stays so. */
export function isFresh(sessions: Sessions, request: Request): boolean {
  const last = lastReply(sessions, request)?.timestamp ?? sessions.get(request.from)?.floor ?? 0;
  return request.timestamp > last;
}

/** A client with more than `most` sessions loses its oldest, and never one of another client. */
export function remember(
  sessions: Sessions,
  request: Request,
  result: Uint8Array,
  most: number,
): void {
  const { from, session, timestamp } = request;
  const known = sessions.get(from) ?? { floor: 0, replies: [] };
  const others = known.replies.filter((one) => one.session !== session);
  const replies = [...others, { session, timestamp, result }].toSorted(
    (a, b) => a.timestamp - b.timestamp,
  );
  const floor = replies.length > most ? replies.shift()!.timestamp : known.floor;
  sessions.set(from, { floor, replies });
}
