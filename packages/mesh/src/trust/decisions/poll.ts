import {
  MeshError,
  jsonDigest,
  quote,
  type ClosedDecision,
  type DecisionProof,
  type DecisionRecord,
} from "@plexus/core";
import {
  Closing,
  Motion,
  SignedBallot,
  Takeover,
  checkProof,
  closedDecision,
  decisionOf,
  flawOf,
  foldBallots,
  isBareKey,
  isSigned,
  ownSigner,
  seatsOf,
  signTogether,
  type Seat,
  type Signed,
} from "@plexus/core/decisions";
import type { StoredMessage } from "../../transport/jetstream/stored-message.ts";
import { recordIn, type BallotBox } from "./ballot-box.ts";
import { keys } from "./keys.ts";

/** A voter's response. If there is no `answer`, `why` explains its absence. */
export type VoterReply = Pick<SignedBallot, "answer" | "why" | "by">;

type Unsigned = Omit<SignedBallot, "signer" | "signature">;

/** Limited because ballots that share a signature each carry the digests of all the others. */
const MAX_SIGNED_TOGETHER = 8;

/** One decision's records in the stream. Only stored ballots are counted, and records from other processes are verified. */
export class Poll {
  readonly motion: Motion;
  readonly digest: string;
  readonly filled = new Map<string, SignedBallot | string>();
  /** Whether the answer of a voter that signs for itself matches the asker's schema. */
  accepts: (ballot: SignedBallot) => boolean = () => true;
  readonly #box: BallotBox;
  readonly #askers: Set<string>;
  /** When the record that opened the decision was stored, by the broker's clock. */
  #openedAt: number | undefined;
  #batch: { ballots: Unsigned[]; signed: Promise<SignedBallot[]> } | undefined;

  constructor(box: BallotBox, motion: Motion) {
    this.#box = box;
    this.motion = motion;
    this.digest = jsonDigest(motion);
    this.#askers = new Set([motion.signer]);
  }

  /**
   * Creates a poll from the stored record that opened it. Throws `UNTRUSTED` unless that has a trusted signature and matches its subject.
   */
  static of(box: BallotBox, stored: StoredMessage): Poll {
    const motion = recordIn(stored, Motion);
    const expected = motion && `${motion.mesh}.ballot.${keys.motion(motion.topic, motion.id)}`;
    if (motion && expected === stored.subject && box.isDeciders(motion, motion.topic))
      return new Poll(box, motion);
    throw new MeshError(
      "UNTRUSTED",
      `The question on ${stored.subject} has no signature that this process trusts.`,
    );
  }

  /** Reads the decision's current state from the stream. Throws `UNTRUSTED` if its closing record fails verification. */
  async read(): Promise<DecisionRecord> {
    const closing = await this.#box.read(keys.closing(this));
    if (closing) return this.#closedBy(closing);
    await this.readSeats();
    return decisionOf(this.motion, this.filled);
  }

  async readSeats(seats = seatsOf(this.motion)): Promise<void> {
    const empty = seats.filter(({ voter }) => !this.filled.has(voter));
    await Promise.all(
      empty.map(async (seat) => {
        const stored = await this.#box.read(keys.seat(this, seat));
        if (stored) this.filled.set(seat.voter, await this.#examine(seat, stored));
      }),
    );
  }

  /** Registers this process as one that conducts the decision, in addition to the process that opened it. */
  async takeOver(): Promise<void> {
    const { name } = this.#box.signer;
    if (isBareKey(name) && !this.#askers.has(name)) {
      await this.#box.put(
        keys.takeover(this, name),
        this.#box.sign({ kind: "takeover", motion: this.digest }),
      );
    }
    this.#askers.add(name);
  }

