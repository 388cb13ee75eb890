import type { ConnectOptions } from "./connect-options.ts";
import { migrate } from "./migration.ts";
import { assertNoOlderHost } from "./runtime/membership/older-hosts.ts";
import { Features } from "./features.ts";
import { openLink, type OpenLink } from "./open-link.ts";
import { ADMIN, MeshError, cancelChildrenOver, isMeshError, toMs } from "@plexus/core";
import { FailureDetector } from "./runtime/membership/failure-detector.ts";
import { auditPolicy } from "./trust/audit/policy.ts";
import { AuditTrail } from "./trust/audit/trail.ts";
import { nowMs } from "./base/clock.ts";
import { MessageChains, hopsFrom } from "./runtime/chains/chain-rules.ts";
import { Canaries } from "./runtime/canaries.ts";
import { LocalityStats, localityFrom } from "./base/locality.ts";
import { Directory } from "./runtime/directory.ts";
import { DroppedMessages } from "./dropped-messages.ts";
import { httpFrom } from "./base/environment.ts";
import type { Subscription } from "./messaging/topics/subscriber.ts";
import { keepConnectionMoving } from "./moving-connection.ts";
import { StopOrders } from "./runtime/halts/stop-orders.ts";
import { StopPages } from "./runtime/halts/stop-pages.ts";
import { HaltStore } from "./runtime/halts/store.ts";
import { HeldKeys } from "./runtime/held-keys.ts";
import { Halts } from "./runtime/halts.ts";
import { refreshGauges } from "./hosting/gauges.ts";
import { Health } from "./runtime/health.ts";
import { Hosting, type HostingContext } from "./hosting/hosting.ts";
import { WaitReporter } from "./runtime/control/held-waits.ts";
import { Inbox } from "./runtime/inbox.ts";
import { Leases } from "./data/leases/leases.ts";
import type { Logger } from "./base/log.ts";
import { LocalFigures } from "./base/metrics/local-figures.ts";
import { Quarantine } from "./runtime/suspects/quarantine.ts";
import { Saturation } from "./base/saturation.ts";
import { Stalls } from "./base/stalls.ts";
import { Metrics } from "./base/metrics/metrics.ts";
import { brokerCertificateEnd } from "./transport/connection/tls.ts";
import { DomainWatch } from "./transport/streams/domain-watch.ts";
import { HaltArchive } from "./transport/tasks/halt-archive.ts";
import { hasStreams, knownMeshes } from "./transport/streams/known-meshes.ts";
import { LeaseStore } from "./transport/stores/lease-store.ts";
import { Histories } from "./transport/jetstream/history.ts";
import { JetStream } from "./transport/jetstream/jetstream.ts";
import { Quorum } from "./transport/jetstream/quorum.ts";
import { ReplicaRepair } from "./transport/streams/replica-repair.ts";
import { RegistryStore } from "./transport/stores/registry-store.ts";
import { TransferQueue } from "./runtime/parts/incoming-transfers.ts";
import { AnswerOffers } from "./runtime/parts/offered-answers.ts";
import { takeLarge } from "./runtime/parts/pull-answer.ts";
import { Outbox } from "./runtime/outbox.ts";
import { reportObstacles } from "./runtime/membership/obstacle-reports.ts";
import { Lifelines } from "./runtime/membership/lifelines.ts";
import { NeighbourWatch } from "./runtime/membership/neighbour-watch.ts";
import { Registry } from "./runtime/membership/registry.ts";
import { noteBadMessage, type Runtime } from "./runtime/runtime.ts";
import { endStray } from "./messaging/calls/stream-call.ts";
import { untilAdmitted } from "./runtime/retry-until-decided.ts";
import { TapListeners } from "./runtime/tap.ts";
import { isolationFrom } from "./runtime/isolation.ts";
import { EmittedEventPublisher } from "./messaging/topics/emitted-events.ts";
import { assertProtection } from "./runtime/trust.ts";
import { Watchdog } from "./messaging/calls/watchdog.ts";
import { withDevMesh } from "./dev-mesh.ts";
import { KeyCache } from "./trust/forgetting/key-cache.ts";
import { TopicKeeper } from "./retention/topic-keeper.ts";
import { tracePolicy } from "./observation/traces/policy.ts";
import { Tracer } from "./observation/traces/tracer.ts";

const CONFIRM_MS = 10_000; // how long confirm() waits for a broker
const CONFIRM_PAUSE_MS = 100;
const READ_TIMEOUT_MS = 1_000; // short, because leases expire while their holders wait; the holders retry the read

