import { countVotes, fitsTerms, type VoteCount } from "./count.ts";
import { seatsOf, type Motion, type Seat, type SignedBallot } from "./records.ts";

/** What the seats hold, by voter: a ballot, or why the thing there does not count. */
export type Filled = ReadonlyMap<string, SignedBallot | string>;

/** A count, with the judge's word if it has no winner. */
export interface Folded extends Omit<VoteCount, "reason"> {
  readonly reason: VoteCount["reason"] | "judge";
}

/** What the ballots of a motion come to, in whatever order they have arrived. */
export function foldBallots(motion: Motion, filled: Filled): Folded {
  const answerOf = ({ voter }: Seat): unknown => {
    const held = filled.get(voter);
    return typeof held === "object" ? held.answer : undefined;
  };
  const votes = motion.seats
    .map((seat) => ({ answer: answerOf(seat), weight: seat.weight }))
    .filter(({ answer }) => answer !== undefined);
  const missing = motion.seats.filter(({ voter }) => !filled.has(voter));
  const count = countVotes(
    motion,
    votes,
    missing.map(({ weight }) => weight),
  );
  const ruling = (motion.judge && answerOf(motion.judge)) ?? undefined;
  if (count.value !== undefined || ruling === undefined) return count;
  return { ...count, value: ruling, reason: "judge" };
}

/** What an answer for this seat must fit: a judge names one choice under any rule. */
export function termsFor(motion: Motion, voter: string): Pick<Motion, "rule" | "choices"> {
  return voter === motion.judge?.voter ? { rule: "majority", choices: motion.choices } : motion;
}

/** Who must have signed a ballot; undefined: an asker. */
export function ownSigner(motion: Motion, { voter, answer }: SignedBallot): string | undefined {
  if (answer === undefined) return undefined;
  return seatsOf(motion).find((seat) => seat.voter === voter)?.signer;
}

/** Why a ballot does not count, apart from its signature; undefined: it does. */
export function flawOf(motion: Motion, digest: string, ballot: SignedBallot): string | undefined {
  const { voter, answer, signer, at } = ballot;
  if (ballot.motion !== digest) return "it belongs to another decision";
  if (!seatsOf(motion).some((seat) => seat.voter === voter)) return "its voter has no seat";
  if (answer === undefined) return undefined;
  if (signer !== (ownSigner(motion, ballot) ?? signer)) return "it is not signed by its voter";
  if (at > motion.deadline && voter !== motion.judge?.voter) return "it is late";
  return fitsTerms(termsFor(motion, voter), answer) ? undefined : "its answer is no choice";
}
