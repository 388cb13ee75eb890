import { hostname } from "node:os";
import { MeshError, onAbort, type Agent, type Entity, type ThreadKeeper } from "@plexus/core";
import { ask } from "../runtime/control/control-request.ts";
import type { CommandHandler } from "../durable/entities/command-execution.ts";
import type { InstanceInfo } from "../runtime/directory.ts";
import type { HostedEntity } from "../data/partitions/partition-host.ts";
import type { EntityHostOptions } from "../data/partitions/host-options.ts";
import type { PartitionMaker } from "../data/partitions/hosted-partition.ts";
import { entityPartitions } from "../durable/entities/entity-partitions.ts";
import { IndexedPartition } from "../durable/threads/indexed-partition.ts";
import { INDEX_PARTITION } from "../durable/threads/postings.ts";
import { ThreadPartition } from "../durable/threads/thread-partition.ts";
import { ThreadStore } from "../durable/threads/threads.ts";
import { HostedAgent } from "../messaging/calls/hosted-agent.ts";
import { canaryInfo, instanceInfo, ownerCanaryInfo } from "../messaging/calls/instance-info.ts";
import type { HostOptions } from "../messaging/calls/host-options.ts";
import { assertCanSubscribe, assertCanPublish } from "../transport/connection/permission-probe.ts";
import type { Halts } from "../runtime/halts.ts";
import { MicroFace } from "./micro.ts";
import { serveObservability, type ObservabilityServer, type HttpOptions } from "./health-server.ts";
import type { AnyHandler } from "../messaging/calls/served-call.ts";
import type { Entities } from "../durable/entities/entities.ts";
import type { Metrics } from "../base/metrics/metrics.ts";
import type { Stalls } from "../base/stalls.ts";
import type { Lifelines } from "../runtime/membership/lifelines.ts";
import { assertRecordFits } from "../runtime/membership/record.ts";
import type { Registry } from "../runtime/membership/registry.ts";
import type { Runtime } from "../runtime/runtime.ts";
import { TaskWorker } from "../durable/tasks/workers/worker.ts";
import type { TaskRouter } from "../durable/tasks/isolation/task-router.ts";
import { assertProtection, type Trust } from "../runtime/trust.ts";
import { assertSameIsolation } from "../runtime/isolation.ts";
import { countForInbox } from "../durable/causes/later-events.ts";
import { Listener } from "../durable/listeners/listener.ts";
import { watchOrphans } from "../durable/listeners/orphans.ts";
import { listensInfo, type AnswerWaker } from "../durable/listeners/subscription.ts";
import { ReleaseWatch } from "../durable/releases/release-check.ts";
import type { Topics } from "../messaging/topics/topics.ts";
import { watchUnmovedWork } from "../durable/tasks/isolation/unmoved-work.ts";

/** The part of a session that `Hosting` uses. */
export interface HostingContext {
  readonly client: string;
  readonly connected: boolean;
  readonly closing: boolean;
  readonly metrics: Metrics;
  readonly registry: Registry;
  readonly lifelines: Lifelines;
  readonly tasks: TaskRouter;
  readonly topics: Topics;
  readonly trust: Trust | undefined;
  readonly entities: Entities;
  /** Entities hosted so far. */
  readonly hostedEntities: Iterable<HostedEntity>;
  readonly subscriptions: ReadonlySet<unknown>;
  watchAnswers(agent: string): AnswerWaker;
  /** Throws `NOT_CONNECTED` if the connection is about to close. */
  requireNotClosing(): Runtime;
  /** Resolves when the broker knows the subscriptions made so far. */
  confirm(): Promise<void>;
  /** Migrates the mesh, which `connect` has not done if it was given `absent`. */
  migrate(): Promise<void>;
}

/** A hosted instance. Disposing the instance drains it. */
export interface Hosted extends AsyncDisposable {
  readonly info: InstanceInfo;
  /** Leaves the mesh without losing a call. Resolves when the last call is answered. */
  drain(): Promise<void>;
}

const ANSWER_MS = 1_000;
const OWN_SERVER_MS = 3_000; // the time in which a program that subscribes can take its port for a server of its own
const NO_PARTITION = -1;
/** The connections of this process that serve a port only because they subscribe. Each leaves its port to a connection that hosts. */
const subscribersByPort = new Map<number | undefined, Hosting>();

