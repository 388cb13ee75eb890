import {
  RetentionPolicy,
  type ConsumerInfo,
  type StreamConfig,
  type StreamInfo,
} from "@nats-io/jetstream";
import { MeshError, type ResolvedDurability, type Subjects, createSubjects } from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { BrokerClock } from "../jetstream/broker-clock.ts";
import type { Expectation, JetStream } from "../jetstream/jetstream.ts";
import { MAX_SUBJECTS } from "../jetstream/last-messages.ts";
import type { StoredMessage } from "../jetstream/stored-message.ts";
import type { Link } from "../connection/link.ts";
import { GroupCommit, allowBatches } from "../streams/group-commit.ts";
import { QueueCapacity, watermarksOf, type Queued } from "../streams/queue-capacity.ts";
import { ageMsOf } from "../streams/stream-age.ts";
import { tryUpdate } from "../streams/streams.ts";
import { isPool, laneConfig, laneName, laneOf, taskId, type TaskLane } from "./task-lane.ts";
import { FIRST_ONLY, queueConfig } from "./task-streams.ts";
import { consistentRead } from "./consistent-read.ts";
import { LaneListing } from "./lane-listing.ts";
import { ObjectBucket } from "../stores/object-bucket.ts";
import { LazyStore, unlessUnprovided } from "../stores/lazy-store.ts";
import { isDecidedConflict, isNoConsumer, noneWithoutStream } from "../jetstream/error.ts";
import { assertMoved, markedIf, unmark } from "../streams/move-mark.ts";

const NS_PER_MS = 1_000_000;
const NOTHING = new Uint8Array(0);

/** A task as the broker holds it: its result once it has one, and until then its queued message. */
export type FoundTask = { readonly result: StoredMessage } | { readonly queued: StoredMessage };

type ConsumerLoad = Record<"waiting" | "working" | "pulls" | "delivered", number>;

/** How long the results and dead letters of tasks are kept. */
export interface Retention {
  readonly resultsMs: number;
  readonly deadLettersMs: number;
  /** Applies the retention to streams that may have existed with other ages. Resolves with the resulting max age of results. */
  settle(found: Record<"results" | "deadLetters" | "effects", StreamInfo>): Promise<number>;
}

/** The streams of durable work: queued tasks, recorded results and effects, dead letters. All on file. */
export class TaskStore extends LazyStore {
  readonly tasks: string;
  readonly results: string;
  readonly dead: string;
  readonly effects: string;
  /** The bucket of large values, which is created when the first one is stored. */
  readonly objects: ObjectBucket;
  /** True if the streams belong to one isolated agent. */
  readonly isolated: boolean;
  /** The broker's clock, by which delayed tasks become due. */
  readonly clock: BrokerClock;
  /** The writers of results and of effects, which let many tasks share a disk flush. */
  readonly resultWrites: GroupCommit;
  readonly effectWrites: GroupCommit;
  readonly listing: LaneListing;
  /** How long the broker keeps results. 0 means forever, or not known yet. */
  resultsMs = 0;
  /** False if the queue is from an earlier release, and this user may not allow atomic batches on it. */
  takesBatches = true;
  /** False if the stream of effects is from an earlier release, and this user may not change it. */
  replacesEffects = false;
  /** The bytes of the queue that new tasks may fill. */
  capacity = Infinity;
  readonly #link: Link;
  readonly #js: JetStream;
  readonly #subjects: Subjects;
  readonly #retention: Retention;
  /** Guards the queue's size limit. Undefined if the queue has none. */
  #room: QueueCapacity | undefined;
  readonly #consumers = new Map<string, Promise<void>>();

  constructor(link: Link, js: JetStream, subjects: Subjects, retention: Retention) {
    super(link);
    this.tasks = subjects.stream("tasks");
    this.results = subjects.stream("results");
    this.dead = subjects.stream("dead");
    this.effects = subjects.stream("effects");
    this.objects = new ObjectBucket(link, js, subjects);
    this.isolated = subjects.owner !== undefined;
    this.clock = new BrokerClock(js, this.tasks);
    this.resultWrites = new GroupCommit(link, js, this.results);
    this.effectWrites = new GroupCommit(link, js, this.effects);
    this.listing = new LaneListing(js, this.tasks);
    this.#link = link;
    this.#js = js;
    this.#subjects = subjects;
    this.#retention = retention;
  }

