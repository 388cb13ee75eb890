// PBFT §4.2: pre-prepare and prepare order batches within a view, and commit makes the order survive a view change.
import { quorum } from "./group.ts";
import type { Slot } from "./log.ts";
import type { Member } from "./member.ts";
import { BATCH_BYTES, BATCH_REQUESTS, bytesIn, matches } from "./messages.ts";
import type {
  Claim,
  Commit,
  Contents,
  Decision,
  PrePrepare,
  Prepare,
  Proposal,
  Request,
} from "./messages.ts";
import { byPrimary, provesCommitted } from "./proofs.ts";
import { idOf } from "./sessions.ts";

/** On the primary, proposes the waiting requests under the next free sequence number. Returns false if it has proposed nothing. */
export function propose(
  self: Member,
  executed: number,
  waiting: ReadonlyMap<string, Request>,
): boolean {
  const { log, notary } = self;
  if (waiting.size === 0 || !log.active || !self.isPrimary) return false;
  const underWay: Slot[] = [];
  let seq = executed + 1;
  for (; ; seq++) {
    if (underWay.length === self.group.pipeline || !self.inWindow(seq)) return false;
    const slot = log.slot(seq);
    if (!slot.committed && slot.accepted?.view !== log.view) break;
    underWay.push(slot);
  }
  const ordered = new Set(underWay.flatMap((slot) => slot.batch ?? []).map(idOf));
  const batch: Request[] = [];
  for (const [id, request] of waiting) {
    if (ordered.has(id)) continue;
    if (batch.length === BATCH_REQUESTS || bytesIn(batch) + request.operation.length > BATCH_BYTES)
      break;
    batch.push(request);
  }
  if (batch.length === 0) return false;
  const digest = notary.digest(batch);
  const prePrepare = notary.sign({ type: "pre-prepare", view: log.view, seq, digest });
  self.record({ type: "batch", seq, digest, batch });
  self.effects.send({ type: "proposal", prePrepare, batch });
  accept(self, prePrepare);
  return true;
}

/**
 * Accepts a proposal if it meets the paper's four conditions: watermarks, no other pre-prepare for v and n, signatures and digest, view.
 */
export function onProposal(self: Member, proposal: Proposal): void {
  const { prePrepare, batch } = proposal;
  const { view, seq, digest } = prePrepare;
  if (!self.inWindow(seq) || bytesIn(batch) > BATCH_BYTES) return;
  const slot = self.log.slot(seq);
  if (slot.accepted && slot.accepted.view >= view) return;
  if (self.notary.digest(batch) !== digest || !byPrimary(self, prePrepare)) return;
  if (!batch.every((request) => self.notary.verify(request))) return;
  if (self.votesIn(view)) {
    self.record({ type: "batch", seq, digest, batch });
    accept(self, prePrepare);
  } else slot.overheard = proposal;
}

/** Binds this replica to one batch for the pre-prepare's view and sequence number, and votes for it. */
export function accept(self: Member, prePrepare: PrePrepare): void {
  self.record({ type: "accepted", seq: prePrepare.seq, prePrepare });
  vote(self, self.log.slot(prePrepare.seq));
}

/** Casts the votes that follow from the log and are not cast yet. After a restart, these are the same votes again. */
export function vote(self: Member, slot: Slot): void {
  const { accepted } = slot;
  if (!accepted || !self.votesIn(accepted.view)) return;
  const { view, seq, digest } = accepted;
  const { notary, effects } = self;

  // The primary's pre-prepare is its prepare.
  if (!self.isPrimary && slot.prepares.get(notary.name)?.view !== view) {
    const prepare = notary.sign({ type: "prepare", view, seq, digest });
    slot.prepares.set(notary.name, prepare);
    effects.send(prepare);
  }

  // The paper's predicate prepared(m, v, n, i): a quorum has voted for this batch in this view.
  if (slot.prepared?.prePrepare.view !== view) {
    const prepares = matching(slot.prepares, accepted).filter(({ from }) => from !== accepted.from);
    if (1 + prepares.length < quorum(self.group)) return;
    self.record({ type: "prepared", seq, proof: { prePrepare: accepted, prepares } });
  }

  if (slot.commits.get(notary.name)?.view !== view) {
    const commit = notary.sign({ type: "commit", view, seq, digest });
    effects.send(commit);
    countCommit(self, slot, commit);
  }
}

export function onPrepare(self: Member, prepare: Prepare): void {
  if (!self.inWindow(prepare.seq) || prepare.view < self.log.view) return;
  const slot = self.log.slot(prepare.seq);
  if (slot.prepared?.prePrepare.view === prepare.view) return;
  if (!isNewVote(slot.prepares, prepare) || !self.authentic(prepare)) return;
  slot.prepares.set(prepare.from, prepare);
  vote(self, slot);
}

export function onCommit(self: Member, commit: Commit): void {
  if (!self.inWindow(commit.seq)) return;
  const slot = self.log.slot(commit.seq);
  if (!slot.committed && isNewVote(slot.commits, commit) && self.authentic(commit))
    countCommit(self, slot, commit);
}

/**
 * Counts a commit vote towards the paper's committed-local(m, v, n, i), but does not require that i has prepared or is in view v: a quorum
 * of commits alone implies committed(m, v, n). So a replica that has left a view too early still follows the others.
 */
function countCommit(self: Member, slot: Slot, commit: Commit): void {
  slot.commits.set(commit.from, commit);
  const commits = matching(slot.commits, commit);
  if (slot.committed || commits.length < quorum(self.group)) return;
  const { seq } = commit;
  self.record({ type: "committed", seq, commits });
  if (slot.overheard) onContents(self, { type: "contents", seq, batch: slot.overheard.batch });
}

export function onDecision(self: Member, { commits }: Decision): void {
  const seq = commits[0]?.seq ?? 0;
  if (!self.inWindow(seq) || self.log.slot(seq).committed) return;
  if (provesCommitted(self, commits)) self.record({ type: "committed", seq, commits });
}

export function onContents(self: Member, { seq, batch }: Contents): void {
  const slot = self.log.slots.get(seq);
  if (!slot || slot.batch) return;
  const digest = self.notary.digest(batch);
  if (digest === slot.digest) self.record({ type: "batch", seq, digest, batch });
}

function isNewVote(votes: ReadonlyMap<string, Claim>, { from, view }: Prepare | Commit): boolean {
  return view > (votes.get(from)?.view ?? -1);
}

function matching<Vote extends Claim>(votes: ReadonlyMap<string, Vote>, claim: Claim): Vote[] {
  return [...votes.values()].filter((one) => matches(one, claim));
}