/** Manages the instances that one mesh connection hosts, and the HTTP server for their metrics and probes. */
export class Hosting {
  readonly agents = new Set<HostedAgent>();
  readonly #context: HostingContext;
  readonly #http: HttpOptions | false;
  readonly #micro: MicroFace;
  readonly #stalls: Stalls;
  #server: Promise<ObservabilityServer> | undefined;
  #count = 0;

  constructor(context: HostingContext, runtime: Runtime, http: HttpOptions | false) {
    this.#context = context;
    this.#http = http;
    this.#stalls = runtime.stalls;
    this.#micro = new MicroFace(runtime);
    runtime.halts.hosts = (agent) => {
      for (const { contract } of this.#hosts()) if (contract.name === agent) return true;
      return false;
    };
    runtime.halts.watch(() => this.#stopHalted(runtime.halts));
  }

  /** Hosts an instance of an agent. */
  async agent(
    contract: Agent,
    handlers: Record<string, AnyHandler>,
    options: HostOptions & { readonly mesh: object },
  ): Promise<Hosted> {
    const context = this.#context;
    const runtime = context.requireNotClosing();
    if (contract?.kind !== "agent") {
      const text = "mesh.host() takes a contract made by agent() or entity().";
      throw new MeshError("INVALID_CONTRACT", text);
    }
    const place = await this.#place(contract.name);
    const info = {
      ...instanceInfo(runtime, contract, options, place),
      ...canaryInfo(options),
      repeatable: Object.entries(contract.capabilities).flatMap(([name, one]) =>
        one.idempotent || one.readOnly ? name : [],
      ),
      ...listensInfo(contract, runtime.subjects.mesh),
    };
    await assertCanSubscribe(
      runtime.link,
      info.capabilities.map((one) => runtime.subjects.rpcInstance(info.agent, one, info.instance)),
    );
    context.requireNotClosing();
    assertRecordFits(info, runtime.link.maxPayload);
    if (TaskWorker.needed({ contract })) assertSameIsolation(runtime, contract.name);
    const listeners = this.#listeners(contract, info);
    const host = new HostedAgent(runtime, contract, handlers, options, info, {
      leave: async () => {
        options.onDrain?.();
        for (const listener of listeners) listener.close();
        release?.close();
        await context.registry.leave(info);
        this.#micro.remove(host);
      },
      pause: async () => {
        await context.registry.leave(info);
        await host.tasks?.drain();
      },
      resume: async () => {
        await context.registry.register(info, true);
        if (host.draining) await context.registry.leave(info);
        else await begin();
      },
    });
    const drain = async (): Promise<void> => {
      await host.drain();
      this.agents.delete(host);
      await runtime.heldKeys.afterRelease(host.tasks?.held, () =>
        context.lifelines.leave(info.instance),
      );
    };
    host.countLater = (request) => countForInbox(context, contract, request);
    host.listen();
    this.agents.add(host);
    this.#micro.add(host);
    const { served, faults, drainLimits, activity } = host;
    const slots = options.taskConcurrency ?? info.concurrency;
    const limitsRuns = (options.taskConcurrency ?? options.concurrency) !== undefined;
    const work = { contract, info, served, faults, slots, limitsRuns, drainLimits, activity };
    const tasks = TaskWorker.needed(work) ? context.tasks.of(contract.name) : undefined;
    const release =
      tasks && new ReleaseWatch({ contract, tasks: tasks.services, session: context });
    host.checkOpenWork = release?.check;
    tasks?.listen();
    if (tasks) void watchUnmovedWork(runtime, host, "tasks");
    if (tasks) watchOrphans(tasks.services, context, contract, () => !host.draining);
    const begin = async (): Promise<void> => {
      host.entered = true;
      if (tasks === undefined) return;
      const held = context.lifelines.tasksOf(info.instance);
      const drained = (ms: number) => host.draining && context.registry.reportDrained(info, ms);
      host.tasks = await tasks.work({ ...work, held, drained });
      if (host.draining) await host.tasks.drain(); // a drain that began meanwhile has missed this worker
      for (const listener of listeners) await listener.open();
      if (!host.draining) release?.start();
    };
    return this.#entered(info, host, drain, begin, tasks !== undefined);
  }

  #listeners(contract: Agent, { agent, instance }: InstanceInfo): Listener[] {
    return Object.entries(contract.capabilities).flatMap(([capability, { on }]) => {
      if (on === undefined) return [];
      const { tasks, topics } = this.#context;
      assertProtection(this.#context, on.topic);
      const stores = { tasks: tasks.of(agent).services, topics: topics.services };
      const name = `${agent}.${capability}`;
      const watchAnswers = () => this.#context.watchAnswers(agent);
      return new Listener({ contract, capability, name, on, ...stores, watchAnswers }, instance);
    });
  }

  /** Hosts an instance of an entity. */
  async entity(
    contract: Entity,
    handlers: Record<string, CommandHandler>,
    options: EntityHostOptions,
  ): Promise<Hosted> {
    return this.#partitions(contract, entityPartitions(contract, handlers, options), options);
  }

  /** Hosts an instance that owns threads. */
  async threads(
    contract: Entity,
    keep: (store: ThreadStore) => ThreadKeeper,
    options: EntityHostOptions,
  ): Promise<Hosted> {
    const { halts } = this.#context.requireNotClosing();
    if (options.haltsWith) halts.owners.set(contract.name, options.haltsWith);
    else halts.owners.delete(contract.name);
    const store = new ThreadStore(this.#context.entities.servicesOf(contract.name), contract);
    const keeper = keep(store);
    const maker: PartitionMaker = {
      lasting: true,
      outlivesLease: keeper.handsOver === true,
      hostedBy: ({ closed, health, services }) =>
        keeper.hostedBy?.({
          closed,
          hasPeers: () => services.runtime.directory.instancesOf(contract.name).length > 1,
          giveWay: () => health.giveWay(),
        }),
      make: (host, partition, epoch) =>
        keeper.indexing && partition === INDEX_PARTITION
          ? new IndexedPartition(keeper.indexing, host, keeper, store, partition, epoch)
          : new ThreadPartition(host, keeper, store, partition, epoch),
    };
    return this.#partitions(contract, maker, options, keeper);
  }

  /** Hosts an instance that owns partitions, of either entity keys or threads. */
  async #partitions(
    contract: Entity,
    maker: PartitionMaker,
    options: EntityHostOptions,
    { shows, version = contract.version }: Pick<ThreadKeeper, "shows" | "version"> = {},
  ): Promise<Hosted> {
    const context = this.#context;
    const runtime = context.requireNotClosing();
    const { name, commands: capabilities } = contract;
    const described = { name, version, capabilities };
    const place = await this.#place(name);
    const info = {
      ...instanceInfo(runtime, described, options, place),
      ...ownerCanaryInfo(runtime, name, maker.lasting),
      ...(shows && { shows }),
      collects: true,
    } as const;
    await assertCanSubscribe(
      runtime.link,
      info.capabilities.map((one) => runtime.subjects.rpcPartition(name, one, NO_PARTITION)),
    );
    context.requireNotClosing();
    assertRecordFits(info, runtime.link.maxPayload);
    const leave = async (host: HostedEntity): Promise<void> => {
      await context.registry.leave(info);
      this.#micro.remove(host);
    };
    const host = await context.entities.host(contract, maker, options, info, leave);
    void watchUnmovedWork(runtime, host, "commands");
    this.#micro.add(host);
    onAbort(host.closed, () => context.lifelines.leave(info.instance));
    return this.#entered(
      info,
      host,
      () => host.drain(),
      async () => host.join(),
      true,
    );
  }

  async drain(): Promise<void> {
    await Promise.all(this.#hosts().map((host) => host.drain()));
  }

  #hosts(): (HostedAgent | HostedEntity)[] {
    const entities = [...this.#context.hostedEntities].filter(({ hasDrained }) => !hasDrained);
    return [...this.agents, ...entities];
  }

  async close(): Promise<void> {
    for (const [port, one] of subscribersByPort) if (one === this) subscribersByPort.delete(port);
    const served = this.#server;
    this.#server = undefined;
    await served?.then(
      (server) => server.close(),
      () => undefined,
    );
  }

  /** Registers an instance that is already listening, and starts its work. Drains and deregisters the instance on failure. */
  async #entered(
    info: InstanceInfo,
    listener: { readonly refusal: MeshError | undefined },
    drain: () => Promise<void>,
    begin: () => Promise<void>,
    hasDurableWork: boolean,
  ): Promise<Hosted> {
    try {
      await this.#context.migrate();
      if (hasDurableWork) await this.#context.lifelines.join(info);
      // The broker must know the subscriptions before anyone learns that the instance exists.
      await this.#context.confirm();
      if (listener.refusal) throw listener.refusal;
      await this.#assertCanReply(info.instance);
      await this.#context.registry.register(info, listener instanceof HostedAgent);
      await begin();
      this.#context.requireNotClosing();
    } catch (error) {
      await drain();
      this.#context.lifelines.leave(info.instance);
      await this.#context.registry.leave(info); // an earlier drain may have finished before the registration
      throw error;
    }
    return { info, drain, [Symbol.asyncDispose]: drain };
  }

  /** Cancels the running calls of halted capabilities, and answers their callers at once. */
  #stopHalted(halts: Halts): void {
    for (const { contract, running } of this.agents) {
      for (const call of running.values()) {
        const { idempotent } = contract.capabilities[call.name]!;
        const reason = halts.stop(contract.name, call.name, call.waiting || idempotent);
        if (reason) call.abandon(reason);
      }
    }
    for (const entity of this.#context.hostedEntities) entity.obeyHalts();
  }

  /** Throws `UNAUTHORIZED` unless this process may publish replies to callers. Skips the check if callers use custom inbox prefixes. */
  async #assertCanReply(instance: string): Promise<void> {
    const runtime = this.#context.requireNotClosing();
    const { inbox, link, subjects } = runtime;
    const another = subjects.inbox("none");
    if (!another.startsWith(`_INBOX.${subjects.mesh}.`)) return;
    try {
      await assertCanPublish(link, [another]);
    } catch (error) {
      // A NATS user with `allow_responses` may still reply. Test that by sending a request to this process's own instance.
      const { promise: refused, reject } = Promise.withResolvers<never>();
      const stop = link.refusals.listen((subject) => {
        if (subject.startsWith(inbox.prefix)) reject(error);
        return subject.startsWith(inbox.prefix);
      });
      try {
        await Promise.race([ask(runtime, instance, "describe", ANSWER_MS), refused]);
      } catch {
        throw error;
      } finally {
        stop();
      }
    }
  }

