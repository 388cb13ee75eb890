import {
  Workspaces,
  currentWork,
  token,
  type Agent,
  type Checkpointer,
  type ClosedDecision,
  type DecideOptions,
  type Entity,
  type Journal,
  MeshError,
  type Principal,
  type State,
  type ThreadKeeper,
  type Topic,
  type IdOfSend,
} from "@plexus/core";
import type { Workspace, WorkspaceOptions } from "@plexus/workspace";
import type { Registry as MetricsRegistry } from "prom-client";
import type { z } from "zod";
import { Access } from "./access.ts";
import { createAgents, type MeshAgents } from "./api/agents.ts";
import { MeshAudit } from "./api/audit.ts";
import { MeshCanaries } from "./api/canaries.ts";
import { MeshDecisions } from "./api/decisions.ts";
import { MeshQuestions } from "./api/questions.ts";
import { MeshQueues } from "./api/queues.ts";
import { MeshSchedules } from "./api/schedules.ts";
import { MeshTasks } from "./api/tasks.ts";
import { MeshTraces } from "./api/traces.ts";
import { MeshTokens } from "./api/tokens.ts";
import { createTopics, type MeshTopics } from "./api/topics.ts";
import type { Bucket, BucketOptions } from "./data/state/bucket.ts";
import { type Client, type ClientOptions } from "./messaging/calls/client.ts";
import type { CommandHandler } from "./durable/entities/command-execution.ts";
import type { ElectOptions, Election } from "./data/leases/election.ts";
import type { EntityClient } from "./durable/entities/client.ts";
import type { EntityHostOptions } from "./data/partitions/host-options.ts";
import type { EntityHandlers } from "./durable/entities/handlers.ts";
import { halt, resume, type HaltOptions, type HaltSubject } from "./runtime/halts/requests.ts";
import type { Halt } from "./runtime/halts.ts";
import type {
  EventHandler,
  SubscribeOptions,
  Subscription,
} from "./messaging/topics/subscriber.ts";
import type { PublishOptions } from "./messaging/topics/publisher.ts";
import type { Handlers, HostOptions } from "./messaging/calls/host-options.ts";
import type { Hosted } from "./hosting/hosting.ts";
import type { JournalClient } from "./data/journals/client.ts";
import type { JournalCatalog } from "./data/journals/transfer.ts";
import type { Lease, LeaseOptions } from "./data/leases/lease.ts";
import type { Lock, LockInfo, LockOptions } from "./data/leases/locks.ts";
import type { Logger } from "./base/log.ts";
import { createMeter, type Meter } from "./base/metrics/meter.ts";
import type { AnyHandler } from "./messaging/calls/served-call.ts";
import type { Wanted } from "./durable/tasks/offers.ts";
import type { Projection, ProjectionSpec } from "./data/journals/projection.ts";
import { nowMs } from "./base/clock.ts";
import { allowancesOf, type Allowance } from "./runtime/chains/budget.ts";
import { assertProtection, onlySpends } from "./runtime/trust.ts";
import { sessions } from "./session-of.ts";
import { keepTopics } from "./retention/keep-topics.ts";
import { Session } from "./session.ts";
import { assertKnownOptions, type ConnectOptions } from "./connect-options.ts";
import type { SharedState } from "./data/state/shared-state.ts";
import type {
  NamedEventHandler,
  NamedSubscribeOptions,
  ReplayOptions,
  StoredEventHandler,
} from "./messaging/topics/stored-event.ts";
import { tap, type TappedMessage } from "./runtime/tap.ts";
import type { TaskHandle } from "./durable/tasks/handle.ts";
import type { SubmitOptions } from "./durable/tasks/submit-options.ts";
import { ThreadStore } from "./durable/threads/threads.ts";
import { MeshEntities } from "./api/entities.ts";
import type { Moved } from "./durable/tasks/isolation/move.ts";
import { isolate, type IsolateOptions } from "./durable/tasks/isolation/isolate.ts";
import type { PruneOptions, PruneReport, Retention } from "./retention/policy.ts";
import { forget, type ForgetOptions, type ForgetReport } from "./trust/forgetting/forget.ts";
import { idOfSend } from "./runtime/send-once.ts";

/**
 * Connects this process to a mesh. Without options, uses the broker in `PLEXUS_SERVERS`, or finds the broker of `plexus dev`.
 * Disposing the mesh drains all instances that this process hosts.
 *
 * Rejects with `NOT_CONNECTED`, `UNAUTHORIZED`, `INCOMPATIBLE_BROKER` or `INVALID_INPUT`.
 *
 * @example
 * ```ts
 * import { connect } from "plexus";
 *
 * await using mesh = await connect({ name: "desk", servers: "nats://127.0.0.1:4222" });
 * ```
 */
