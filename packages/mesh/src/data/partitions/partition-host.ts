import type { EntityHostOptions } from "./host-options.ts";
import {
  ChurnSet,
  KINDS,
  MeshError,
  TAKES_PARTS,
  canceledError,
  conductOf,
  describeEntity,
  fromWireError,
  isMeshError,
  settledWithin,
  toMeshError,
  type Command,
  type Entity,
  type Envelope,
} from "@plexus/core";
import { renewalOf } from "../../runtime/chains/renewal.ts";
import { sendAnswer, type Answer } from "../../runtime/reply.ts";
import { Activity } from "../../base/metrics/activity.ts";
import type { Busy } from "../../base/metrics/local-figures.ts";
import { drainLimits, watchForBroker, keyHold, type DrainLimits } from "../../base/drain-limits.ts";
import { AdmissionQueue } from "./admission-queue.ts";
import { FormerOwners } from "./former-owners.ts";
import { quiesceForSuccessor } from "./successor.ts";
import { objection, timeoutOf } from "./open-requests.ts";
import { LocalWork } from "./local-work.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { WAS_READ, validateKeyIn, readSentCommand } from "./command.ts";
import type { Outcome } from "./record.ts";
import type { EntityServices } from "./services.ts";
import type {
  HostedPartition,
  PartitionContext,
  PartitionMaker,
  KeyPlace,
} from "./hosted-partition.ts";
import { requestReport, type InstanceReport } from "../../runtime/membership/instance-report.ts";
import type { RequestMetrics } from "../../base/metrics/metrics.ts";
import type { HostRenewal } from "./host-renewal.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { OwnerHealth } from "./owner-health.ts";
import { isMoved } from "./partition-log.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { ShardDriver, type ShardWork } from "./shard-driver.ts";
import { PartitionSet, reading } from "./partition-set.ts";
import { answerState } from "./state-answer.ts";
import { fetchRequest } from "./large-request.ts";
import { GuardedVerbs, obeyDrain } from "../../runtime/control/guarded-verbs.ts";

interface ServedCommand {
  readonly name: string;
  readonly capability: Command;
  readonly metrics: RequestMetrics;
}

const UNUSED = -1; // a partition number that no entity has
const REOPEN_PAUSE_MS = 100;
const CANCEL_MS = 50; // time for the partitions to cancel their late commands
const RELEASE_MS = 3_000; // extra time after a drain, to tell the next owner about interrupted work and to release the leases
const LEAVE_MS = 1_000; // longest wait for the registry; the leases also show that this instance is leaving

/** One instance of an entity: owns some of its partitions and executes their commands. */
export class HostedEntity implements PartitionContext {
  readonly services: EntityServices;
  readonly contract: Entity;
  readonly info: InstanceInfo;
  readonly instance: string;
  readonly served = new Map<string, ServedCommand>();
  readonly activity = new Activity();
  readonly work: LocalWork;
  readonly formers: FormerOwners;
  readonly admission: AdmissionQueue;
  readonly #closed = new AbortController();
  readonly #figures = this.activity.of("command");
  readonly health: OwnerHealth;
  readonly #maker: PartitionMaker;
  readonly #runtime: Runtime;
  readonly #driver: ShardDriver;
  readonly #drainLimits: DrainLimits;
  readonly #leave: () => Promise<void>;
  readonly #partitions: PartitionSet;
  /** The requests whose callers are waiting for an answer. */
  readonly unanswered = new ChurnSet<{ readonly reply: string | undefined }>();
  /** True once a drain has resolved that had to wait for a canceled command, which may still run. */
  hasDrained = false;
  #running = 0;
  #control: LinkSubscription | undefined;
  #guarded: GuardedVerbs | undefined;
  #rehearsal: LinkSubscription | undefined;
  #draining: Promise<void> | undefined;

