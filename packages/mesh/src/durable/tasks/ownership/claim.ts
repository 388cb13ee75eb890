import { isDeepStrictEqual } from "node:util";
import { settledWithin, sleep } from "@plexus/core";
import { WORKING, type Delivery } from "../../../transport/pulling/delivery.ts";
import type { WorkerPeers } from "./worker-peers.ts";
import type { TaskServices } from "../services.ts";
import type { ExecutionRank, HostReport } from "../host-query.ts";
import { taskId } from "../../../transport/tasks/task-lane.ts";

/** `own`: this execution continues. `rival`: another execution continues. `ended`: the task has a result or a later attempt. */
export type Verdict = "own" | "rival" | "ended";

const MAX_ROUNDS = 10; // a process whose heartbeats keep lapsing must still decide eventually
const ROUND_PAUSE_MS = 1_000;

/**
 * Decides which of several executions of a task continues. An owner beats a newcomer, and a
 * newcomer that runs an event's handler beats one that does not, or that came later. Otherwise the
 * later delivery wins. This only avoids duplicate work: the broker stores only the first result.
 */
export class Claim {
  readonly #services: TaskServices;
  readonly #peers: WorkerPeers;
  readonly #delivered: Delivery;
  #lapses: number;
  #doubted: boolean;
  #owns = false;
  #awaitsPeers = false;
  #settling: Promise<Verdict> | undefined;
  /** True if an earlier delivery neither ended nor was returned. Its host may be slow rather than dead. */
  #inherited = false;
  /** True if the host of the earlier delivery has reported that it never started the task. */
  unbegun = false;
  /** True if an event's handler has started before the verdict. */
  began = false;
  /** The number of verdicts that have left the task with this execution after a stall. */
  stalls = 0;
  /** True once this execution has had to ask whether another one has the task. */
  hasAsked = false;

  constructor(services: TaskServices, peers: WorkerPeers, delivered: Delivery) {
    this.#services = services;
    this.#peers = peers;
    this.#delivered = delivered;
    this.#lapses = peers.lapses;
    this.#doubted = peers.waking; // after a stall, the delivery may have sat in the socket for long
  }

  /** True if another process may also be executing the task. */
  get doubtful(): boolean {
    return this.#doubted || this.hasLapsed;
  }

  /** True if the broker may have missed this worker's heartbeats since the last verdict. */
  get hasLapsed(): boolean {
    return this.hasStalled || this.#peers.isCutOff;
  }

  /** True if this process or its connection has stood still since the last verdict, and is back. */
  get hasStalled(): boolean {
    return this.#lapses !== this.#peers.lapses;
  }

  get standing(): ExecutionRank {
    const { sequence, deliveries } = this.#delivered;
    const rank = { sequence, delivery: deliveries, owns: this.#owns };
    return this.#owns ? rank : { ...rank, began: this.began };
  }

  /** Records that another process may also be executing the task, so that ownership must be checked again. */
  doubt(): void {
    this.#doubted = true;
  }

  inherit(): void {
    this.#inherited = true;
    this.#doubted = true;
  }

  /** Claims the task without asking other instances. */
  own(): void {
    this.#owns = true;
  }

  /** Decides which execution continues, by asking the other instances and the broker. */
  settle(): Promise<Verdict> {
    this.hasAsked = true;
    return (this.#settling ??= this.#settle().finally(() => (this.#settling = undefined)));
  }

  /**
   * Returns the verdict, or undefined if a silent instance delays it. A hung host must not hold up
   * its tasks. A slow broker also redelivers the tasks of healthy hosts, whose heartbeats wait
   * behind acknowledgments, so silence counts only once the broker has read this host's heartbeat.
   */
  async soon(verdict: Promise<Verdict>): Promise<Verdict | undefined> {
    const peers = this.#peers;
    if (!this.#inherited || peers.unsettledMs > 0) return verdict;
    await this.#confirmedBeat(verdict);
    while (!(await settledWithin(verdict, 2 * peers.answerMs))) {
      await peers.readArrivals();
      if (!this.#awaitsPeers || !peers.mayAnyHang) continue;
      // A healthy host that has just ended the task reports nothing, so its result must tell.
      if (await this.#hasEnded()) return "ended";
      if (this.#awaitsPeers && peers.unsettledMs === 0) return undefined;
    }
    return verdict;
  }

  async #confirmedBeat(unneeded: Promise<unknown>): Promise<void> {
    const { link } = this.#services.runtime;
    const reply = this.#services.nextInbox("beat");
    const confirmed = Promise.withResolvers<unknown>();
    const subscription = link.stream(reply, confirmed.resolve);
    link.publish(this.#delivered.ack, WORKING, reply);
    await Promise.race([confirmed.promise, unneeded]).finally(() => subscription.unsubscribe());
  }

  /** True if another host owns the task under the same number of delivery. */
  async hasTwin(): Promise<boolean> {
    const isTwin = ({ standing }: HostReport) => isDeepStrictEqual(standing, this.standing);
    return (await this.#peers.executing(taskId(this.#delivered), false, isTwin)).some(isTwin);
  }

  async #settle(): Promise<Verdict> {
    const peers = this.#peers;
    const patient = this.#inherited && !this.#owns;
    const beats = (other: HostReport): boolean => this.#yieldsTo(other.standing);
    for (let round = 1; ; round++) {
      const { lapses, unsettledMs } = peers;
      this.#awaitsPeers = true;
      const others = await peers.executing(taskId(this.#delivered), patient, beats);
      this.#awaitsPeers = false;
      if (others.some(beats)) return "rival";
      if (await this.#hasEnded()) return "ended";
      const reliable = lapses === peers.lapses && !peers.isCutOff && !(patient && unsettledMs > 0);
      if (reliable || round === MAX_ROUNDS) {
        if (this.#lapses !== lapses) this.stalls++;
        this.#lapses = lapses;
        this.#doubted = others.length > 0; // keep checking ownership until the task's other executions have stopped
        this.#owns = true;
        this.unbegun ||= others.some(({ standing }) => standing?.owns === false);
        return "own";
      }
      if (patient) await sleep(Math.min(peers.unsettledMs, ROUND_PAUSE_MS));
    }
  }

  /** @param other undefined for a host without Plexus, which never yields */
  #yieldsTo(other: ExecutionRank | undefined): boolean {
    const own = this.standing;
    if (other === undefined) return !own.owns;
    if (other.owns !== own.owns) return other.owns;
    // An execution that owns the task does not report `began`.
    if (other.began !== undefined && other.began !== own.began) return other.began;
    const lead = other.sequence - own.sequence || other.delivery - own.delivery;
    // The earlier of two running handlers has asked before the later one came, so it would never yield.
    if (other.began && lead !== 0) return lead < 0;
    // A consumer that is created again counts deliveries from 1, so ranks can be equal. If both newcomers yield, the broker redelivers.
    return lead > 0 || (lead === 0 && !own.owns);
  }

  async #hasEnded(): Promise<boolean> {
    const { store } = this.#services;
    const id = taskId(this.#delivered);
    const [result, queued] = await this.#services.retryUntilDecided(() =>
      Promise.all([store.result(id), store.queued(id)]),
    );
    return result !== undefined || (queued?.sequence ?? 0) > this.#delivered.sequence;
  }
}
