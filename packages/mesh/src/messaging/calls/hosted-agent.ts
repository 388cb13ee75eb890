import {
  Circuit,
  KINDS,
  MeshError,
  RPC_QUEUE,
  Semaphore,
  canceledError,
  describeAgent,
  overloaded,
  readFrame,
  settledWithin,
  sleep,
  toMeshError,
  type Agent,
  type Envelope,
  type Kind,
} from "@plexus/core";
import { ifReadable } from "../../base/expected-errors.ts";
import { sendAnswer } from "../../runtime/reply.ts";
import { CallerQueue, type WaitingCall } from "./caller-queue.ts";
import { Activity } from "../../base/metrics/activity.ts";
import type { Busy } from "../../base/metrics/local-figures.ts";
import { nowMs, nowUs } from "../../base/clock.ts";
import type { HostOptions, Presence } from "./host-options.ts";
import { finishCalls, shuttingDown } from "./finish-calls.ts";
import { CanceledHandlers } from "./canceled-handlers.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { routeTimeoutMs } from "./route.ts";
import { drainLimits, type DrainLimits } from "../../base/drain-limits.ts";
import type { Cell, HistogramCell } from "../../base/metrics/histogram.ts";
import { requestReport, type InstanceReport } from "../../runtime/membership/instance-report.ts";
import { subscribeWithRetry } from "../../transport/connection/retrying-subscription.ts";
import type { LinkSubscription } from "../../transport/connection/link.ts";
import { LocalFaults } from "../../runtime/membership/local-faults.ts";
import { noteBadMessage, type Runtime } from "../../runtime/runtime.ts";
import { RunningCalls } from "./running-calls.ts";
import { ServedCall, type AnyHandler, type Served } from "./served-call.ts";
import type { Answered, CallOwner } from "./call-owner.ts";
import { GuardedVerbs, obeyDrain } from "../../runtime/control/guarded-verbs.ts";

const CLUSTER_LINGER_MS = 300;

/** One running agent instance. */
export class HostedAgent implements AsyncDisposable, CallOwner {
  readonly contract: Agent;
  readonly info: InstanceInfo;
  readonly faults: LocalFaults;
  readonly gate: Semaphore<WaitingCall>;
  readonly served = new Map<string, Served>();
  readonly running = new RunningCalls<ServedCall>();
  readonly canceledHandlers: CanceledHandlers;
  readonly runtime: Runtime;
  readonly latency: HistogramCell;
  readonly activity = new Activity();
  readonly #calls = this.activity.of("call");
  /** Executes the agent's tasks, if it takes any. */
  tasks:
    | {
        readonly load: { running: number; slots: number };
        readonly results: InstanceReport["taskResults"];
        /** Set while a task that has outlasted the drain keeps its key. */
        readonly held: Promise<unknown> | undefined;
        /** The instance's progress in a lane, for another host of the agent. */
        taken(consumer: string): unknown;
        /** Counts another role's messages against a budget of calls. */
        charge(charge: unknown): Promise<number>;
        drain(): Promise<void>;
      }
    | undefined;
  /** Counts the later events of some keys of a listener, for an inbox. */
  countLater: ((request: unknown) => Promise<unknown>) | undefined;
  /** Compares the contract with the open tasks and events, for `plexus doctor`. */
  checkOpenWork: (() => Promise<unknown>) | undefined;
  /** True while the instance is in the registry. */
  entered = false;
  readonly drainLimits: DrainLimits;
  readonly #presence: Presence;
  readonly #bySubject = new Map<string, Served>();
  readonly #unknown: Cell;
  #subscriptions: LinkSubscription[] = [];
  #control: LinkSubscription | undefined;
  #guarded: GuardedVerbs | undefined;
  #draining: Promise<void> | undefined;
  /** True when the instance is about to unsubscribe, so that the parts of a new large request would not arrive. */
  #closing = false;
  /** Set while the instance is out of the registry because the broker refuses its subscriptions. */
  #pausing: Promise<void> | undefined;

