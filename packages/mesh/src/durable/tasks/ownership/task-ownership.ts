import { setTimeout as sleep } from "node:timers/promises";
import {
  allowUnhandled,
  canceledError,
  type NextAttempt,
  type RepeatCause,
  type StoredWork,
  type MeshError,
} from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { WORKING, type Delivery } from "../../../transport/pulling/delivery.ts";
import { noteRepeat } from "../../../runtime/repeats.ts";
import { SUSPECT_FROM } from "../../../runtime/suspects/quarantine.ts";
import { Claim, type Verdict } from "./claim.ts";
import { otherCopy, type Copy } from "./copies.ts";
import { EffectGate } from "../../../runtime/executor/effect-gate.ts";
import type { HeldRun, OwningWorker, TaskFate } from "./held-run.ts";
import type { Sighting } from "./lane-history.ts";
import { EVENT, RECHECK } from "../message.ts";
import {
  NAK_LATER,
  NO_PAST,
  discount,
  giveBack,
  leaveQueued,
  noteStage,
  pastOf,
  type Mark,
  type Past,
} from "../negative-ack.ts";
import type { ExecutionRank } from "../host-query.ts";
import { poolAt } from "../../../transport/tasks/task-lane.ts";
import type { MovedTasks } from "../tenants/moved-tasks.ts";
import { dropOriginal } from "../tenants/pool.ts";
import { allPool } from "../tenants/retirement.ts";

const REGISTER_MS = 1_000; // by then, new hosts know of one that has reconnected
const RECORD_MS = 1_000; // for the record of a handler's sends, before its task is returned