  constructor(
    services: EntityServices,
    renewal: HostRenewal,
    contract: Entity,
    maker: PartitionMaker,
    options: EntityHostOptions,
    info: InstanceInfo,
    leave: () => Promise<void>,
  ) {
    this.services = services;
    this.contract = contract;
    this.info = info;
    this.health = new OwnerHealth(services.runtime, info, contract, () => this.partitions);
    this.#partitions = new PartitionSet(services.runtime, contract.name, this.health);
    this.instance = info.instance;
    this.#runtime = services.runtime;
    this.#leave = leave;
    this.#maker = maker;
    this.#drainLimits = drainLimits(options.drainTimeout);
    this.work = new LocalWork(info.instance);
    this.formers = new FormerOwners(services.runtime, contract);
    this.admission = new AdmissionQueue(services.runtime.saturation);
    for (const [name, capability] of Object.entries(contract.commands)) {
      const metrics = services.runtime.metrics.requests(contract.name, name, "server");
      this.served.set(name, { name, capability, metrics });
    }
    const self = { id: info.instance, weight: info.weight };
    const work: ShardWork = {
      start: (partition, epoch, from) => {
        this.health.took(partition, from);
        this.#start(partition, epoch);
      },
      quiesce: (partition, quiesced) => void this.#quiesce(partition).then(quiesced),
      formers: this.formers,
      drop: (partition) => this.#partitions.drop(partition),
      tick: (now) => {
        this.health.tick(now, !maker.lasting);
        this.formers.tick(now);
        for (const partition of this.#partitions.all) partition.tick(now);
      },
    };
    const quiesceMs = this.#drainLimits.effectsMs + RELEASE_MS;
    const timing = { quiesceMs, lapseMs: maker.outlivesLease ? Infinity : 0 };
    this.#driver = new ShardDriver(services.runtime, renewal, contract, self, work, timing);
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  get draining(): boolean {
    return this.#draining !== undefined;
  }

  get hasThreads(): boolean {
    return this.#maker.lasting;
  }

  /** The number of running and queued commands. */
  get running(): number {
    return this.#running;
  }

  get busy(): Busy {
    return [this.#running, 0];
  }

  /** The number of partitions that this instance owns. */
  get partitions(): number {
    return this.#partitions.size;
  }

  /** The number of keys in memory. */
  get keys(): number {
    return this.#partitions.owned.reduce((sum, { size }) => sum + size, 0);
  }

  /** The error with which the broker refused one of this instance's subscriptions, if any. */
  get refusal(): MeshError | undefined {
    return this.#rehearsal?.refusal ?? this.#control?.refusal ?? this.#guarded?.refusal;
  }

  /** Subscribes to the instance's control subjects. The instance owns no partitions until `join()`. */
  listen(): void {
    const { link, subjects } = this.#runtime;
    this.#runtime.figures.add(this.instance, this);
    const waits = () => this.#partitions.all.flatMap((one) => one.commandWaits?.() ?? []);
    this.closed.addEventListener("abort", this.#runtime.waits.add(waits));
    // Test the permission to subscribe with an unused partition number, because the real partitions are not assigned yet.
    this.#rehearsal = link.subscribe(
      subjects.rpcPartition(this.contract.name, "*", UNUSED),
      () => undefined,
    );
    const obey = this.#obey.bind(this);
    const guarded = new GuardedVerbs(this.#runtime, this.info, ["drain", "state"], obey);
    this.#guarded = guarded;
    this.#control = link.subscribe(
      subjects.control(this.instance),
      reading(
        this.#runtime,
        (envelope, reply) => guarded.refuses(envelope, reply) || obey(envelope, reply),
      ),
    );
  }

  /** Starts competing for partitions. */
  join(): void {
    this.#rehearsal?.unsubscribe();
    const { js, store } = this.services;
    this.#driver.start([js.history(store.journal), js.history(store.commands)]);
  }

  /** Hands over every partition, lets running work finish, and leaves the mesh. */
  drain(): Promise<void> {
    return (this.#draining ??= this.#drain());
  }

  connectionLost(): void {
    this.#driver.disconnected();
  }

  connectionRestored(): void {
    this.#driver.sync();
    for (const partition of this.#partitions.owned) partition.restored();
  }

  obeyHalts(): void {
    for (const partition of this.#partitions.all) partition.obeyHalts();
  }

  owns(partition: number, epoch: number): boolean {
    return this.#driver.owns(partition, epoch);
  }

  confirmedSince(partition: number, ms: number): boolean {
    return this.#driver.confirmedSince(partition, ms);
  }

  opened(partition: HostedPartition): void {
    this.#partitions.listen(partition, (envelope, reply) =>
      this.#request(partition, envelope, reply),
    );
  }

  /** Reopens a failed partition after a pause, if this instance still holds its lease. */
  failed(partition: HostedPartition): void {
    setTimeout(() => {
      if (this.#partitions.get(partition.partition) !== partition) return;
      this.#partitions.drop(partition.partition);
      if (!this.draining) this.#start(partition.partition, partition.epoch);
    }, REOPEN_PAUSE_MS);
  }

  executed(place: KeyPlace, request: Envelope, outcome: Outcome, startedMs: number): void {
    const command = request.name;
    const served = this.served.get(command);
    if (served === undefined) return;
    const { metrics, capability } = served;
    const error = "error" in outcome ? fromWireError(outcome.error) : undefined;
    const ms = nowMs() - startedMs;
    this.#figures.of(command).add(ms, error !== undefined, request.payloadBytes);
    this.#figures.arrived(request, (nowUs() - request.sentAt) / 1_000 - ms);
    (error === undefined ? metrics.ok : metrics.failed(error.code)).value++;
    this.#runtime.audit?.served(this.contract.name, command, request, error?.code ?? "ok");
    if ("error" in outcome) this.health.failed(command, error!, startedMs, place);
    else this.health.answered(command, capability, outcome.output, startedMs, place);
    metrics.duration.observe(ms / 1_000);
  }

  failedAt(place: KeyPlace, command: string, error: MeshError, startedMs: number): boolean {
    this.health.failed(command, error, startedMs, place);
    return conductOf(error.code) === "fault" && this.health.leaves(command, nowMs());
  }

  report(): InstanceReport {
    return {
      ...this.info,
      ...this.health.faults.report,
      description: describeEntity(this.contract),
      running: this.#running,
      runs: this.#partitions.all.reduce((sum, { runs }) => sum + runs, 0),
      queued: 0,
      tasks: undefined,
      shards: { partitions: this.partitions, keys: this.keys },
      draining: this.draining,
      requests: requestReport(this.served.values()),
    };
  }

  async #drain(): Promise<void> {
    const left = this.#leave();
    await settledWithin(left, LEAVE_MS);
    const handedOver = this.#driver.stop();
    for (const partition of this.#partitions.all) partition.drain(this.#drainLimits);
    const finished = handedOver.then(() =>
      Promise.all(this.#partitions.all.map(async (one) => one.finished())),
    );
    const { workMs, effectsMs } = this.#drainLimits;
    const reached = watchForBroker(this.#runtime.link, workMs);
    let inTime = await settledWithin(finished, workMs + CANCEL_MS);
    // A canceled direct command that ignores its signal must not prolong the drain.
    const hasCommands = () =>
      this.#partitions.held !== undefined ||
      this.#partitions.all.some(({ underway }) => underway.hasLiveCommand);
    const isWorking = this.hasThreads || hasCommands();
    inTime ||= await settledWithin(finished, RELEASE_MS - CANCEL_MS);
    inTime ||= isWorking && reached() && (await settledWithin(finished, effectsMs - workMs));
    if (inTime || !hasCommands()) return this.#finish(inTime, left);
    await settledWithin(finished, Math.max(0, keyHold.ms + CANCEL_MS - RELEASE_MS));
    const finish = async () => this.#finish(await settledWithin(finished, RELEASE_MS), left);
    await this.#runtime.heldKeys.afterRelease(this.#partitions.held, finish);
    this.hasDrained = true;
  }

  async #finish(inTime: boolean, left: Promise<void>): Promise<void> {
    if (!inTime) {
      const about = { instance: this.instance };
      this.#runtime.log.warn(about, "drain timeout: partitions are left to expire");
    }
    this.#driver.close();
    for (const { partition } of this.#partitions.owned) this.#partitions.drop(partition);
    this.#closed.abort(canceledError(`Instance ${this.instance} has drained.`));
    await left;
    await settledWithin(this.#runtime.offers.ended(this.instance), this.#drainLimits.workMs);
    this.#runtime.outbox.flushTurn();
    await this.#runtime.link.settle();
    this.#control?.unsubscribe();
    this.#guarded?.close();
    this.#runtime.figures.remove(this.instance);
  }

  #start(partition: number, epoch: number): void {
    const made = this.#maker.make(this, partition, epoch);
    this.#partitions.add(made);
    void made.open();
  }

  async #quiesce(number: number): Promise<void> {
    const partition = this.#partitions.get(number);
    if (partition) await quiesceForSuccessor(partition, this.#runtime.directory, this.info);
  }

  async #request(
    partition: HostedPartition,
    envelope: Envelope,
    reply: string | undefined,
  ): Promise<void> {
    if (!partition.serves(envelope.recipient ?? "") || this.#runtime.offers.of(envelope.id)) return;
    const startedMs = nowMs();
    const { name, id, sentAt } = envelope;
    const untilMs = startedMs + timeoutOf(envelope);
    const answer = { id, reply, name, untilMs, takesParts: envelope.load >= TAKES_PARTS };
    const known = partition.requests.get(id);
    if (known !== undefined) {
      Object.assign(known, { reply, untilMs });
      const response = known.response ?? objection(partition, envelope);
      if (response) this.#answer({ ...answer, ...response });
      return;
    }
    partition.requests.add(id, answer);
    this.#runtime.metrics.requestLatency.observe(Math.max(0, nowUs() - sentAt) / 1e6);
    this.#running++;
    this.unanswered.add(answer);
    let outcome: Outcome;
    let counts = true;
    let room: Disposable | undefined;
    try {
      if (envelope.kind !== KINDS.request)
        [envelope, room] = await fetchRequest(this.#partitions, partition, envelope, answer);
      const key = validateKeyIn(this.contract, partition.partition, envelope);
      const command = readSentCommand(envelope);
      counts = command.input !== undefined; // a request without input only asks for an earlier command's outcome
      const renewal = renewalOf(this.#runtime, answer, envelope, startedMs, untilMs);
      outcome = await partition.execute({ command, envelope, key, name, renewal }, answer.untilMs);
    } catch (thrown) {
      if (isMeshError(thrown, "BAD_MESSAGE")) noteBadMessage(this.#runtime, thrown);
      outcome = { error: toMeshError(thrown).toJSON() };
    }
    room?.[Symbol.dispose]();
    this.#running--;
    this.unanswered.delete(answer);
    const hasMoved = "error" in outcome && isMoved(fromWireError(outcome.error));
    if (counts && !hasMoved) {
      const place = { key: envelope.recipient ?? "", partition: partition.partition };
      this.executed(place, envelope, outcome, startedMs);
    }
    const body =
      "error" in outcome
        ? { kind: KINDS.error, value: outcome.error }
        : { kind: KINDS.response, value: outcome.output, seq: outcome.wasRead ? WAS_READ : 0 };
    this.#answer({ ...answer, ...body, tally: this.#figures.capabilities.get(name) });
    partition.requests.answered(id, hasMoved ? undefined : body, nowMs() - startedMs);
  }

  #answer(answer: Answer): void {
    sendAnswer(this.#runtime, this.instance, this.#running, answer);
  }

  #obey(envelope: Envelope, reply: string | undefined): void {
    const { id, name, kind } = envelope;
    const answer = { id, reply, name, kind: KINDS.response };
    if (kind === KINDS.control && name === "describe") {
      const value = this.#runtime.figures.answer(this.instance, envelope) ?? this.report();
      this.#answer({ ...answer, value });
    } else if (kind === KINDS.control && name === "state") {
      this.unanswered.add(answer);
      const answered = () => this.unanswered.delete(answer);
      void answerState(this, this.#maker, envelope, reply).finally(answered);
    } else if (kind === KINDS.control && name === "executing") {
      this.#answer({ ...answer, value: this.work.report(envelope.value) });
    } else if (kind === KINDS.control && name === "pull") {
      this.#runtime.offers.pulled(envelope);
    } else if (kind === KINDS.control && name === "look") {
      this.work.look(envelope.seq);
    } else if (kind === KINDS.control && name === "drain") {
      this.#answer({ ...answer, value: null });
      obeyDrain(this.#runtime, this, envelope);
    } else {
      noteBadMessage(this.#runtime, new MeshError("BAD_MESSAGE", `No control verb ${name}.`));
    }
  }
}
