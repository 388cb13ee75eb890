import {
  BallotPaper,
  MeshError,
  currentWork,
  jsonDigest,
  quote,
  raceSignal,
  token,
  type DecisionRecord,
} from "@plexus/core";
import { seatsOf, termsFor, weightOf, type Standing } from "@plexus/core/decisions";
import { z } from "zod";
import { explained } from "../trust/decisions/answers.ts";
import { recordIn, topicOf } from "../trust/decisions/ballot-box.ts";
import { keys } from "../trust/decisions/keys.ts";
import { Poll } from "../trust/decisions/poll.ts";
import { rightAnswer } from "../trust/decisions/right-answer.ts";
import { DEFAULT_TOPIC } from "../trust/decisions/terms.ts";
import { validateKey } from "../base/key.ts";
import type { Session } from "../session.ts";
import { mayList, mayName } from "../runtime/handler-context.ts";
import { tenantsDecision } from "../trust/decisions/decisions.ts";
import { ignoring } from "../base/expected-errors.ts";

interface Abortable {
  readonly signal?: AbortSignal | undefined;
}

/** Options for finding a decision. */
export interface FindDecisionOptions extends Abortable {
  /** The topic to search. Default: all topics. */
  readonly topic?: string | undefined;
}

/** Options of {@link MeshDecisions.list}. */
export interface ListDecisionsOptions extends FindDecisionOptions {
  /** Only the closed decisions of this thread. */
  readonly thread?: string | undefined;
  /** Lists only the closed decisions that were made while handling the task or call with this id. */
  readonly handled?: string | undefined;
  /** The most decisions to return. Default 20, at most 1,000. */
  readonly limit?: number | undefined;
}

/** A voter's weight in a topic. `right` and `wrong` count the voter's outcomes, with less weight for older outcomes. */
export interface VoterWeight {
  readonly voter: string;
  readonly weight: number;
  readonly right: number;
  readonly wrong: number;
}

/** A reported outcome, with the weight of each voter after the report. */
export interface WeightChange {
  readonly decision: string;
  readonly answer: unknown;
  readonly by: string;
  readonly at: number;
  readonly voters: readonly { voter: string; right: boolean; weight: number }[];
}

/** Errors for which `list` skips a decision. UNAUTHORIZED: only roles that decide or vote in the topic may read a person's key. */
const UNLISTED = ["UNTRUSTED", "NO_DECISION", "FORGOTTEN", "UNAUTHORIZED"] as const;
const Named = z.object({
  id: z.string().max(1_024),
  origin: z.record(z.string(), z.string()).optional(),
});

/** The decisions of a mesh, and the weights of their voters. */
export class MeshDecisions {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** The name that this process signs with: the name in its identity, or else a key that lasts as long as this connection. */
  get signer(): string {
    return this.#session.decisions.signer.name;
  }

  /** Reads and verifies a decision. Rejects with `NO_DECISION`, or with `UNTRUSTED` if its records fail verification. */
  get(id: string, { topic, signal }: FindDecisionOptions = {}): Promise<DecisionRecord> {
    return raceSignal(
      this.#find(id, topic).then((poll) => poll.read()),
      signal,
    );
  }