export async function connect(options: ConnectOptions = {}): Promise<Mesh> {
  assertKnownOptions(options);
  const replayed: unknown = Reflect.get(globalThis, REPLAY_MESH);
  if (replayed === undefined) return new Mesh(keepTopics(await Session.open(options)));
  if (replayed instanceof Mesh) return (replayed as Replayed).adopt(options);
  const text = "The program uses another copy of Plexus. Run the project's own: npx plexus replay.";
  throw new MeshError("INVALID_INPUT", text);
}

type Replayed = Mesh & { adopt(options: ConnectOptions): Mesh };

/** `plexus replay` sets this global, so that no copy of Plexus in its process connects for real. */
export const REPLAY_MESH = Symbol.for("plexus.replay");

// This file is longer than others because it lists the whole public API. Each member only delegates.

/**
 * A process's connection to a mesh, as {@link connect} returns it. Its methods take contracts, and host, call, submit, publish
 * or store by them.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: { greet: { input: z.string(), output: z.string() } },
 * });
 *
 * await using mesh = await connect();
 * await mesh.host(Greeter, { greet: (name) => `Hello, ${name}` });
 * console.log(await mesh.get(Greeter).greet("Ada"));
 * ```
 */
export class Mesh implements AsyncDisposable {
  /** Name of the mesh. */
  readonly mesh: string;
  /** Name of this process in the mesh. */
  readonly name: string;
  /** Unique id of this connection. */
  readonly client: string;
  /** The logger of this process. */
  readonly log: Logger;
  /** Lists, watches, inspects and drains the live instances, and calls them by name. */
  readonly agents: MeshAgents;
  /** Gives a version of an agent a fixed share of the agent's work. */
  readonly canaries: MeshCanaries;
  /** Finds and lists durable tasks, and retries failed tasks. */
  readonly tasks: MeshTasks;
  /** Counts, pauses and resumes the task queues. */
  readonly queues: MeshQueues;
  /** Starts tasks and workflow runs at set times. */
  readonly schedules: MeshSchedules;
  /** Lists the durable topics, with their stored events and the lag of their subscriptions. */
  readonly topics: MeshTopics;
  /** Records, reads, verifies and exports the audit trail. */
  readonly audit: MeshAudit;
  /** Reads the decisions that were made by vote, and the weights of the voters. */
  readonly decisions: MeshDecisions;
  /** Creates your own spans, and reads the traces that the broker stores. */
  readonly traces: MeshTraces;
  /** The inbox of all questions and approvals that are waiting for a person. */
  readonly questions: MeshQuestions;
  /** Session tokens for people and outside callers. */
  readonly tokens: MeshTokens;
  /** Sends commands to entities and reads their states and histories, by name and without their contracts. */
  readonly entities: MeshEntities;
  readonly #session: Session;
  readonly #access: Access;
  #meter: Meter | undefined;