  constructor(
    runtime: Runtime,
    contract: Agent,
    handlers: Record<string, AnyHandler>,
    options: HostOptions & Pick<Served, "mesh">,
    info: InstanceInfo,
    presence: Presence,
  ) {
    this.runtime = runtime;
    this.contract = contract;
    this.info = info;
    this.faults = new LocalFaults(runtime, info, () => new Circuit(Math.random));
    this.canceledHandlers = new CanceledHandlers(info.concurrency, this.faults);
    this.#presence = presence;
    this.drainLimits = drainLimits(options.drainTimeout);
    const queue = options.queue ?? info.concurrency * 4;
    this.gate = new Semaphore(info.concurrency, queue, new CallerQueue());
    this.latency = runtime.metrics.requestLatency;
    this.#unknown = runtime.metrics.badMessages.with({ code: "NO_CAPABILITY" });
    for (const [name, capability] of Object.entries(contract.capabilities)) {
      const handler = handlers[name];
      if (typeof handler !== "function") {
        throw new MeshError("INVALID_CONTRACT", `Agent ${contract.name}: no handler for ${name}.`);
      }
      const metrics = runtime.metrics.requests(contract.name, name, "server");
      const timeoutMs = routeTimeoutMs(capability);
      const tally = this.#calls.of(name);
      const { mesh } = options;
      this.served.set(name, {
        name,
        contract,
        capability,
        handler,
        mesh,
        metrics,
        tally,
        timeoutMs,
      });
    }
  }

  /** True once {@link drain} was called. */
  get draining(): boolean {
    return this.#draining !== undefined;
  }

  get busy(): Busy {
    return [this.gate.running + (this.tasks?.load.running ?? 0), this.gate.queued];
  }

  /** The error with which the broker refused one of this instance's subscriptions, if any. */
  get refusal(): MeshError | undefined {
    const all = [...this.#subscriptions, this.#control, this.#guarded];
    return all.find((subscription) => subscription?.refusal)?.refusal;
  }

  /** Subscribes to the instance's request and control subjects. */
  listen(): void {
    const { link, subjects, figures } = this.runtime;
    figures.add(this.info.instance, this);
    const options = {
      paced: true,
      onRefused: (error: MeshError): void => this.#silenced(error),
      onRestored: (): void => void this.#subscriptionRestored(),
    };
    const { name } = this.contract;
    const receive = (data: Uint8Array, subject: string, reply: string | undefined): void =>
      this.#receive(data, subject, reply);
    this.#subscriptions = [
      subscribeWithRetry(
        link,
        subjects.rpcInstance(name, "*", this.info.instance),
        receive,
        options,
      ),
      subscribeWithRetry(link, subjects.rpc(name, "*"), receive, { ...options, queue: RPC_QUEUE }),
    ];
    const obey = this.#command.bind(this);
    const guarded = new GuardedVerbs(this.runtime, this.info, ["drain"], obey);
    this.#guarded = guarded;
    const control = (data: Uint8Array, subject: string, reply: string | undefined): void => {
      if (data.length === 0) return; // an empty message is a caller's liveness probe, which needs no reply
      this.#guard(data, subject, reply, (one) => guarded.refuses(one, reply) || obey(one, reply));
    };
    // Pace this subscription like the requests, or a cancel could overtake its own request.
    this.#control = link.subscribe(subjects.control(this.info.instance), control, { paced: true });
  }

  /**
   * Shuts down without losing a call: leaves the registry, stops accepting requests, finishes those that have arrived, and flushes the
   * answers to the broker. Handlers that are still running after the drain timeout are canceled.
   */
  drain(): Promise<void> {
    return (this.#draining ??= this.#drain());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  report(): InstanceReport {
    return {
      ...this.info,
      ...this.faults.report,
      description: describeAgent(this.contract),
      running: this.gate.running,
      queued: this.gate.queued,
      tasks: this.tasks?.load,
      ...(this.tasks?.results && { taskResults: this.tasks.results }),
      ...(this.runtime.link.refusals.lacksRoom && { lacksRoom: true }),
      shards: undefined,
      draining: this.draining,
      requests: requestReport(this.served.values()),
    };
  }

  /** Leaves the registry when the broker revokes a subscription, so that callers stop sending to an unreachable instance. */
  #silenced(error: MeshError): void {
    if (!this.entered || this.draining) return;
    this.entered = false;
    const { instance } = this.info;
    const text = "an instance is not reached any more: it leaves until the broker lets it listen";
    this.runtime.log.error({ err: error, instance }, text);
    this.#pausing = this.#presence.pause();
  }