/** An execution's ownership of its task, from checking whether it may start until the delivery is acknowledged or returned. */
export class TaskOwnership {
  /** True once the execution has acknowledged, returned or dropped the delivery. */
  released = false;
  /** True if another execution may have recorded effects or the result. */
  contested: boolean;
  past = NO_PAST;
  /** Lets an effect start after confirming that no other execution has taken over the task. */
  readonly gate = new EffectGate(() => this.#confirm());
  #stage = 0;
  readonly #owner: OwningWorker;
  readonly #run: HeldRun;
  readonly #claim: Claim;
  /** Set if a tenant's lane has delivered the task, and a pool may have it too. */
  readonly #movedTasks: MovedTasks | undefined;
  /** True if the broker may have forgotten an earlier delivery. */
  readonly #mayBeForgotten: boolean;
  #sighting: Sighting = "new";
  #phase: "taken" | "handling" | "concluding" = "taken";
  /** The reason why this execution repeats an earlier one. Cleared once the repeat is counted in the metrics. */
  #uncounted: RepeatCause | undefined;
  /** The pending decision on which execution keeps the task. Set if the handler was started while a silent instance delays the decision. */
  #verdict: Promise<Verdict> | undefined;
  /** Set once this execution has lost or returned its task. */
  #loss: MeshError | undefined;

  constructor(owner: OwningWorker, run: HeldRun) {
    const { delivered } = run;
    this.#owner = owner;
    this.#run = run;
    this.#claim = new Claim(owner.services, owner.peers, delivered);
    this.#movedTasks = owner.lanes.movedTasks(run);
    this.#mayBeForgotten = owner.history.add(delivered);
    this.contested =
      delivered.deliveries > 1 ||
      delivered.header(RECHECK) !== undefined ||
      owner.lanes.contested.has(run.address.id);
  }

  get standing(): ExecutionRank {
    return this.#claim.standing;
  }

  /**
   * Claims the task, or releases it if it has ended or runs on another instance. Returns undefined
   * if no other execution can have it, which is the usual case.
   * @param mayBeCopy whether the queue may hold another message of the same attempt
   */
  take(mayBeCopy: boolean): Promise<void> | undefined {
    const isFirst = !this.#mayBeForgotten && this.#run.delivered.deliveries === 1;
    return isFirst ? this.#take(mayBeCopy, NO_PAST) : this.#takeWithPast(mayBeCopy);
  }

  async #takeWithPast(mayBeCopy: boolean): Promise<void> {
    const { services, history } = this.#owner;
    const { delivered } = this.#run;
    const past = delivered.deliveries > 1 ? await pastOf(services, delivered) : NO_PAST;
    // The claim asks the peers anyway about a delivery that was never returned.
    if (this.#mayBeForgotten && past.cause !== "host_lost")
      this.#sighting = await history.find(delivered);
    this.contested ||= this.#sighting !== "new";
    return this.#take(mayBeCopy, past);
  }

  #take(mayBeCopy: boolean, past: Past): Promise<void> | undefined {
    if (mayBeCopy || this.contested || this.#movedTasks || this.#claim.doubtful)
      return this.#contest(mayBeCopy, past);
    this.#claim.own();
    return undefined;
  }

  async #contest(mayBeCopy: boolean, past: Past): Promise<void> {
    const { services, lanes } = this.#owner;
    const { delivered, address } = this.#run;
    const claim = this.#claim;
    const moved = this.#owner.moved(address.id);
    this.contested = true;
    // Look for duplicates before reading the result, because a duplicate leaves the queue only after its result is recorded.
    if (mayBeCopy) await moved;
    const [copy, isReplaced] = await Promise.all([
      this.#otherCopy(mayBeCopy),
      this.#movedTasks?.includes(delivered),
    ]);
    const [result] = await Promise.all([
      services.retryUntilDecided(() => services.store.result(address.id)),
      moved,
    ]);
    // A host that seems lost may still run the task, so the claim asks it before the later message takes over.
    if (result) this.done("ended");
    else if (isReplaced && past.cause !== "host_lost") this.done("requeued");
    // Return the duplicate with a delay instead of dropping it, since the earlier message's host may be yielding to this one.
    if (copy === "earlier" && this.#release())
      void giveBack(services, delivered, undefined, NAK_LATER).then(() => this.#run.ended());
    if (this.released) return;
    this.past = past;
    // Another suspect may end the process while this one still asks who owns the task.
    if (past.lost >= SUSPECT_FROM && !this.#run.follows) void this.#countDeath(false);
    // The broker shows no earlier delivery from a deleted consumer or of a moved message, so a slow host's answer must be awaited.
    const mayRunElsewhere =
      moved !== undefined || this.#sighting === "running" || lanes.contested.has(address.id);
    if (past.cause === "host_lost" || mayRunElsewhere) claim.inherit();
    else if (copy === "superseded") claim.doubt();
    if (claim.doubtful) {
      const verdict = claim.settle();
      const early = await (isReplaced || mayRunElsewhere ? verdict : claim.soon(verdict));
      if (early === undefined) this.#continueBefore(verdict);
      else this.#obey(early);
      if (early === "own" && past.cause === "host_lost") await this.#excuse();
    } else claim.own();
  }

  /** An event's execution stops as soon as it has lost, even on its way to the handler. */
  #continueBefore(verdict: Promise<Verdict>): void {
    this.#verdict = verdict;
    const obey = (late: Verdict): void => {
      if (this.#phase !== "concluding") this.#obey(late);
    };
    if (this.#hasEvent) verdict.then(obey, () => undefined);
  }

  /**
   * Counts no more deaths than hosts were lost. On a busy machine, the broker may deliver to a pull
   * request that was just withdrawn, or store the marker of a returned delivery late.
   */
  async #excuse(): Promise<void> {
    const { lost, cause } = this.past;
    const most = await this.#owner.history.mostLosses(this.#run.delivered, Math.max(1, lost));
    this.past = { ...this.past, lost: Math.min(lost, most), cause: most > 0 ? cause : undefined };
    if (this.past.lost < SUSPECT_FROM) await this.#countDeath(true);
  }

  /** Counts a repeat if another host has begun the task, unaware, while this one was away. */
  async reportTwin(): Promise<void> {
    await sleep(REGISTER_MS, undefined, { ref: false });
    if (this.released || this.#phase === "taken" || this.#run.follows) return;
    if (this.#owner.peers.exist && (await this.#claim.hasTwin())) this.#noteRepeat("store_lost");
  }

  async #otherCopy(mayBeCopy: boolean): Promise<Copy> {
    const { services } = this.#owner;
    const { delivered, address } = this.#run;
    if (poolAt(delivered.subject)) {
      if (!(await dropOriginal(services, delivered))) return "earlier";
      if (!allPool(services, address)) this.#claim.doubt(); // a host without Plexus does not look for the copy
    } else if (!mayBeCopy && this.#sighting === "new") return undefined;
    // An earlier execution may have requeued the task.
    const copy = await otherCopy(services, delivered);
    return mayBeCopy || copy === "superseded" ? copy : undefined;
  }

  /** `limit` is the capability's `deliveries`. `ofServices` counts a forwarded handler's deaths. */
  deathCount(limit: number, ofServices = 0): Omit<StoredWork, "describe"> {
    const deaths = this.past.lost + ofServices;
    return { deaths, limit, countDeath: (counts) => this.#countDeath(counts) };
  }

  #countDeath(counts: boolean): Promise<unknown> | undefined {
    if (counts === (this.#stage % 2 === 0)) return undefined;
    return noteStage(this.#owner.services, this.#run.delivered, ++this.#stage);
  }

  /** Call last before the handler. After an outage, an event's key may have moved on. */
  recheck(): Promise<void> | undefined {
    return this.#claim.hasLapsed && this.#hasEvent ? this.#confirm() : undefined;
  }

  /** A needless execution of another task only wastes work, but an event's breaks its key's order. */
  get #hasEvent(): boolean {
    return this.#run.delivered.header(EVENT) !== undefined;
  }

  /** Call when the handler starts. Counts a repeated execution in the metrics. */
  begin(): void {
    this.#phase = "handling";
    if (!this.#run.follows) this.#uncounted = this.past.cause;
    if (this.#verdict === undefined) return this.#count();
    this.#claim.began = this.#hasEvent;
    const judged = (verdict?: Verdict): void => {
      // Do not count this as a repeated execution if the handler was stopped before its first effect and left the task to another.
      if (verdict === "own" || (!this.released && !this.gate.held)) this.#count();
    };
    this.#verdict.then(judged, () => judged());
  }

  /** Call when the handler ends. After a failure, rechecks ownership, so as not to fail an attempt that another instance took over. */
  conclude(failed: boolean): Promise<void> | undefined {
    this.#phase = "concluding";
    if (this.released) return undefined;
    this.#count();
    return failed && this.#claim.standing.owns ? this.#confirm() : undefined;
  }

  get stalls(): number {
    return this.#claim.stalls;
  }

  /** False if another host may have run this delivery's task too, before or meanwhile. */
  get wasAlone(): boolean {
    return this.#sighting === "new" && !this.#claim.doubtful && !this.#claim.hasAsked;
  }

  /** Call before a send. Returns a promise after a stall, which rejects if the task is lost. */
  checkStall(): Promise<void> | undefined {
    // Without a broker, a send fails or waits by its own rules.
    if (!this.#claim.hasStalled || !this.#owner.services.runtime.link.connected) return undefined;
    return Promise.resolve(this.#confirm()).then(() => {
      if (this.#loss === undefined) return;
      allowUnhandled(this.#loss);
      throw this.#loss;
    });
  }

  /** Call before the next attempt is queued. */
  yieldToRetry(): void {
    this.gate.yieldToRetry();
  }

  /** Awaits a write. A slow write suggests that heartbeats were delayed too, so ownership must be checked again. */
  async writing<T>(write: Promise<T>): Promise<T> {
    const beganMs = nowMs();
    const written = await write;
    if (nowMs() - beganMs > this.#owner.peers.lapseMs / 2) this.doubt();
    return written;
  }

  /** Records that another process may also be executing the task, so that ownership must be checked again. */
  doubt(): void {
    this.#claim.doubt();
  }

  /** Sends the broker a heartbeat for the task. The broker accepts heartbeats and acks for any delivery of the message. */
  beat(): void {
    if (!this.released) this.#owner.services.runtime.link.publish(this.#run.delivered.ack, WORKING);
  }

  /** Absorbs a redelivery of this execution's message, caused by late heartbeats. Returns false for a different message. */
  join(delivered: Delivery): boolean {
    const own = this.#run.delivered;
    if (this.released || delivered.sequence !== own.sequence) return false;
    if (delivered.deliveries !== own.deliveries) void discount(this.#owner.services, delivered);
    return true;
  }

  /** Returns the task to the queue for another host. Only a forwarded handler is waited for. */
  handBack(reason: MeshError, why: Mark): void {
    const { delivered, execution } = this.#run;
    const forwarded = execution?.task.forwarded;
    if (forwarded) void forwarded.then(() => this.handBack(reason, why));
    else if (this.#release()) {
      const mark = this.#phase === "taken" ? undefined : why;
      const leave = () => giveBack(this.#owner.services, delivered, mark);
      const leaving = execution?.keepResults(undefined, RECORD_MS)?.then(leave) ?? leave();
      void leaving.then(() => this.#run.ended());
    }
    this.#stop(reason);
  }

  /** Asks the broker to redeliver the same message later, because the queue has no room for a new one. Frees the slot. */
  async leaveQueued(next: NextAttempt): Promise<void> {
    if (!this.#release()) return;
    await leaveQueued(this.#owner.services, this.#run.delivered, next);
    this.#run.ended();
  }

  /** Asks the broker to redeliver the task, to any host, because its outcome cannot be recorded. */
  abandon(): void {
    if (!this.#release()) return;
    this.#owner.peers.noteLoss(this.#run.delivered.ack);
    this.#owner.services.runtime.link.publish(this.#run.delivered.ack, NAK_LATER);
    this.#run.ended();
  }

  /** Acknowledges the delivery, once, and frees the slot. */
  done(task: TaskFate): void {
    if (!this.#release()) return;
    this.#run.acknowledge(task);
    this.#run.ended();
  }

  #confirm(): Promise<void> | undefined {
    if (this.released || !this.#claim.doubtful) return undefined;
    this.contested = true;
    return this.#claim.settle().then((verdict) => this.#obey(verdict));
  }

  /** Applies the decision on which execution keeps the task. If this one has lost, it finishes its running effects and then stops. */
  #obey(verdict: Verdict): void {
    if (verdict === "own") return;
    const { gate } = this;
    const text = `Task ${this.#run.address.id} has ended, or another instance has taken it over.`;
    this.#loss = canceledError(text);
    const leave = (): void => {
      if (this.released) return gate.refuse(canceledError(text));
      if (gate.underway > 0 && this.#phase === "handling") return;
      if (verdict === "ended") this.done("ended");
      else if (this.#release()) {
        // A forgotten delivery has the same number as the rival's, whose death must still count.
        if (this.#sighting !== "running") void discount(this.#owner.services, this.#run.delivered);
        this.#run.ended();
      }
      this.#stop(canceledError(text));
    };
    gate.close(leave);
    leave();
  }

  #stop(reason: MeshError): void {
    this.#loss ??= reason;
    this.#run.cancel(reason);
    this.gate.refuse(reason);
  }

  #count(): void {
    const cause = this.#uncounted;
    this.#uncounted = undefined;
    if (cause !== undefined && !this.#claim.unbegun) this.#noteRepeat(cause);
  }

  #noteRepeat(cause: RepeatCause): void {
    const { services, agent } = this.#owner;
    const { capability: name, id: task } = this.#run.address;
    noteRepeat(services.runtime, agent, { kind: "task", cause, name, where: { task } });
  }

  /** Marks the delivery as released. Returns true only on the first call. */
  #release(): boolean {
    if (this.released) return false;
    this.released = true;
    this.#run.permit?.end();
    return true;
  }
}