  /** Lists decisions, newest first. Omits those whose records fail verification, and in a tenant's work those of others. */
  async list(options: ListDecisionsOptions = {}): Promise<DecisionRecord[]> {
    const { thread, handled, signal } = options;
    const topic = options.topic === undefined ? "*" : token("Topic", options.topic);
    const isNamed = (thread ?? handled) !== undefined;
    const key = isNamed ? keys.closings(topic, thread, handled) : keys.motion(topic);
    const work = currentWork();
    const { tenant } = work;
    const newest = this.#session.decisions.newest(key, limitOf(options), (stored) => {
      const named = recordIn(stored, Named);
      // Skip other tenants' decisions here where possible, so that they take up none of the limit.
      if (tenant && named?.origin && named.origin["tenant"] !== tenant) return undefined;
      return named && { id: named.id, topic: topicOf(stored.subject) };
    });
    const isShown = isNamed ? mayName : mayList;
    const found: DecisionRecord[] = [];
    for (const one of await raceSignal(newest, signal)) {
      const reading = this.#poll(one.id, one.topic).then((poll) => poll?.read());
      const decision = await raceSignal(reading, signal).catch(ignoring(...UNLISTED));
      if (decision && isShown(work, decision.origin["tenant"])) found.push(decision);
    }
    return found;
  }

  /**
   * Signs and stores this process's own ballot. An answer of null abstains. Rejects with `DUPLICATE` if the ballot's voter has already
   * voted, `UNAUTHORIZED` if another signer must sign for that voter, `DEADLINE_EXCEEDED` or `INVALID_INPUT`.
   */
  async cast(
    paper: BallotPaper,
    answer: unknown,
    { why, signal }: Abortable & { readonly why?: string } = {},
  ): Promise<void> {
    const box = this.#session.decisions;
    if (!BallotPaper.safeParse(paper).success) {
      throw new MeshError(
        "INVALID_INPUT",
        "cast() takes the BallotPaper that a voter with a signer is called with.",
      );
    }
    const { motion, voter } = paper;
    const seat = seatsOf(motion).find((one) => one.voter === voter);
    const which = `Seat ${quote(voter)} of decision ${quote(motion.id)}`;
    if (seat?.signer !== this.signer)
      throw new MeshError("UNAUTHORIZED", `${which} is not for ${this.signer}.`);
    if (seat !== motion.judge && Date.now() > motion.deadline)
      throw new MeshError("DEADLINE_EXCEEDED", `${which} is past its deadline.`);
    const digest = jsonDigest(motion);
    const said = explained(termsFor(motion, voter), { answer, why });
    const ballot = box.sign({ kind: "ballot", motion: digest, voter, ...said });
    if (
      await raceSignal(box.put(keys.seat({ motion, digest }, seat), ballot, { of: motion }), signal)
    )
      return;
    throw new MeshError("DUPLICATE", `${which} has a ballot already.`);
  }

  /**
   * Reports the right answer of a decision, which updates the voters' weights once. Rejects with `DUPLICATE` if a different answer was
   * reported, and with `INVALID_INPUT` if the answer matches no choice or ballot, unless `allWrong` is set.
   */
  async report(
    id: string,
    answer: unknown,
    options: FindDecisionOptions & { readonly allWrong?: boolean | undefined } = {},
  ): Promise<void> {
    const box = this.#session.decisions;
    const decision = await this.get(id, options);
    const { proof, topic } = decision;
    box.assertCanDecide(topic);
    if (!proof) throw new MeshError("CONFLICT", `Decision ${quote(id)} is still open.`);
    const right = rightAnswer(decision, answer, options.allWrong);
    await raceSignal(box.standings.report(decision, proof.closing.motion, right), options.signal);
    this.#session.audit?.record({ action: "decision.report", target: id, details: { topic } });
  }

  /** Lists the voters' weights in a topic, highest first. A voter without a reported outcome has weight 1. */
  async weights(topic = DEFAULT_TOPIC, { signal }: Abortable = {}): Promise<VoterWeight[]> {
    const { standing } = await raceSignal(
      this.#session.decisions.standings.latest(token("Topic", topic)),
      signal,
    );
    return weighed(standing, standing).toSorted((a, b) => b.weight - a.weight);
  }

  /** Lists the topics that have reported outcomes. */
  async topics({ signal }: Abortable = {}): Promise<string[]> {
    const topics = await raceSignal(this.#session.decisions.topics(keys.report("*")), signal);
    return [...new Set(topics)].toSorted();
  }

  /** Lists the reported outcomes that have changed the weights in a topic, newest first. */
  async history(
    topic = DEFAULT_TOPIC,
    options: Pick<ListDecisionsOptions, "limit" | "signal"> = {},
  ): Promise<WeightChange[]> {
    const reports = this.#session.decisions.standings.history(
      token("Topic", topic),
      limitOf(options),
    );
    return (await raceSignal(reports, options.signal)).map(
      ({ id, answer, signer, at, marks, standing }) => ({
        decision: id,
        answer,
        by: signer,
        at,
        voters: weighed(marks, standing),
      }),
    );
  }

  async #find(id: string, topic: string | undefined): Promise<Poll> {
    const work = currentWork();
    const ownId = tenantsDecision(work, validateKey(id));
    const poll = (await this.#poll(ownId, topic)) ?? (await this.#poll(id, topic));
    if (poll && mayName(work, poll.motion.origin["tenant"])) return poll;
    throw new MeshError(
      "NO_DECISION",
      `There is no decision ${quote(id)}. See which there are: plexus decide list`,
    );
  }

  async #poll(id: string, topic: string | undefined): Promise<Poll | undefined> {
    const box = this.#session.decisions;
    const topics =
      topic === undefined ? await box.topics(keys.motion("*", id)) : [token("Topic", topic)];
    if (topics.length > 1) {
      throw new MeshError(
        "INVALID_INPUT",
        `There is a decision ${quote(id)} in each of ${topics.join(", ")}. Name the topic.`,
      );
    }
    const stored = topics[0] && (await box.read(keys.motion(topics[0], id)));
    return stored ? Poll.of(box, stored) : undefined;
  }
}

function weighed<T extends { voter: string }>(
  voters: readonly T[],
  standing: Standing,
): (T & { weight: number })[] {
  return voters.map((one) => ({ ...one, weight: weightOf(standing, one.voter) }));
}

function limitOf({ limit = 20 }: ListDecisionsOptions): number {
  if (Number.isInteger(limit) && limit >= 1 && limit <= 1_000) return limit;
  throw new MeshError(
    "INVALID_INPUT",
    `limit is a whole number from 1 to 1,000, not ${quote(limit)}.`,
  );
}