  /** @internal Use {@link connect}. */
  constructor(session: Session) {
    this.#session = session;
    sessions.set(this, session);
    this.#access = new Access(session);
    this.agents = createAgents(session, this.#access);
    this.canaries = new MeshCanaries(session);
    this.tasks = new MeshTasks(session);
    this.queues = new MeshQueues(session);
    this.schedules = new MeshSchedules(session);
    this.topics = createTopics(session);
    this.audit = new MeshAudit(session);
    this.traces = new MeshTraces(session);
    this.questions = new MeshQuestions(session, this);
    this.decisions = new MeshDecisions(session);
    this.tokens = new MeshTokens(session);
    this.entities = new MeshEntities(session);
    this.mesh = session.mesh;
    this.name = session.name;
    this.client = session.client;
    this.log = session.tracer?.keeping(session.log) ?? session.log;
  }

  /** True while this process is connected to the broker. A lost connection is restored automatically. */
  get connected(): boolean {
    return this.#session.connected;
  }

  /** True once the mesh is closed. A closed mesh does not reconnect. */
  get closed(): boolean {
    return this.#session.ended.aborted;
  }

  /** The principal in this process's identity, or undefined if the process has no identity. */
  get principal(): Principal | undefined {
    return this.#session.trust?.principal;
  }

  /** @internal True once this process has used a `forgettable` contract: `@plexus/llm` then logs no prompts. */
  get usesForgettable(): boolean {
    return this.#session.usesForgettable;
  }

  /** @internal True if this process's role may spend from budgets, but may not set or release budgets. */
  get onlySpends(): boolean {
    return onlySpends(this.#session.trust);
  }

  /** prom-client's registry with this connection's metrics. */
  get metrics(): MetricsRegistry {
    return this.#session.metrics.registry;
  }

  /** Creates additional metrics, which are served together with the mesh's own. */
  get meter(): Meter {
    return (this.#meter ??= createMeter(this.#session.metrics.registry));
  }

  /**
   * Creates the streams of isolated agents and entities, and moves their data there from the shared streams. Safe to repeat.
   * Rejects with `INVALID_CONTRACT` while a host uses the shared streams, or if an entity cannot be moved (see `details.except`).
   */
  isolate(options: IsolateOptions): Promise<Moved> {
    return isolate(this.#session, options);
  }

  /** @internal Returns the function that records a model call's cost for the running cascade. */
  expenses(): ((cost: { nanoUsd: number; unpriced: boolean }) => void) | undefined {
    return this.closed
      ? undefined
      : this.#session.requireOpen().chains.tally.expenses(currentWork());
  }

  /** @internal The model budgets of the requests that the running handler serves. `@plexus/llm` reads them before each model call. */
  allowances(): Allowance[] {
    return allowancesOf(currentWork().request);
  }

  /** @internal */
  get idOfSend(): IdOfSend {
    return idOfSend;
  }

  /** @internal The remaining time and abort signal of the running handler, which bound model calls. Undefined outside a handler. */
  handling(): { readonly leftMs: number; readonly signal: AbortSignal } | undefined {
    const scope = currentWork().request;
    if (scope === undefined || scope.ended) return undefined;
    return { leftMs: scope.deadlineMs - nowMs(), signal: scope.signal };
  }

  /**
   * Hosts an instance of an agent, which callers discover and call until it is drained. An instance of an entity owns a share of the
   * partitions, which are rebalanced when instances join, leave or die.
   */
  host<C extends Agent | Entity>(
    contract: C,
    // Avoid overloads: TypeScript would report a wrong agent handler as "the contract is not an entity".
    handlers: { agent: Handlers<C>; entity: EntityHandlers<C> }[C["kind"]],
    options?: { agent: HostOptions; entity: EntityHostOptions }[C["kind"]],
  ): Promise<Hosted>;
  async host(
    contract: Agent | Entity,
    handlers: object,
    options: HostOptions & EntityHostOptions = {},
  ): Promise<Hosted> {
    assertProtection(this.#session, contract);
    const { hosting } = this.#session;
    if (contract?.kind === "entity") {
      return hosting.entity(contract, handlers as Record<string, CommandHandler>, options);
    }
    return hosting.agent(contract, handlers as Record<string, AnyHandler>, {
      ...options,
      mesh: this,
    });
  }

  /**
   * Returns a client for an agent, `mesh.get(Analyst).score(window)`, or an entity key, `mesh.get(Account, "ada").deposit(5)`. In work that
   * may run again, such as a task or a listener, a call of a durable capability that is not idempotent submits a task and awaits its result.
   */
  get<A extends Agent>(contract: A, options?: ClientOptions): Client<A>;
  get<E extends Entity>(contract: E, key: string): EntityClient<E>;
  get(contract: Agent | Entity, option?: ClientOptions | string): unknown {
    assertProtection(this.#session, contract);
    if (contract?.kind === "entity") {
      return this.#session.entities.client(contract, option as string);
    }
    return this.#access.client(contract, option as ClientOptions | undefined);
  }

  /**
   * Submits a task to the best of the agents that offer a capability, ranked by their own measurements of success and speed, and by price.
   * Rejects with `NO_AGENT` if no agent offers the capability and `otherwise` is not set.
   */
  submit(wanted: Wanted, input: unknown, options?: SubmitOptions): Promise<TaskHandle>;
  /**
   * Submits a task to a capability declared `durable`. Resolves when the broker has stored the task. From then on the task is executed at
   * least once, even if processes crash, and its result is recorded exactly once.
   */
  submit<A extends Agent, K extends keyof A["capabilities"] & string>(
    contract: A,
    capability: K,
    input: z.input<A["capabilities"][K]["input"]>,
    options?: SubmitOptions,
  ): Promise<TaskHandle<z.output<A["capabilities"][K]["output"]>>>;
  async submit(
    target: Agent | Wanted,
    capabilityOrInput: unknown,
    inputOrOptions?: unknown,
    options: SubmitOptions = {},
  ): Promise<TaskHandle> {
    const { tasks } = this.#session;
    if ("kind" in target) {
      assertProtection(this.#session, target);
      return tasks.submit(target, capabilityOrInput as string, inputOrOptions, options);
    }
    return tasks.submitWanted(target, capabilityOrInput, inputOrOptions as SubmitOptions);
  }

  /**
   * Publishes an event, at most once. Await the promise for backpressure: it resolves at once unless the send buffer is full. On a durable
   * topic it resolves when the event is stored. Rejects with `INVALID_INPUT`, `MESSAGE_TOO_LARGE`, `NOT_CONNECTED` or `OVERLOADED`. A
   * durable topic can also reject with `TIMEOUT`, in which case the event may have been stored.
   */
  publish<T extends Topic>(
    topic: T,
    value: z.input<T["schema"]>,
    options?: PublishOptions,
  ): Promise<void> {
    if (topic.protection !== undefined) return this.#access.publishProtected(topic, value, options);
    return this.#access.publisher(topic).publish(value, options);
  }

  /**
   * Subscribes to a topic. Resolves when the broker has the subscription, so that all later events arrive. On a durable topic, `name`
   * resumes where the subscription of that name stopped, and `from` without `name` replays the stored events.
   */
  subscribe<T extends Topic>(
    topic: T,
    handler: NamedEventHandler<T>,
    options: NamedSubscribeOptions<T["parameters"][number]>,
  ): Promise<Subscription>;
  subscribe<T extends Topic>(
    topic: T,
    handler: StoredEventHandler<T>,
    options:
      | NamedSubscribeOptions<T["parameters"][number]>
      | ReplayOptions<T["parameters"][number]>,
  ): Promise<Subscription>;
  subscribe<T extends Topic>(
    topic: T,
    handler: EventHandler<T>,
    options?: SubscribeOptions<T["parameters"][number]>,
  ): Promise<Subscription>;
  async subscribe(
    topic: Topic,
    handler: NamedEventHandler<Topic>,
    options: NamedSubscribeOptions | ReplayOptions | SubscribeOptions = {},
  ): Promise<Subscription> {
    return this.#access.subscribe(topic, handler, options);
  }

  /** Opens a journal: typed events by key, appended with optimistic concurrency, and read or followed from any position. */
  journal<J extends Journal>(contract: J): JournalClient<J> {
    assertProtection(this.#session, contract);
    return this.#session.journals.client(contract) as unknown as JournalClient<J>;
  }

  /** Lists, exports, imports and checks the journals of the mesh, without their contracts. */
  get journals(): JournalCatalog {
    return this.#session.journals.catalog;
  }

  /** Folds the events of a journal or entity into a live state, which is kept in memory or stored in the broker with its position. */
  async project<S extends Journal | Entity, Folded>(
    source: S,
    spec: ProjectionSpec<S, Folded>,
  ): Promise<Projection<Folded>> {
    this.#session.requireNotClosing();
    assertProtection(this.#session, source);
    const projection = await this.#session.journals.project(source, spec as never);
    return projection as Projection<Folded>;
  }

  /**
   * Acquires a named lease, which one process of the mesh holds at a time. Rejects with `CANCELED`, `NOT_CONNECTED`, or, if another process
   * holds the lease, `CONFLICT` (`wait: 0`) or `TIMEOUT`. Not reentrant: a holder that asks again waits for itself.
   */
  async lease(name: string, options?: LeaseOptions): Promise<Lease> {
    this.#session.requireOpen();
    return this.#session.explained(this.#session.leases.acquire(name, options));
  }

  /**
   * Acquires a named lock: a lease that records its purpose and is granted in order of request. Not reentrant. Rejects with `CANCELED`,
   * `NOT_CONNECTED`, or with `CONFLICT` (`wait: 0`) or `TIMEOUT`, which name the holder and its purpose.
   */
  async lock(name: string, options: LockOptions): Promise<Lock> {
    this.#session.requireNotClosing();
    return this.#session.explained(this.#session.locks.acquire(name, options));
  }

  /** Lists the locks that any process holds or waits for, with their purposes. */
  locks(): Promise<LockInfo[]> {
    return this.#session.explained(this.#session.locks.list());
  }

  /** Asks agents, models or people independently, and counts their signed ballots. If no answer wins, `status` is `undecided`. */
  async decide<const Value = unknown, Question = unknown>(
    question: Question,
    options: DecideOptions<Value, Question>,
  ): Promise<ClosedDecision<Value>> {
    const decision = this.#session.decisions.decide(question, options as DecideOptions, this);
    return decision as Promise<ClosedDecision<Value>>;
  }

  /** Joins a leader election. Among all processes that join under the same name, one at a time runs `onElected`. */
  elect(name: string, options: ElectOptions): Election {
    this.#session.requireNotClosing();
    return this.#session.leases.elect(name, options);
  }

  /** Opens a key-value bucket for small values that the mesh's processes share, with compare-and-set. Costs nothing until first use. */
  bucket(name: string, options: BucketOptions = {}): Bucket {
    return this.#session.buckets.open(token("Bucket", name), options);
  }

  /** Opens a shared state: small typed values by key, which any process can read and change with compare-and-swap. */
  state<S extends z.ZodType>(contract: State<S>): SharedState<S> {
    assertProtection(this.#session, contract);
    return this.#session.states.open(contract);
  }

  /** Makes this process a host of workspaces. One host owns each workspace, and another takes over if the owner dies. */
  hostWorkspaces(options?: EntityHostOptions): Promise<Hosted> {
    return this.host(Workspaces, this.#session.workspaces.handlers, options);
  }

  /** Opens a versioned file tree that many agents edit at once, each under its own name. A process must call `hostWorkspaces`. */
  workspace(name: string, options: WorkspaceOptions = {}): Workspace {
    const ownerOf = (key: string) => this.get(Workspaces, key);
    return this.#session.workspaces.open(name, this.name, ownerOf, options);
  }

  /**
   * Makes this process a host of threads. One host owns each thread and runs it through the keeper. Another takes over if it dies.
   * @internal `hostGraph` uses this method to host graphs.
   */
  hostThreads(
    contract: Entity,
    keep: (store: Checkpointer) => ThreadKeeper,
    options: EntityHostOptions = {},
  ): Promise<Hosted> {
    assertProtection(this.#session, contract);
    return this.#session.hosting.threads(contract, keep, options);
  }

  /** Reads the stored threads of a graph without asking their owners. Pass the result to `readRun` or `readStep`. */
  threads(contract: Entity): ThreadStore {
    return new ThreadStore(this.#session.entities.servicesOf(contract.name), contract);
  }

  /**
   * Stops an agent, a capability (`"analyst.score"`) or everything (`"*"`). Running work is canceled, calls are refused with `HALTED`, and
   * durable work is kept until {@link resume}. Resolves when the halt is stored. All processes obey within a second.
   */
  async halt(subject: HaltSubject, options: HaltOptions = {}): Promise<Halt> {
    this.#session.requireNotClosing();
    await this.#session.registry.ensureExists();
    const halted = await halt(this.#session, subject, options);
    const { split } = this.#session.requireOpen().domains;
    if (split === undefined) return halted;
    throw new MeshError(split.code, `It is halted in one JetStream domain only. ${split.message}`);
  }

  /** Ends and returns the halt of exactly this subject, or undefined if there was none. Kept durable work continues automatically. */
  async resume(subject: HaltSubject): Promise<Halt | undefined> {
    this.#session.requireNotClosing();
    return resume(this.#session, subject);
  }

  /**
   * Permanently destroys an id's encryption keys in `forgettable` contracts, and removes the schedules and questions `about` the id.
   * Safe to repeat. Rejects with `STILL_READABLE`, with the report as details, if records of the id remain readable.
   */
  async forget(id: string, options: ForgetOptions = {}): Promise<ForgetReport> {
    const runtime = this.#session.requireNotClosing();
    const { Mentions } = await import("./trust/forgetting/mentions.ts");
    const mentions = new Mentions(this.schedules, this.#session.buckets);
    return forget(runtime, this.#session.personalKeys, mentions, id, options);
  }

  /**
   * Permanently deletes finished work that is older than the policy allows: `mesh.prune({ threads: "30d" })`. Safe to repeat, and works
   * when the store is full. The report has a `problem` for each store that could not be pruned. With roles, only an admin may prune.
   */
  async prune(policy: Retention, options: PruneOptions = {}): Promise<PruneReport> {
    return (await import("./retention/prune.ts")).prune(this.#session, policy, options);
  }

  /** @internal Deletes a thread, for `remoteGraph`. */
  async deleteThread(contract: Entity, thread: string): Promise<boolean> {
    return (await import("./retention/prune.ts")).deleteThread(this.#session, contract, thread);
  }

  /** Returns the halts that are in force in the mesh. */
  halts(): readonly Halt[] {
    return this.#session.requireOpen().halts.list;
  }

  /**
   * Calls `listener` with every message of the mesh as it passes. Returns a function that stops listening.
   * @param onRefused is called if the broker's permissions let this user see no messages
   */
  tap(
    listener: (message: TappedMessage) => void,
    onRefused?: (error: MeshError) => void,
  ): () => void {
    return tap(this.#session.requireOpen(), listener, onRefused);
  }

  /** Drains every hosted instance and subscription, releases every lease, flushes, disconnects. */
  close(): Promise<void> {
    return this.#session.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