  async #subscriptionRestored(): Promise<void> {
    if (this.#pausing === undefined || this.refusal !== undefined) return;
    await this.#pausing;
    if (this.entered || this.draining) return;
    this.#pausing = undefined;
    await this.#presence.resume();
    this.runtime.log.warn({ instance: this.info.instance }, "an instance is reached again");
  }

  /** Sends an answer to a request. Falls back to an error that says why when the answer itself cannot be sent. */
  respond(
    { id, reply, name, tally, takesParts }: Answered,
    kind: Kind,
    value: unknown,
    seq = 0,
  ): MeshError | undefined {
    const { runtime, info, gate } = this;
    const load = gate.running + gate.queued - this.canceledHandlers.count; // a handler that hangs forever must not keep callers away
    const answer = { id, reply, name, kind, value, seq, tally, takesParts };
    return sendAnswer(runtime, info.instance, load, answer);
  }

  async #drain(): Promise<void> {
    await this.#presence.leave();
    const tasksDrained = this.tasks?.drain();
    // In a cluster, a request is silently lost if another broker forwards it before learning that we have unsubscribed. So wait until
    // callers have stopped sending.
    if (this.runtime.link.clustered) await sleep(CLUSTER_LINGER_MS);
    this.#closing = true;
    let { workMs } = this.drainLimits;
    if ([...this.running.values()].some((call) => call.awaitsParts)) {
      const untilMs = nowMs() + workMs;
      await settledWithin(this.gate.idle(), workMs);
      workMs = Math.max(0, untilMs - nowMs());
    }
    await Promise.all(this.#subscriptions.map((subscription) => subscription.drain()));
    await finishCalls(this, workMs);
    await tasksDrained;
    this.runtime.outbox.flushTurn();
    await this.runtime.link.settle();
    // Other hosts ping this one before they take over a task whose heartbeats are late.
    await this.runtime.heldKeys.afterRelease(this.tasks?.held, () => {
      this.#control?.unsubscribe();
      this.#guarded?.close();
      this.runtime.figures.remove(this.info.instance);
    });
  }