/** One connection to a mesh. Creates its subsystems on demand, notifies them of disconnects, and closes them in order. */
export class Session extends Features implements HostingContext {
  readonly mesh: string;
  readonly name: string;
  readonly client: string;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly trust: OpenLink["trust"];
  readonly directory = new Directory(nowMs);
  readonly subscriptions = new Set<Subscription>();
  readonly keeper: TopicKeeper = new TopicKeeper(this);
  readonly hosting: Hosting;
  readonly leases: Leases;
  readonly registry: Registry;
  readonly lifelines: Lifelines;
  readonly personalKeys: KeyCache;
  readonly halting: HaltStore;
  readonly stopOrders: StopOrders;
  readonly audit: AuditTrail | undefined;
  readonly tracer: Tracer | undefined;
  readonly #runtime: Runtime;
  /** The JetStream client for the registry, the leases and the halts. */
  readonly #js: JetStream;
  readonly #detector: FailureDetector;
  readonly #watchdog: Watchdog;
  readonly #replicas: ReplicaRepair;
  readonly #domains: DomainWatch;
  readonly #waitingForConnection = new Set<() => void>();
  readonly #dropped: DroppedMessages;
  #closing: Promise<void> | undefined;
  #hasMigrated = false;
  readonly #ended = new AbortController();