  /**
   * Creates a lane's shared consumer unless it exists. An existing one is left unchanged, because the submitter may have another version of
   * the contract than the host. Returns false if this process already knew that the consumer exists.
   */
  async openLane(lane: TaskLane, durability: ResolvedDurability): Promise<boolean> {
    const name = laneName(lane);
    const known = this.#consumers.get(name);
    if (known !== undefined) {
      await known;
      return false;
    }
    const made = this.isolated
      ? this.requestLane(lane)
      : this.streams
          .addConsumer(this.tasks, laneConfig(this.filter(lane), lane, durability))
          .then(() => undefined);
    this.#consumers.set(name, made);
    made.catch(() => this.#consumers.delete(name));
    await made;
    return true;
  }

  /** Asks the agent's hosts to create a task queue. Submitters may not, because the right to create consumers would let them take tasks. */
  async requestLane(lane: TaskLane): Promise<void> {
    const subject = this.#subjects.lane(lane.agent, laneName(lane));
    const expect = { sequence: 0 };
    await this.#js.publish(subject, NOTHING, { expect }).catch(ignoring(isDecidedConflict));
  }

  /** Calls `make` for each task queue that a submitter has requested. If `make` returns false, the request stays for another host. */
  async grantLanes(agent: string, make: (lane: TaskLane) => Promise<boolean>): Promise<void> {
    for (const subject of await this.#js.subjects(this.tasks, this.#subjects.lane(agent, "*"))) {
      const lane = laneOf(subject.slice(subject.lastIndexOf(".") + 1));
      const sound = lane?.agent === agent && /^[^*>/\\]+$/.test(lane.tenant);
      if (!sound || (await make(lane))) await this.#js.purge(this.tasks, subject);
    }
  }

  /** Creates a task queue's shared consumer, or updates it to the settings of the host's contract. */
  async settleLane(lane: TaskLane, durability: ResolvedDurability): Promise<void> {
    const config = laneConfig(this.filter(lane), lane, durability);
    if (await this.streams.addConsumer(this.tasks, config)) return;
    const { durable_name: name, ack_wait, max_ack_pending } = config;
    await this.streams.updateConsumer(this.tasks, name, { ack_wait, max_ack_pending });
  }

  /** Makes the next {@link openLane} ask the broker again. */
  forgetLane(consumer: string): void {
    this.#consumers.delete(consumer);
  }

  /** Lists the existing task queues of one agent or of all agents, whichever process made them. */
  async lanes(agent?: string): Promise<TaskLane[]> {
    const lanes = await this.listing.read();
    return agent === undefined ? [...lanes.values()].flat() : [...(lanes.get(agent) ?? [])];
  }

  /** Returns the subject filter that matches the tasks of one queue. */
  filter({ agent, capability, priority, tenant }: TaskLane): string {
    if (isPool(tenant)) return this.#subjects.task(agent, capability, tenant + priority, "*", "*");
    return this.#subjects.task(agent, capability, priority, tenant, "*");
  }

  /** Counts a lane's tasks and open pull requests, and gives the sequence of its last delivered task. Undefined without a consumer. */
  async laneLoad(consumer: string): Promise<ConsumerLoad | undefined> {
    const asked = this.#js.api<ConsumerInfo>(`CONSUMER.INFO.${this.tasks}.${consumer}`, {});
    const info = await asked.catch(ignoring(isNoConsumer));
    if (info === undefined) return undefined;
    const { num_pending: waiting, num_ack_pending: working, num_waiting: pulls } = info;
    return { waiting, working, pulls, delivered: info.delivered.stream_seq };
  }

  /** Deletes a task queue's consumer. Its tasks stay in the stream. */
  async removeLane(consumer: string): Promise<void> {
    const request = `CONSUMER.DELETE.${this.tasks}.${consumer}`;
    await this.#js.api(request, {}).catch(ignoring(isNoConsumer));
    this.forgetLane(consumer);
  }

  /** Makes the next use check the streams and consumers again, because the broker may have lost them. */
  override forget(): void {
    super.forget();
    this.#consumers.clear();
  }

  /**
   * Finds a task's result or queued message. Undefined means that the task certainly does not exist: a stale leader or lagging replica
   * cannot cause that answer. Rejects with `TIMEOUT` or `NOT_CONNECTED` while no broker can give a certain answer.
   */
  async find(task: string): Promise<FoundTask | undefined> {
    const seen = await Promise.all([this.result(task), this.queued(task)]);
    const queuedAt = this.#queuedAt(task);
    // A task leaves the queue only after its result is recorded or its next attempt is queued. So if it is in neither place, check the
    // queue and then the results again, and do that twice in case an attempt was queued in between.
    for (let [result, queued] = seen, rounds = 0; ; rounds++) {
      if (result) return { result };
      if (queued) return { queued };
      if (rounds === 2) return undefined;
      // These reads are expensive, so they run only if the task seems to be missing.
      queued = await noneWithoutStream(this.certainly(this.tasks, queuedAt));
      result = await noneWithoutStream(this.certainResult(task));
    }
  }

  /** A task's recorded result, read from the leader, which may be stale. */
  result(task: string): Promise<StoredMessage | undefined> {
    const subject = this.endOf(task);
    if (!this.isolated) return noneWithoutStream(this.#js.last(this.results, subject));
    return noneWithoutStream(this.#js.next(this.results, subject, 1));
  }

  /** Those of these tasks that have a result. Any replica may answer, so the newest may be missing. */
  async endedAmong(tasks: readonly string[]): Promise<string[]> {
    const ended = new Set<string>();
    for (let from = 0; from < tasks.length; from += MAX_SUBJECTS) {
      const subjects = tasks.slice(from, from + MAX_SUBJECTS).map((task) => this.endOf(task));
      for (const result of await this.#js.lastOf(this.results, subjects)) ended.add(taskId(result));
    }
    return [...ended];
  }

  /** A task's recorded result, read with the guarantee of {@link certainly}. */
  async certainResult(task: string): Promise<StoredMessage | undefined> {
    const last = await this.certainly(this.results, this.endOf(task));
    return last && this.isolated ? ((await this.result(task)) ?? last) : last;
  }

  /** The subject that records a task's end. An isolated agent has two such subjects, and the first message on either counts. */
  endOf(task: string): string {
    return this.isolated ? `${this.#subjects.root}.*.${task}` : this.#subjects.done(task);
  }

  /** The write condition that keeps an isolated agent's task from getting a second result. Elsewhere a per-subject limit does that. */
  unended(task: string): { expect: Expectation } | undefined {
    return this.isolated ? { expect: { sequence: 0, subject: this.endOf(task) } } : undefined;
  }

  /** The time up to which results have expired, in ms since the epoch. 0 if they never expire. */
  async expiredUntil(): Promise<number> {
    const info = await this.#js.info(this.results);
    return ageMsOf(info) && Date.parse(info.ts!) - ageMsOf(info);
  }

  /** A task's queued message, due now or later, read from the leader, which may be stale. */
  queued(task: string): Promise<StoredMessage | undefined> {
    return noneWithoutStream(this.#js.last(this.tasks, this.#queuedAt(task)));
  }

  /** A strongly consistent read of a subject's last message: see {@link consistentRead}. */
  certainly(stream: string, subject: string): Promise<StoredMessage | undefined> {
    const inQueue = this.isolated ? "ttl" : "purge"; // a role that only reads may not purge
    const removal = stream === this.tasks ? inQueue : "max-age";
    return consistentRead(this.#link, this.#js, { stream, subject, removal });
  }

  /** True if the queue has a size limit, so that a retry may find no room. */
  get isSized(): boolean {
    return this.#room !== undefined;
  }

  /** Stores a task as `JetStream.publish` does. Throws `LIMIT_EXCEEDED` if the queue has no room. */
  enqueue(task: Queued): Promise<unknown> {
    return this.#room?.addTask(task) ?? this.#js.publish(task.subject, task.data, task);
  }

  /** Stores the next attempt of a task. Returns false if the queue has no room. */
  requeue(attempt: Queued): Promise<boolean> {
    return this.#room?.addAttempt(attempt) ?? this.enqueue(attempt).then(() => true);
  }

  /** Throws `LIMIT_EXCEEDED` if {@link enqueue} would currently refuse a task of this size, after `added` other bytes. */
  assertCapacity(bytes: number, added?: number): Promise<void> | undefined {
    return this.#room?.assertCapacity(bytes, added);
  }

  /** The bytes that a batch of events' tasks may take now. */
  spareBytes(): Promise<number> | number {
    return this.#room?.spareBytes() ?? Infinity;
  }

  /** Takes a task off the queue, or only its messages up to a sequence. */
  async dequeue(task: string, upTo?: number): Promise<void> {
    await this.#js.purge(this.tasks, this.#queuedAt(task), upTo);
  }

  #queuedAt(task: string): string {
    return this.#subjects.task("*", "*", "*", "*", task);
  }

  /** True if the agent is isolated and the shared streams hold some of its data. An agent with results there also has lanes. */
  async isShared(): Promise<boolean> {
    const { mesh, owner } = this.#subjects;
    if (owner === undefined) return false;
    const shared = new TaskStore(this.#link, this.#js, createSubjects(mesh), this.#retention);
    if (!(await this.streams.info(shared.tasks))) return false;
    return (
      (await shared.lanes(owner)).length > 0 ||
      (await this.streams.holds(shared.tasks, `${mesh}.task.${owner}.*.*.*.*`)) ||
      this.streams.holds(shared.dead, `${mesh}.dead.${owner}.>`)
    );
  }

  protected async make(): Promise<void> {
    this.streams.assertJetStream();
    const { owner } = this.#subjects;
    const own = this.isolated && (await this.streams.info(this.tasks));
    if (own) assertMoved(own);
    const isNew = this.isolated && !own;
    if (isNew && (await unlessUnprovided(this.tasks, this.isShared()))) {
      const text = `The tasks of ${owner} are in the shared streams. Stop its hosts and move them with mesh.isolate({ agents: ["${owner}"] }), or connect with isolated: { except: ["${owner}"] }.`;
      throw new MeshError("INVALID_CONTRACT", text);
    }
    await this.create();
  }

  /** Opens the isolated streams for use, once all data from the shared streams has been moved into them. */
  moved(): Promise<void> {
    return unmark(this.streams, this.tasks);
  }

  /** Creates the streams without checking the shared ones. @param moving new streams stay closed until {@link moved} */
  async create(moving = false): Promise<void> {
    const { root } = this.#subjects;
    const { resultsMs, deadLettersMs } = this.#retention;
    const limits = { retention: RetentionPolicy.Limits };
    const [{ config }, results, effects, dead] = await Promise.all([
      this.streams.make({ ...queueConfig(this.#subjects), ...markedIf(moving) }),
      this.#makeAs(FIRST_ONLY, {
        ...limits,
        name: this.results,
        allow_atomic: true,
        subjects: [`${root}.done.>`, ...(this.isolated ? [this.#subjects.canceled("*")] : [])],
        max_age: resultsMs * NS_PER_MS,
      }),
      this.#makeAs(FIRST_ONLY, {
        ...limits,
        name: this.effects,
        allow_atomic: true,
        allow_rollup_hdrs: true,
        subjects: [`${root}.effect.>`],
      }),
      this.streams.make({
        ...limits,
        name: this.dead,
        subjects: [`${root}.dead.>`],
        max_age: deadLettersMs * NS_PER_MS,
      }),
    ]);
    for (const one of [results, effects]) await allowBatches(this.#link, one.config);
    this.takesBatches =
      config.allow_atomic || (await tryUpdate(this.#link, this.tasks, { allow_atomic: true }));
    this.replacesEffects =
      effects.config.allow_rollup_hdrs ||
      (await tryUpdate(this.#link, this.effects, { allow_rollup_hdrs: true }));
    this.resultsMs = await this.#retention.settle({ results, effects, deadLetters: dead });
    this.objects.followRetention(this.resultsMs);
    const { max_bytes: limit } = config;
    this.capacity = watermarksOf(limit, this.#link.maxPayload).task;
    this.#room =
      limit > 0 ? new QueueCapacity(this.#js, this.tasks, this.#link.maxPayload) : undefined;
  }

  /** Creates a stream, or updates an existing one to the required `settings`. */
  async #makeAs(
    settings: Partial<StreamConfig>,
    config: Partial<StreamConfig> & { name: string },
  ): Promise<StreamInfo> {
    const made = await this.streams.make({ ...config, ...settings });
    const names = Object.keys(settings) as (keyof StreamConfig)[];
    if (names.some((name) => made.config[name] !== settings[name]))
      await this.streams.update(config.name, settings);
    return made;
  }
}
