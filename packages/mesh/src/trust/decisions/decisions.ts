import { randomUUID } from "node:crypto";
import {
  MeshError,
  currentWork,
  jsonDigest,
  canceledError,
  canonicalJson,
  isMeshError,
  onAbort,
  raceSignal,
  traceOrigin,
  type ClosedDecision,
  type DecideOptions,
  type Work,
} from "@plexus/core";
import { termsFor, weightOf, type Motion, type SignedBallot } from "@plexus/core/decisions";
import { nowMs } from "../../base/clock.ts";
import { owningTenant } from "../../runtime/handler-context.ts";
import { aboutWhom, validateKey } from "../../base/key.ts";
import { closedError } from "../../runtime/retry-until-decided.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import { normalised, revived } from "./answers.ts";
import { BallotBox } from "./ballot-box.ts";
import { runVote, type Asking } from "./run-vote.ts";
import { keys } from "./keys.ts";
import { Poll } from "./poll.ts";
import { TrackRecords } from "./track-records.ts";
import { assertSameTerms, durationOf, termsOf, type Terms } from "./terms.ts";
import type { Reach } from "./voters.ts";

/** A call or model request times out slightly before its handler's deadline, so allow this margin. */
const LAST_MOMENT_MS = 100;

/** The decisions that one connection asks for. */
export class Decisions extends BallotBox {
  readonly standings: TrackRecords = new TrackRecords(this);
  readonly #running = new Set<AbortController>();
  readonly #closing: () => boolean;

  constructor(runtime: Runtime, closing: () => boolean) {
    super(runtime);
    this.#closing = closing;
  }

  /** Implements `mesh.decide`. @param reach gives access to agents and people; not needed if all voters are functions */
  async decide(question: unknown, options: DecideOptions, reach?: Reach): Promise<ClosedDecision> {
    const terms = termsOf(this.runtime, question, options);
    this.assertCanDecide(terms.topic);
    const stop = new AbortController();
    const { signal } = stop;
    const work = currentWork();
    const scope = work.request?.ended ? undefined : work.request;
    const leaveScope = scope?.onCancel((reason) => stop.abort(reason));
    if (scope?.canceled) stop.abort(scope.canceled);
    const unlisten = onAbort(options.signal, () =>
      stop.abort(
        canceledError("The asker no longer waits for the decision.", {
          cause: options.signal?.reason,
        }),
      ),
    );
    const isOwnFault = (error: unknown): boolean =>
      !this.runtime.link.connected ||
      this.#closing() ||
      (isMeshError(error, "TIMEOUT") &&
        nowMs() + LAST_MOMENT_MS >= (scope?.deadlineMs ?? Infinity));
    this.#running.add(stop);
    try {
      signal.throwIfAborted();
      const decision = await raceSignal(
        this.#hold(work, terms, { reach, question, options, signal, isOwnFault }),
        signal,
      );
      const key = canonicalJson(decision.value);
      const chosen = terms.choices?.findIndex((choice) => canonicalJson(choice) === key) ?? -1;
      const value = options.choices?.[chosen] ?? revived(options.schema, decision.value);
      return { ...decision, value } as ClosedDecision;
    } finally {
      this.#running.delete(stop);
      unlisten();
      leaveScope?.();
    }
  }

  override close(): void {
    for (const stop of this.#running) stop.abort(closedError());
    super.close();
  }

  async #hold(
    work: Work,
    terms: Terms,
    asking: Asking,
    id = asking.options.id,
  ): Promise<ClosedDecision> {
    const ownId =
      id !== undefined && id === asking.options.id ? tenantsDecision(work, id) : undefined;
    if (ownId && (await this.read(keys.motion(terms.topic, ownId))))
      return this.#hold(work, terms, asking, ownId);
    const motion = await this.#motion(work, terms, asking.options, validateKey(id ?? newId()));
    const earlier = await this.putOrRead(keys.motion(motion.topic, motion.id), motion, motion);
    const poll = earlier ? Poll.of(this, earlier) : new Poll(this, motion);
    if (![undefined, owningTenant(work)].includes(poll.motion.origin["tenant"])) {
      if (ownId) return this.#hold(work, terms, asking, ownId);
      throw new MeshError("DUPLICATE", `Another tenant has the decision ${motion.id}.`);
    }
    poll.accepts = (ballot) => isNormal(motion, ballot, asking.options);
    if (earlier) {
      assertSameTerms(poll.motion, terms);
      const found = await poll.read();
      if (found.proof) return found as ClosedDecision;
      await poll.takeOver();
    }
    return runVote(poll, asking);
  }

  async #motion(work: Work, terms: Terms, options: DecideOptions, id: string): Promise<Motion> {
    const ms = durationOf(options);
    const from = {
      ...traceOrigin(work),
      tenant: owningTenant(work),
      ...(options.thread !== undefined && { thread: validateKey(options.thread) }),
      ...(options.about !== undefined && { about: aboutWhom(options.about) }),
    };
    const origin = Object.fromEntries(
      Object.entries(from).filter(([, value]) => typeof value === "string"),
    ) as Motion["origin"];
    const standing = terms.rule === "weighted" ? await this.standings.recent(terms.topic) : [];
    const seats = terms.seats.map((seat) => ({
      ...seat,
      weight: weightOf(standing, seat.voter, options.floor),
    }));
    const { mesh } = this.runtime.subjects;
    const at = Date.now();
    return this.sign(
      { kind: "motion", mesh, id, nonce: randomUUID(), ...terms, seats, deadline: at + ms, origin },
      at,
    );
  }
}

/** The id under which the running work's tenant decides if another tenant has taken `id`. */
export function tenantsDecision(work: Work, id: string): string {
  return jsonDigest([owningTenant(work), id]).slice(0, 26);
}

/** True if a voter's signed answer is already normalised. The asker cannot change it without breaking the signature. */
function isNormal(
  motion: Motion,
  { voter, answer }: SignedBallot,
  { schema, choices }: DecideOptions,
): boolean {
  if (schema === undefined || choices !== undefined) return true;
  try {
    const form = { rule: termsFor(motion, voter).rule, schema };
    return canonicalJson(normalised(form, revived(schema, answer))) === canonicalJson(answer);
  } catch {
    return false;
  }
}
