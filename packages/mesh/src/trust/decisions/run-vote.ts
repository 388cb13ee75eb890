import { setMaxListeners } from "node:events";
import {
  canceledError,
  isMeshError,
  onAbort,
  quote,
  withoutSecrets,
  type ClosedDecision,
  type DecideOptions,
  type DecisionVote,
} from "@plexus/core";
import { decisionOf, foldBallots, termsFor, type Seat } from "@plexus/core/decisions";
import { MAX_WHY } from "./answers.ts";
import type { Poll, VoterReply } from "./poll.ts";
import { askVoter, type Reach } from "./voters.ts";

/** The asker's inputs to a poll. */
export interface Asking {
  readonly reach: Reach | undefined;
  readonly question: unknown;
  readonly options: DecideOptions;
  /** Fires when the asker gives up. */
  readonly signal: AbortSignal;
  /** True if a failure was caused by the asker, in which case it must not be recorded against the voter. */
  readonly isOwnFault: (error: unknown) => boolean;
}

const UNNEEDED = canceledError("The decision no longer needs this answer.");
const SILENT: VoterReply = { why: "no answer before the deadline" };
/** Time allowed, after the deadline, to fetch answers that people gave in time while no asker was running. */
const FETCH_MS = 5_000;

/** Runs a vote: asks the voters that have not voted yet, then the judge if no answer has won, and closes the poll. */
export async function runVote(poll: Poll, asking: Asking): Promise<ClosedDecision> {
  const { motion, filled } = poll;
  const { options, signal } = asking;
  const undo: (() => Promise<unknown>)[] = [];
  const full = (seats: Seat[]): boolean => seats.every(({ voter }) => filled.has(voter));

  /** Asks voters until `enough()` is true. At the deadline, stores empty ballots for the rest, so that the broker refuses late ballots. */
  async function round(
    seats: Seat[],
    deadline: number,
    enough: () => boolean,
    votes?: readonly DecisionVote[],
  ): Promise<void> {
    signal.throwIfAborted();
    if (enough()) return;
    const { promise: done, resolve, reject } = Promise.withResolvers<void>();
    const over = new AbortController();
    setMaxListeners(0, over.signal);
    const awaited = new Set(seats.filter(({ voter }) => !filled.has(voter)));
    let counting = false;
    let thinking = 0;
    const leftMs = deadline - Date.now();

    async function record(
      seat: Seat,
      said: VoterReply | undefined,
      at = Date.now(),
    ): Promise<void> {
      if (!awaited.delete(seat)) return;
      if (said === undefined) await poll.readSeats([seat]);
      if (!filled.has(seat.voter))
        await poll.fill(
          seat,
          at > deadline ? SILENT : (said ?? { why: "it has cast no ballot" }),
          at,
        );
      // Count the votes only once for all ballots that the broker confirms together.
      if (counting) return;
      counting = true;
      await Promise.resolve();
      counting = false;
      if (enough()) resolve();
    }

    async function ask(seat: Seat): Promise<void> {
      const voter = seat === motion.judge ? options.judge! : options.voters[seat.voter]!;
      if (leftMs <= 0 && !("person" in voter)) return record(seat, SILENT);
      const { rule, choices } = termsFor(motion, seat.voter);
      thinking++;
      const reply = await askVoter(asking.reach, voter, {
        poll,
        question: asking.question,
        form: { rule, choices, schema: options.schema },
        context: { id: motion.id, voter: seat.voter, signal: over.signal, ...(votes && { votes }) },
        deadline,
        atEnd: (one) => undo.push(one),
      }).catch((error: unknown) => {
        if (!awaited.has(seat)) return undefined;
        if (asking.isOwnFault(error)) throw error;
        return { why: failureText(error), at: Date.now() };
      });
      thinking--;
      if (reply?.at === undefined) return record(seat, reply);
      const { at, ...said } = reply;
      return record(seat, said, at);
    }

    const timer = setTimeout(
      () => {
        for (const seat of awaited) record(seat, SILENT).catch(reject);
      },
      leftMs > 0 ? leftMs : FETCH_MS,
    );
    const unlisten = onAbort(signal, () => {
      awaited.clear();
      reject(signal.reason);
    });
    try {
      for (const seat of awaited) ask(seat).catch(reject);
      await done;
    } finally {
      clearTimeout(timer);
      unlisten();
      awaited.clear();
      if (thinking > 0) over.abort(UNNEEDED);
    }
  }

  const { seats, judge, deadline } = motion;
  await round(seats, deadline, () => full(seats) || (options.early !== false && isSettled(poll)));
  if (judge && foldBallots(motion, filled).value === undefined) {
    const { votes } = decisionOf(motion, filled);
    await round([judge], Date.now() + deadline - motion.at, () => full([judge]), votes);
  }
  const decision = await poll.close();
  if (undo.length > 0) await Promise.allSettled(undo.map((one) => one())); // a question that cannot be withdrawn expires
  return decision;
}

/** True if the poll may end early. With a judge, a poll without a winner continues, so that the judge sees all answers. */
function isSettled({ motion, filled }: Poll): boolean {
  if (filled.size === 0) return false;
  const { certain, value } = foldBallots(motion, filled);
  return certain && (value !== undefined || motion.judge === undefined);
}

function failureText(error: unknown): string {
  const { message } = error instanceof Error ? error : { message: quote(error) };
  return withoutSecrets(isMeshError(error) ? `${error.code}: ${message}` : message).slice(
    0,
    MAX_WHY,
  );
}