  /**
   * Connects, and waits until the registry is loaded. Throws the same errors as `connect`.
   * @param onlyReads if true, the session migrates nothing, and may run beside older hosts
   */
  static async open(given: ConnectOptions, { onlyReads = false } = {}): Promise<Session> {
    const options = { ...withDevMesh(given), http: given.http ?? httpFrom("PLEXUS_HTTP_PORT") };
    const maxHops = hopsFrom(options.maxHops);
    isolationFrom(options.isolated); // validate first, so that a bad option leaves no connection to close
    auditPolicy(options.audit, true); // called only to validate the option before connecting
    tracePolicy(options.traces);
    localityFrom(options);
    let made: Session | undefined;
    const opened = await openLink(options, {
      lost: (server) => made && made.#connectionLost(server),
      restored: (server) => made && made.#connectionRestored(server),
      error: (error) => {
        // Another JetStream domain has stored a message, so the mesh may be split across domains. Check again.
        if (made && isMeshError(error, "INCOMPATIBLE_BROKER")) made.#domains.again(0);
      },
      refused: () => made && made.#resumeWaiting(),
      stoodStill: () => made && made.#detector.stoodStill(),
    });
    const { link } = opened;
    const session = (made = new Session(opened, { ...options, ...(maxHops && { maxHops }) }));
    try {
      const joined = session.registry.start(
        options.absent === undefined,
        options.timeout === undefined ? undefined : toMs(options.timeout),
      );
      const [objection] = await Promise.all([session.#domains.objection(joined), joined]);
      const refusal = session.#runtime.inbox.refusal ?? objection;
      if (refusal) throw refusal;
      if (!onlyReads) await assertNoOlderHost(session.#runtime);
      if (!onlyReads && options.absent === undefined) await session.migrate();
      if (!(await joined) && !(await hasStreams(link, session.mesh)))
        options.absent!(await knownMeshes(link));
    } catch (error) {
      await session.close();
      throw error;
    }
    cancelChildrenOver(session);
    keepConnectionMoving(session, session.#runtime, () => session.#domains.moved());
    return session;
  }

  private constructor(opened: OpenLink, options: ConnectOptions) {
    super(options.tasks);
    const { mesh, name, client, log, link, subjects, trust } = opened;
    this.trust = trust;
    const role = trust?.principal.role ?? ADMIN.name;
    const external = !(options.creds ?? process.env["PLEXUS_CREDS"]);
    if (role !== ADMIN.name) link.refusals.role = { name: role, mesh, external };
    this.mesh = mesh;
    this.name = name;
    this.client = client;
    this.log = log;
    const metrics = new Metrics(() => this.#refresh());
    this.metrics = metrics;
    trust?.onRejected(({ reason }) => metrics.untrusted.with({ reason }).value++);
    const outbox = new Outbox(link, {
      sent: (subject, envelopes, bytes) => {
        metrics.frames.value++;
        metrics.frameEnvelopes.value += envelopes;
        if (link.onStoring) tapListeners.show(subject, bytes);
      },
      dropped: (subject, envelopes, reply) => this.#dropped.note(subject, envelopes, reply),
      refused: (subject, error) => log.error({ err: error, subject }, "a message cannot be sent"),
    });
    const halts = new Halts();
    const saturation = new Saturation();
    const place = localityFrom(options);
    const runtime: { -readonly [K in keyof Runtime]: Runtime[K] } = {
      client,
      name,
      subjects,
      isolated: isolationFrom(options.isolated, trust?.directory.isolated),
      link,
      trust,
      audit: undefined,
      spans: undefined,
      quorum: new Quorum(link),
      outbox,
      inbox: new Inbox(
        link,
        subjects.inbox(client),
        (error) => noteBadMessage(runtime, error),
        (stray) => (stray.name === "tally" ? chains.tally.answer(stray) : endStray(runtime, stray)),
        (envelope, pending) => takeLarge(runtime, envelope, pending),
      ),
      directory: this.directory,
      halts,
      canaries: new Canaries(this.directory, halts),
      places: place && new LocalityStats(place),
      figures: new LocalFigures(),
      saturation,
      quarantine: new Quarantine(log),
      heldKeys: new HeldKeys(log),
      stalls: new Stalls({ link, saturation, log }),
      // These members need the runtime, so they are assigned below. Getters would make V8 look up every runtime property by name.
      transfers: undefined!,
      offers: undefined!,
      liveness: undefined!,
      personalKeys: undefined!,
      workRecords: (work) => this.recordStores.workRecords(work),
      withdrawQuestions: (work, how) => this.withdrawQuestions(runtime, work, how),
      failedWork: (owner) => this.recordStores.failedWork(owner),
      emitted: new EmittedEventPublisher(
        () => runtime.chains,
        (topic) => {
          assertProtection(this, topic);
          return this.topics.publisher(topic);
        },
      ),
      chains: undefined!,
      waits: undefined!,
      domains: undefined!,
      health: new Health(this.directory, metrics, log),
      metrics,
      log,
      whenConnected: (resume) => {
        this.#waitingForConnection.add(resume);
        return () => this.#waitingForConnection.delete(resume);
      },
    };
    runtime.transfers = new TransferQueue(runtime);
    runtime.offers = new AnswerOffers(runtime);
    const policy = auditPolicy(options.audit, trust !== undefined);
    this.audit = runtime.audit = policy && new AuditTrail(runtime, policy);
    const traced = tracePolicy(options.traces);
    this.tracer = runtime.spans = traced && new Tracer(runtime, traced);
    const detector = new FailureDetector(runtime, (instance) => this.registry.expel(instance));
    this.#detector = runtime.liveness = detector;
    this.lifelines = new Lifelines(runtime, (...dead) => this.registry.reportDeath(...dead));
    const chains = new MessageChains(runtime, options.maxHops, (agent, charge) =>
      this.tasks.of(agent).callCounts.add(charge),
    );
    runtime.chains = chains;
    runtime.waits = new WaitReporter(runtime);
    const personalKeys = new KeyCache(runtime);
    this.personalKeys = runtime.personalKeys = personalKeys;
    const tapListeners = new TapListeners(runtime);
    this.#runtime = runtime;
    reportObstacles(runtime);
    this.#dropped = new DroppedMessages(runtime);
    metrics.connected.value = 1;
    this.hosting = new Hosting(this, runtime, options.http ?? {});
    this.#replicas = new ReplicaRepair({
      link,
      subjects,
      client,
      log,
      missing: metrics.missingReplicas,
    });
    const domains = new DomainWatch({ link, subjects, log });
    runtime.domains = domains;
    this.#domains = domains;
    this.#watchdog = new Watchdog(runtime, this.hosting.agents);
    this.#js = new JetStream(link, `${subjects.inbox(client)}.rjs`, undefined, READ_TIMEOUT_MS);
    Histories.of(link).checker = { broker: this.#js, log };
    this.leases = new Leases(runtime, new LeaseStore(link, this.#js, mesh));
    const records = new RegistryStore(runtime, this.#js);
    const archive = new HaltArchive(link, this.#js, mesh);
    const pages = new StopPages(this.leases.store, runtime.halts, log);
    this.halting = new HaltStore(records, archive, pages, runtime.halts, log);
    this.stopOrders = new StopOrders(this.halting, pages, log);
    const neighbours = new NeighbourWatch({
      directory: this.directory,
      mayPing: (instance) => detector.mayPing(instance),
      ping: (instance, patienceMs) => detector.ping(instance, patienceMs),
      expel: (instance) => this.registry.expel(instance),
    });
    this.registry = new Registry(
      records,
      this.directory,
      detector,
      neighbours,
      this.lifelines,
      this.halting,
      log,
    );
  }

  get connected(): boolean {
    return this.#runtime.link.connected;
  }

  get closing(): boolean {
    return this.#closing !== undefined;
  }

  /** Aborts with `NOT_CONNECTED` once the session is closed. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Returns the runtime, even while closing, so that finishing handlers can call and publish. Throws `NOT_CONNECTED` once closed. */
  requireOpen(): Runtime {
    this.ended.throwIfAborted();
    return this.#runtime;
  }

  requireNotClosing(): Runtime {
    if (this.closing) {
      throw new MeshError("NOT_CONNECTED", `This connection to mesh ${this.mesh} is closing.`);
    }
    return this.requireOpen();
  }

  async migrate(): Promise<void> {
    if (!this.#hasMigrated) await migrate(this.#runtime, this.leases.store);
    this.#hasMigrated = true;
  }

  /**
   * Resolves when the broker has registered all subscriptions so far, even across a reconnect. Rejects with `NOT_CONNECTED` after 10 s
   * without a connection.
   */
  async confirm(): Promise<void> {
    const giveUpMs = nowMs() + CONFIRM_MS;
    while (!(await this.#runtime.link.settle())) {
      this.requireOpen();
      if (nowMs() >= giveUpMs) throw new MeshError("NOT_CONNECTED", "The broker does not answer.");
      await untilAdmitted(this.#runtime, CONFIRM_PAUSE_MS);
    }
    await this.#runtime.link.refusals.settled();
  }

  /** Awaits a request. If it fails because the broker refuses to let this process reconnect, throws that refusal instead. */
  async explained<T>(request: Promise<T>): Promise<T> {
    try {
      return await request;
    } catch (error) {
      throw (isMeshError(error, "NOT_CONNECTED") && this.#runtime.link.refusal) || error;
    }
  }

  /** Drains every hosted instance and subscription, releases every lease, flushes, disconnects. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    // Drain hosts of threads before `inbox.leave()`, which cancels calls made outside handlers, such as those of an assistant's turn. The
    // drains of other hosts need `inbox.leave()` to have run.
    const threads = [...this.hostedEntities].filter((host) => host.hasThreads);
    const drained = this.hosting.drain();
    if (threads.length > 0) await Promise.allSettled(threads.map((host) => host.drain()));
    this.#runtime.inbox.leave();
    await drained;
    await Promise.all([...this.subscriptions].map((subscription) => subscription.unsubscribe()));
    await this.written();
    await this.#runtime.heldKeys.close();
    await this.leases.close(); // close leases late, because finishing handlers may need them
    if (this.tracer) await this.tracer.close();
    if (this.audit) await this.audit.close();
    const text = `This connection to mesh ${this.mesh} is closed.`;
    this.#ended.abort(new MeshError("NOT_CONNECTED", text));
    for (const part of this.parts()) part.close();
    this.keeper.close();
    this.#watchdog.close();
    this.#runtime.saturation.close();
    this.#replicas.close();
    this.#domains.close();
    this.registry.close();
    this.#detector.close();
    this.#js.close();
    this.trust?.close();
    this.#runtime.inbox.close();
    this.#runtime.link.pauseDetector.close(); // sends the events that the pause detector has held back
    this.#runtime.outbox.flushTurn();
    await this.#runtime.link.close();
    this.lifelines.close();
    await this.hosting.close();
    this.metrics.registry.clear();
  }

  #connectionLost(server: string): void {
    this.log.warn({ server }, "connection to the broker lost, reconnecting");
    this.metrics.connected.value = 0;
    this.#runtime.inbox.connectionLost();
    this.#js.connectionLost();
    Histories.of(this.#runtime.link).connectionLost();
    for (const part of this.parts()) part.connectionLost();
  }

  #connectionRestored(server: string): void {
    const dropped = this.#dropped.take();
    this.log.warn({ server, dropped }, "connection to the broker restored");
    this.metrics.connected.value = 1;
    this.metrics.reconnects.value++;
    Histories.of(this.#runtime.link).connectionRestored(); // must be first: the other listeners wait for its check for lost writes
    this.trust?.connectionRestored();
    this.#domains.moved();
    this.#detector.connectionRestored();
    this.#resumeWaiting();
    this.registry.reconnected();
    for (const part of this.parts()) part.connectionRestored();
  }

  /** Wakes the waiters when the connection is restored or refused. After a refusal, they find the reason in `link.refusal`. */
  #resumeWaiting(): void {
    const waiting = [...this.#waitingForConnection];
    this.#waitingForConnection.clear();
    for (const resume of waiting) resume();
  }

  #refresh(): void {
    refreshGauges(this.metrics, {
      agents: this.hosting.agents,
      entities: this.hostedEntities,
      tasks: this.runningTasks(),
      unready: this.hosting.unready,
      refusedWrites: this.#runtime.link.refusals.writesWithoutRoom,
      certificates: {
        broker: brokerCertificateEnd(this.#runtime.link.connection),
        identity: this.trust?.principal.expiresAt,
      },
      directory: this.directory,
    });
  }
}