  async #place(
    name: string,
  ): Promise<{ instance: string; host: string; http: string | undefined }> {
    const { link, subjects } = this.#context.requireNotClosing();
    // Check the registry permission first. Any other refusal would not reveal that the role lacks the right to host.
    if (link.refusals.role)
      await assertCanPublish(link, [link.toBucket(`$KV.${subjects.mesh}-registry.${name}.none`)]);
    const http = await this.observable();
    return { instance: `${this.#context.client}-${++this.#count}`, host: hostname(), http };
  }

  /** Starts the server for metrics and probes, if needed, and returns its URL. Returns undefined if `http` is false. */
  async observable(): Promise<string | undefined> {
    if (this.#http === false) return undefined;
    const subscriber = subscribersByPort.get(this.#http.port);
    subscribersByPort.delete(this.#http.port);
    if (subscriber && subscriber !== this) await subscriber.close();
    return (await this.#serve(this.#http)).url;
  }

  /** Starts the server for a process that subscribes, if a port is set. No registry record would show a port that was picked freely. */
  serveSubscriber(): void {
    const http = this.#http;
    if (!http || !http.port || this.#server || subscribersByPort.has(http.port)) return;
    const { log } = this.#context.requireNotClosing();
    subscribersByPort.set(http.port, this);
    setTimeout(() => {
      if (subscribersByPort.get(http.port) !== this) return;
      this.#serve(http).catch((err: unknown) => {
        this.#server = undefined;
        log.warn({ err }, "this subscriber serves no metrics and no probes");
      });
    }, OWN_SERVER_MS).unref();
  }

  /** The reasons for which /readyz fails. A service that hosts nothing by design, such as the monitor, is not `unregistered`. */
  get unready(): Record<string, boolean> {
    const { connected, registered, draining, stalled } = this.#readiness();
    const serves = this.#count > 0 || [...subscribersByPort.values()].includes(this);
    const unregistered = serves && !registered;
    return { disconnected: !connected, unregistered, draining, stalled: stalled !== undefined };
  }

  #readiness() {
    const context = this.#context;
    const hosts = this.#hosts();
    const draining = context.closing || hosts.some((host) => host.draining);
    const registered = this.#count > 0 ? hosts.length > 0 : context.subscriptions.size > 0;
    const { connected } = context;
    const stalled = this.#stalls.reasons();
    const ready = connected && registered && !draining && stalled.length === 0;
    return { ready, connected, registered, draining, ...(stalled.length > 0 && { stalled }) };
  }

  #serve(options: HttpOptions): Promise<ObservabilityServer> {
    const context = this.#context;
    return (this.#server ??= serveObservability(options, context.metrics.registry, () =>
      this.#readiness(),
    ).then((served) => {
      context.lifelines.share(served.server);
      return served;
    }));
  }
}
