import type { Checkpoints } from "./checkpoints.ts";
import type { Execution } from "./execution.ts";
import type { Member } from "./member.ts";
import { BATCH_BYTES, bytesIn, type Message, type Status } from "./messages.ts";

const QUIET_TICKS = 10;
/** The most batch bytes resent to one replica per tick, which limits what a Byzantine replica can get by asking. */
const HELP_BYTES = 2 * BATCH_BYTES;

/** Recovers lost messages without a queue: each replica reports its status, and the others resend what it lacks from their logs. */
export class Retransmission {
  readonly #self: Member;
  readonly #execution: Execution;
  readonly #checkpoints: Checkpoints;
  readonly #peerStatuses = new Map<string, Status>();
  #executedBefore: number | undefined;
  #ticks = 0;

  constructor(self: Member, execution: Execution, checkpoints: Checkpoints) {
    this.#self = self;
    this.#execution = execution;
    this.#checkpoints = checkpoints;
  }

  onStatus(status: Status): void {
    const known = this.#peerStatuses.get(status.from);
    if ((!known || status.at > known.at) && this.#self.authentic(status))
      this.#peerStatuses.set(status.from, status);
  }

  tick(now: number): void {
    for (const status of this.#peerStatuses.values()) {
      let bytes = 0;
      for (const message of this.#lacking(status)) {
        this.#self.effects.send(message, status.from);
        if ("batch" in message) bytes += bytesIn(message.batch);
        if (bytes >= HELP_BYTES) break;
      }
    }
    this.#peerStatuses.clear();
    this.#report(now);
  }

  #report(at: number): void {
    const { log, notary, effects } = this.#self;
    const { executed, waiting } = this.#execution;
    const stuck = executed === (this.#executedBefore ?? executed);
    this.#executedBefore = executed;
    if (this.#ticks++ % QUIET_TICKS !== 0 && !(stuck && waiting.size > 0)) return;
    const missing = [...log.slots].flatMap(([seq, { digest, batch }]) =>
      digest && !batch ? { seq, digest } : [],
    );
    const { view, active, low: stable } = log;
    effects.send(
      notary.sign({ type: "status", at, view, active, stable, executed, stuck, missing }),
    );
  }

  *#lacking(peer: Status): Generator<Message> {
    const self = this.#self;
    const { log } = self;
    const behind = peer.view < log.view || (peer.view === log.view && !peer.active);
    if (behind && log.lastChange) yield log.lastChange;
    if (peer.stable < log.low) yield { type: "stable", proof: log.stable };
    if (!peer.stuck) return;
    yield* this.#checkpoints.own.filter(({ seq }) => seq > peer.stable);
    for (const { seq, digest } of peer.missing) {
      const batch = log.slots.get(seq)?.batches.get(digest);
      if (batch) yield { type: "contents", seq, batch };
    }
    for (let seq = Math.max(peer.executed, log.low) + 1; self.inWindow(seq); seq++) {
      const slot = log.slots.get(seq);
      if (!slot) continue;
      const { committed, accepted, batch } = slot;
      if (committed) {
        yield { type: "decision", commits: committed };
        if (batch?.length) yield { type: "contents", seq, batch };
      } else if (accepted?.view === peer.view) {
        for (const votes of [slot.prepares, slot.commits]) {
          const own = votes.get(self.notary.name);
          if (own) yield own;
        }
        if (accepted.from === self.notary.name && batch?.length)
          yield { type: "proposal", prePrepare: accepted, batch };
      }
    }
  }
}