  /** Signs and stores a voter's ballot. If that voter already has a stored ballot, the stored one counts instead. */
  async fill(seat: Seat, said: VoterReply, at = Date.now()): Promise<void> {
    const { voter } = seat;
    const ballot = await this.#sign({ kind: "ballot", motion: this.digest, voter, ...said, at });
    const earlier = await this.#box.putOrRead(keys.seat(this, seat), ballot, this.motion);
    this.filled.set(voter, earlier ? await this.#examine(seat, earlier) : ballot);
  }

  /** Closes the poll with the ballots cast so far. If another asker has already closed it, returns that result. */
  async close(): Promise<ClosedDecision> {
    const ballots = this.#ballots();
    const closing = this.#box.sign({
      kind: "closing",
      motion: this.digest,
      id: this.motion.id,
      ballots: ballots.map(({ signature }) => signature),
      spoiled: [...this.filled].flatMap(([voter, why]) =>
        typeof why === "string" ? [{ voter, why }] : [],
      ),
      askers: Array.from(this.#askers),
      value: foldBallots(this.motion, this.filled).value,
    });
    const earlier = await this.#box.putOrRead(keys.closing(this), closing, this.motion);
    return earlier ? this.#closedBy(earlier) : closedDecision(this.#proof(ballots, closing));
  }

  /** Signing is the largest cost of a decision, so the answers of one turn of the event loop share a signature. */
  async #sign(ballot: Unsigned): Promise<SignedBallot> {
    if (!this.#batch || this.#batch.ballots.length === MAX_SIGNED_TOGETHER) {
      const ballots: Unsigned[] = [];
      const signed = this.#box.endOfTurn().then(() => {
        this.#batch = undefined;
        return signTogether(this.#box.signer, ballots);
      });
      this.#batch = { ballots, signed };
    }
    const place = this.#batch.ballots.push(ballot) - 1;
    return (await this.#batch.signed)[place]!;
  }

  #ballots(): SignedBallot[] {
    return seatsOf(this.motion)
      .map(({ voter }) => this.filled.get(voter))
      .filter((held) => typeof held === "object");
  }

  #proof(ballots: SignedBallot[], closing: Closing): DecisionProof {
    const roots = Object.values(this.#box.verifier?.directory.roots ?? {});
    return { format: 1, motion: this.motion, ballots, closing, roots };
  }

  async #closedBy(stored: StoredMessage): Promise<ClosedDecision> {
    const closing = recordIn(stored, Closing);
    let problems: readonly string[] = ["No asker has signed its closing record."];
    if (closing && (await this.#isAskers(closing))) {
      await this.readSeats();
      const ballots = this.#ballots().filter(({ signature }) =>
        closing.ballots.includes(signature),
      );
      const check = checkProof(this.#proof(ballots, closing), {
        directory: this.#box.verifier?.directory,
      });
      if (check.valid) return check.decision;
      ({ problems } = check);
    }
    const text = `Decision ${quote(this.motion.id)} does not hold. ${problems.join(" ")}`;
    throw new MeshError("UNTRUSTED", text, { details: { problems } });
  }

  async #examine(seat: Seat, stored: StoredMessage): Promise<SignedBallot | string> {
    const { motion } = this;
    const ballot = recordIn(stored, SignedBallot);
    if (ballot?.voter !== seat.voter) return "it is no ballot of this voter";
    const flaw = flawOf(motion, this.digest, ballot);
    if (flaw) return flaw;
    const forged = "it is forged or changed";
    if (!ownSigner(motion, ballot)) return (await this.#isAskers(ballot)) ? ballot : forged;
    if (!isSigned(ballot, this.#box.verifier)) return forged;
    if (!this.accepts(ballot)) return "its answer does not match the schema";
    if (seat === motion.judge) return ballot;
    // Judge lateness by the broker's clock, because a voter can write any time on its ballot.
    this.#openedAt ??= (await this.#box.read(keys.motion(motion.topic, motion.id)))?.storedAt ?? 0;
    return stored.storedAt - this.#openedAt > motion.deadline - motion.at ? "it is late" : ballot;
  }

  async #isAskers(record: Signed): Promise<boolean> {
    const { signer } = record;
    if (!this.#box.isDeciders(record, this.motion.topic)) return false;
    if (isBareKey(signer) && !this.#askers.has(signer)) {
      const stored = await this.#box.read(keys.takeover(this, signer));
      const takeover = stored && recordIn(stored, Takeover);
      if (takeover?.signer !== signer || takeover.motion !== this.digest) return false;
      if (!isSigned(takeover, undefined)) return false;
    }
    this.#askers.add(signer);
    return true;
  }
}