  #receive(data: Uint8Array, subject: string, reply: string | undefined): void {
    this.#guard(data, subject, reply, (envelope) => this.#request(envelope, subject, reply));
  }

  #guard(
    data: Uint8Array,
    subject: string,
    reply: string | undefined,
    visit: (envelope: Envelope) => void,
  ): void {
    try {
      readFrame(data, visit);
    } catch (error) {
      noteBadMessage(this.runtime, error, subject);
      this.respond({ id: "", reply, name: "" }, KINDS.error, toMeshError(error).toJSON());
    }
  }

  #request(envelope: Envelope, subject: string, reply: string | undefined): void {
    const served = this.#bySubject.get(subject) ?? this.#lookUp(subject);
    if (envelope.kind !== KINDS.request) {
      if (envelope.kind === KINDS.part) return this.runtime.transfers.part(envelope);
      if (envelope.kind !== KINDS.large) {
        noteBadMessage(this.runtime, new MeshError("BAD_MESSAGE", "Not a request."), subject);
        const error = new MeshError("BAD_MESSAGE", "Only requests belong on this subject.");
        return this.#refuse(envelope, reply, error);
      }
      if (this.#closing) return this.#refuse(envelope, reply, shuttingDown());
    }
    if (served === undefined) {
      this.#unknown.value++;
      const text = `Agent ${this.contract.name} offers ${[...this.served.keys()].join(", ")} only.`;
      this.#refuse(envelope, reply, new MeshError("NO_CAPABILITY", text));
      return;
    }
    const now = nowMs();
    const delayUs = Math.max(0, nowUs(now) - envelope.sentAt);
    this.latency.observe(delayUs / 1e6);
    this.#calls.arrived(envelope, delayUs / 1_000);
    const halted = this.runtime.halts.refusal(this.contract.name, served.name);
    if (halted) {
      served.metrics.failed(halted.code).value++;
      served.tally.add(undefined, true, envelope.payloadBytes);
      return this.#refuse(envelope, reply, halted);
    }
    const call = new ServedCall(this, served, envelope, reply, now);
    if (this.gate.admit(call)) {
      if (call.waiting) call.wait();
      return;
    }
    served.metrics.failed("OVERLOADED").value++;
    served.tally.add(undefined, true, envelope.payloadBytes);
    const { capacity, queueLimit } = this.gate;
    this.#refuse(
      envelope,
      reply,
      overloaded(
        `Instance ${this.info.instance} has ${capacity} requests running and ${queueLimit} waiting.`,
      ),
    );
  }

  #refuse(envelope: Envelope, reply: string | undefined, error: MeshError): void {
    this.runtime.audit?.served(this.contract.name, envelope.name, envelope, error.code);
    this.respond({ id: envelope.id, reply, name: envelope.name }, KINDS.error, error.toJSON());
  }

  #lookUp(subject: string): Served | undefined {
    const prefix = this.runtime.subjects.rpc(this.contract.name, "");
    const served = this.served.get(subject.slice(prefix.length).split(".", 1)[0] ?? "");
    if (served) this.#bySubject.set(subject, served);
    return served;
  }

  /** Returns the request ids that are not running here. That includes answered requests, whose answers arrive before this reply. */
  #missing(ids: unknown): unknown[] {
    if (!Array.isArray(ids)) throw new MeshError("BAD_MESSAGE", "No list of requests.");
    return ids.filter((id: string) => !this.running.has(id));
  }

  #command(envelope: Envelope, reply: string | undefined): void {
    if (envelope.kind !== KINDS.control) {
      noteBadMessage(this.runtime, new MeshError("BAD_MESSAGE", "Not a control message."));
      return;
    }
    const answer = { id: envelope.id, reply, name: envelope.name };
    const answerWith = (result: Promise<unknown> | undefined): void =>
      void Promise.resolve(result).then(
        (value) => this.respond(answer, KINDS.response, value ?? null),
        (error: unknown) => this.respond(answer, KINDS.error, toMeshError(error).toJSON()),
      );
    switch (envelope.name) {
      case "cancel": {
        const call = this.running.get(envelope.id);
        if (envelope.seq > 0) call?.late();
        call?.cancel(canceledError("The caller gave up or its time ran out."));
        return;
      }
      case "credit":
        this.running.get(envelope.id)?.grant(envelope.seq);
        return;
      case "pull":
        this.runtime.offers.pulled(envelope);
        return;
      case "describe": {
        const figures = this.runtime.figures.answer(this.info.instance, envelope);
        this.respond(answer, KINDS.response, figures ?? this.report());
        return;
      }
      case "charge":
        return answerWith(this.tasks?.charge(ifReadable(() => envelope.value)));
      case "later":
        return answerWith(this.countLater?.(ifReadable(() => envelope.value)));
      case "open":
        return answerWith(this.checkOpenWork?.());
      case "missing":
        this.respond(answer, KINDS.response, this.#missing(envelope.value));
        return;
      case "ping": {
        const lane = ifReadable(() => envelope.value);
        const taken = typeof lane === "string" ? this.tasks?.taken(lane) : null;
        this.respond(answer, KINDS.response, taken ?? null);
        return;
      }
      case "drain":
        this.respond(answer, KINDS.response, null);
        obeyDrain(this.runtime, this, envelope);
        return;
      default:
        noteBadMessage(
          this.runtime,
          new MeshError("BAD_MESSAGE", `No control verb ${envelope.name}.`),
        );
    }
  }
}
