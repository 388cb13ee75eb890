import { BoundedMap, isMeshError, settledWithin, sleep } from "@plexus/core";
import { nowMs } from "../../../base/clock.ts";
import { ask } from "../../../runtime/control/control-request.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { queryHosts, type HostReport } from "../host-query.ts";

const LAPSE = 0.8; // the heartbeat gap, as a fraction of ackWait, after which tasks may be lost; the broker redelivers after 0.9
const MAX_PATIENCE_MS = 10_000;
const MAX_ANSWER_MS = 250;
/** How long an execution in doubt waits for silent peers. A short ackWait does not make the network or those peers any faster. */
const RIVAL_MS = 1_000;
const REMEMBER_MS = 600_000; // an instance leaves the registry first, and may then drain for minutes
/** The time that all processes get to reconnect after an outage. They retry every 250 to 500 ms. */
const RETURN_MS = 5_000;
/** The time that peers get to respond after this process has stalled, since the whole machine may have stalled. */
const WAKE_MS = 1_000;
/** The time that a cluster may take to replicate a delivery, which it sends only afterwards. */
const IN_TRANSIT_MS = 1_000;
/** A broker that accepts leaf nodes still delivers to a withdrawn pull for 2 s. */
const KEPT_PULL_MS = 2_000 + IN_TRANSIT_MS;
const MAX_PEERS = 1_000;
const NO_ANSWER = Symbol("no answer");

/**
 * The peers of a worker: the other instances of its agent. The broker redelivers a task when heartbeats are late, and does not say who had
 * it. So the worker asks its peers, and tracks when its own heartbeats were late.
 */
export class WorkerPeers {
  /** The time in which a healthy instance answers. */
  readonly answerMs: number;
  readonly #runtime: Runtime;
  readonly #agent: string;
  readonly #instance: string;
  /** After a heartbeat gap of this length, the broker may have given this worker's tasks to other hosts. */
  readonly lapseMs: number;
  /** How long to wait for an instance that is connected but does not answer. */
  readonly #patienceMs: number;
  /** Instances that have left the registry but may still be draining, with the time at which they left. */
  readonly #left = new Map<string, number>();
  /** Instances with an unanswered ping, with the time of that ping. */
  readonly #silent = new Map<string, number>();
  /** When each instance has last answered a ping. */
  readonly #heard = new BoundedMap<string, number>(MAX_PEERS);
  /** When each instance has last missed a ping, unless it has answered since. */
  readonly #losses = new BoundedMap<string, number>(MAX_PEERS);
  /** Until this time, peers may still be returning to a single broker that has restarted. */
  #returnedAtMs = -Infinity;
  #nextCall: Promise<unknown> | undefined;
  #beatMs = nowMs();
  /** The wall-clock time of the last heartbeat. Needed because the monotonic clock stops while a laptop sleeps. */
  #beatAt = Date.now();
  /** When the broker has last answered a ping. */
  #answeredMs = nowMs();
  #lapses = 0;
  #calmAtMs = -Infinity;
  #awakeAtMs = -Infinity;

  constructor(runtime: Runtime, agent: string, instance: string, ackWaitMs: number) {
    this.#runtime = runtime;
    this.#agent = agent;
    this.#instance = instance;
    this.lapseMs = ackWaitMs * LAPSE;
    this.#patienceMs = Math.min(Math.max(2 * ackWaitMs, RIVAL_MS), MAX_PATIENCE_MS);
    this.answerMs = Math.min(ackWaitMs / 30, MAX_ANSWER_MS);
  }

  /** The number of times that the broker may have missed this worker's heartbeats. */
  get lapses(): number {
    if (nowMs() - this.#beatMs > this.lapseMs || Date.now() - this.#beatAt > this.lapseMs) {
      this.#beatMs = nowMs();
      this.#beatAt = Date.now();
      this.#wake();
    }
    return this.#lapses;
  }

  /** True while the broker has been silent for so long that it may have given this worker's tasks away. */
  get isCutOff(): boolean {
    return nowMs() - this.#answeredMs > this.lapseMs;
  }

  /** True if this process or its connection has just recovered from a stall. */
  get waking(): boolean {
    return this.#lapses > 0 && nowMs() < this.#awakeAtMs;
  }

  /** The remaining time in which a missing answer proves nothing, because peers may still be reconnecting. */
  get unsettledMs(): number {
    return Math.max(0, this.#calmAtMs - nowMs());
  }

  /** True if the agent has another instance, which may be draining. */
  get exist(): boolean {
    const { directory } = this.#runtime;
    const own = directory.get(this.#instance) ? 1 : 0;
    return this.#left.size > 0 || directory.countOf(this.#agent) > own;
  }

  /** True if a silent peer may have hung for so long that the broker redelivers its tasks. */
  get mayAnyHang(): boolean {
    const heardMs = (instance: string): number => this.#heard.get(instance) ?? -Infinity;
    const silent = [...this.#silent.keys()].filter((one) => !this.#hasDrained(one));
    return silent.some((one) => nowMs() - heardMs(one) > this.lapseMs);
  }

  /** Counts what may have cost a task its execution since a time on the monotonic clock. */
  lossesSince(sinceMs: number): number {
    const lost = [...this.#losses.keys()].filter((one) => !this.#hasDrained(one));
    return lost.filter((one) => this.#losses.get(one)! >= sinceMs).length;
  }

  /** Counts the drained peers whose withdrawn pull may have swallowed a task that was stored at this time. */
  withdrawalsAround(storedAt: number): number {
    const around = (at: number) => storedAt > at - IN_TRANSIT_MS && storedAt < at + KEPT_PULL_MS;
    const drains = [...this.#runtime.directory.drained.values()];
    return drains.filter(({ agent, at }) => agent === this.#agent && around(at)).length;
  }

  /** @param what an instance, or a delivery that this worker has abandoned */
  noteLoss(what: string): void {
    this.#losses.set(what, nowMs());
  }

  /** Call after a reconnect. A cluster replicates a delivery first, so it forgets none. */
  reconnected(): void {
    if (!this.#runtime.link.clustered) this.#returnedAtMs = nowMs() + RETURN_MS;
  }

  /** Records that the worker has sent its heartbeats. They get no answer, so a ping shows a stalled connection. */
  beat(): void {
    void this.lapses; // this getter counts a missed heartbeat, so call it before the timestamps are reset
    this.#beatMs = nowMs();
    this.#beatAt = Date.now();
    const askedMs = this.#beatMs;
    const answered = (atMs: number): void => {
      if (this.isCutOff || atMs - askedMs > this.lapseMs) this.#wake();
      this.#answeredMs = atMs;
    };
    this.#runtime.link.ping(this.lapseMs / 8).then(answered, () => undefined);
  }

  /** Records an outage of the connection or a consumer, in which this worker's and its peers' heartbeats were lost. */
  disturbed(): void {
    this.#lapse(RETURN_MS);
  }

  /** Records that an instance has left the registry. */
  left(instance: string): void {
    const now = nowMs();
    for (const [one, since] of this.#left) if (now - since > REMEMBER_MS) this.#left.delete(one);
    if (instance !== this.#instance) this.#left.set(instance, now);
  }

  /** Finds the instances that have ended, so that no task waits for them after an outage. */
  forgetDrained(): void {
    for (const one of this.#left.keys()) {
      if (this.#runtime.directory.get(one) || this.#hasDrained(one)) this.#left.delete(one);
      else if (!this.#silent.has(one)) void this.#ping(one, 0);
    }
  }

  /** Asks each peer what it has taken from a lane. Waits for those that are still reconnecting. */
  askAbout(consumer: string, ifSilent: unknown): Promise<unknown[]> {
    const askOne = async (instance: string): Promise<unknown> => {
      for (;;) {
        const answer = await this.#ping(instance, RIVAL_MS, consumer);
        if (answer !== NO_ANSWER) return answer;
        if (nowMs() > this.#returnedAtMs) return ifSilent;
        await sleep(this.answerMs);
      }
    };
    return Promise.all(this.#all().map(askOne));
  }

  /**
   * Asks the peers for their executions of a task. Resolves when all have answered or are gone, or on the first `decisive` answer.
   * @param patient whether to wait for connected but silent instances, each for at most twice `ackWait`
   */
  async executing(
    task: string,
    patient: boolean,
    decisive: (other: HostReport) => boolean,
  ): Promise<HostReport[]> {
    const found: HostReport[] = [];
    const called = (this.#nextCall ??= this.#callRoll());
    const enough = patient ? called : settledWithin(called, RIVAL_MS);
    const onAnswer = (answer: unknown, end: () => void): void => {
      const other = answer as HostReport;
      if (other.instance === this.#instance) return;
      found.push(other);
      if (decisive(other)) end();
    };
    await queryHosts(this.#runtime, task, onAnswer, enough);
    return found;
  }

  #wake(): void {
    this.#awakeAtMs = nowMs() + WAKE_MS;
    this.#lapse(WAKE_MS);
  }

  #lapse(unsettledMs: number): void {
    this.#lapses++;
    this.#calmAtMs = Math.max(this.#calmAtMs, nowMs() + unsettledMs);
  }

  /**
   * Pings the agent's other instances. Only one that executes a task answers a query about it, so a pong proves that it has read the query.
   */
  async #callRoll(): Promise<void> {
    await sleep(this.answerMs / 2); // batch concurrent queries into one round of pings
    this.#nextCall = undefined;
    const pings = this.#all().map((one) => this.#ping(one, this.#patienceMs));
    // Also wait briefly for unknown peers: an instance that began draining before this one started can still answer.
    await Promise.all([sleep(this.answerMs / 2), ...pings]);
  }

  #all(): string[] {
    const listed = this.#runtime.directory.instancesOf(this.#agent).map(({ id }) => id);
    const all = [...new Set([...listed, ...this.#left.keys()])];
    return all.filter((id) => id !== this.#instance && !this.#hasDrained(id));
  }

  #hasDrained(instance: string): boolean {
    return this.#runtime.directory.drained.get(instance) !== undefined;
  }

  async #ping(instance: string, patienceMs: number, consumer?: string): Promise<unknown> {
    const owed = this.#silent.get(instance);
    const since = owed ?? nowMs();
    this.#silent.set(instance, since);
    // Keep the first ping open, so that a hung instance is waited for only once until it responds again.
    const openMs = owed === undefined ? REMEMBER_MS : this.#patienceMs;
    let answer: unknown = NO_ANSWER;
    const answered = ask(this.#runtime, instance, "ping", openMs, consumer).then(
      (value) => {
        this.#heard.set(instance, nowMs());
        this.#silent.delete(instance);
        this.#losses.delete(instance);
        return (answer = value);
      },
      (error: unknown) => {
        const isCalm = this.#runtime.link.connected && this.unsettledMs === 0;
        if (isMeshError(error, "NO_AGENT") && isCalm) this.#left.delete(instance);
        if (owed === undefined || !isMeshError(error, "TIMEOUT")) this.#silent.delete(instance);
      },
    );
    // A cluster drops a ping without a word if the instance ends its drain at that moment.
    let isSettled = await settledWithin(answered, this.answerMs);
    while (!isSettled && nowMs() < since + patienceMs && !this.#hasDrained(instance))
      isSettled = await settledWithin(answered, this.answerMs);
    if (!isSettled) await this.readArrivals();
    if (answer === NO_ANSWER) this.noteLoss(instance);
    return answer;
  }

  /** Reads the answers that have arrived, so that a busy process takes no peer for silent. */
  readArrivals(): Promise<void> {
    return new Promise((read) => this.#runtime.link.afterArrivals(read));
  }
}
