import {
  KINDS,
  agent as makeContract,
  canceledError,
  deadLetterTopicsOf,
  encodePayload,
  needing,
  type Agent,
  type Capability,
  type Envelope,
  type Work,
} from "@plexus/core";
import { z } from "zod";
import { nowMs, nowUs } from "../../../base/clock.ts";
import { singleFlight } from "../../../base/single-flight.ts";
import type { HostedAgent } from "../../../messaging/calls/hosted-agent.ts";
import { ifAllowed } from "../../../runtime/if-allowed.ts";
import { JetStream } from "../../../transport/jetstream/jetstream.ts";
import type { LinkSubscription } from "../../../transport/connection/link.ts";
import type { Retiring } from "../tenants/retirement.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { Handle, validateTaskId } from "../handle.ts";
import type { Cancellation } from "../cancellation.ts";
import { IDLE, type HostReport } from "../host-query.ts";
import { finalState, readResult } from "../message.ts";
import { taskServices, type TaskServices, type TaskOptions } from "../services.ts";
import type { STALLED, StalledHost } from "../stalled.ts";
import type { Asked, SubmitOptions } from "../submit-options.ts";
import { TaskSubmitter } from "../submitter.ts";
import { Sweeper } from "../values/sweeper.ts";
import { TaskWorker, type TaskHost } from "./worker.ts";
import { visitFrame } from "../../../runtime/visit-frame.ts";
import { subscribeWithRetry } from "../../../transport/connection/retrying-subscription.ts";
import { CallCounts } from "../flow/call-counts.ts";

const LONG_MS = 5_000;
/** A task that has followed its run for this many checks is then checked only once in as many. The run checks before each node itself. */
const FOLLOWER_CHECKS = 6;

let made = 0; // numbers the `Tasks` objects of isolated agents, which each need their own reply subjects

/** Submits and executes tasks, and answers queries about them, for one isolated agent or for all agents that share streams. */
export class Tasks {
  readonly services: TaskServices;
  readonly callCounts: CallCounts;
  readonly #runtime: Runtime;
  readonly #submitter: TaskSubmitter;
  readonly #workers = new Set<TaskWorker>();
  #control: LinkSubscription | undefined;
  #sweeper: Sweeper | undefined;
  #looking: NodeJS.Timeout | undefined;
  /** Stops long-running tasks that already have a result. The cancel message may have been lost, or another execution was faster. */
  #checks = 0;
  readonly #lookAtLongRuns = singleFlight(() => {
    const skipsFollowers = ++this.#checks % FOLLOWER_CHECKS !== 0;
    return this.#stopEnded(({ startedMs, follows }) => {
      const checks = (nowMs() - startedMs) / LONG_MS;
      return checks > 1 && !(skipsFollowers && follows && checks > FOLLOWER_CHECKS);
    });
  });

  constructor(runtime: Runtime, options: TaskOptions, cancellation: Cancellation) {
    this.#runtime = runtime;
    const { link, subjects, client } = runtime;
    const witnessed = subjects.recorded("*", client, "*", "*");
    const inbox = `${subjects.inbox(client)}.js${subjects.owner === undefined ? "" : made++}`;
    this.services = taskServices(runtime, new JetStream(link, inbox, witnessed), options);
    this.callCounts = new CallCounts(this.services);
    this.#submitter = new TaskSubmitter(this.services, cancellation);
  }

  /** Yields, for each agent, the number of running tasks, and how many of those have ended but cannot record their result. */
  *running(): Iterable<[agent: string, running: number, unrecorded: number]> {
    for (const { agent, runs, unrecorded } of this.#workers) yield [agent, runs.size, unrecorded];
  }

  submit(
    work: Work,
    contract: Agent,
    name: string,
    input: unknown,
    options: SubmitOptions,
  ): Promise<Handle> {
    return this.#submitter.submit(work, contract, name, input, options);
  }

  /** Submits a task without its contract. The hosts apply their contract's settings to the task's lane. */
  async submitByName(
    work: Work,
    agent: string,
    name: string,
    input: unknown,
    options: SubmitOptions,
    wanted?: Asked,
  ): Promise<Handle> {
    const spec = { input: z.unknown(), output: z.unknown(), durable: true } as const;
    const contract = makeContract(agent, { capabilities: { [name]: spec }, forgettable: true });
    return this.#submitter.submit(work, contract, name, input, options, wanted);
  }

  /** Returns the handle of any task, whoever submitted it. */
  open(id: string, capability?: Capability): Handle {
    return new Handle(this.#submitter, validateTaskId(id), false, capability);
  }

  /** Subscribes to the control messages for all task hosts. Call it before the instance is registered. */
  listen(): void {
    this.#control ??= subscribeWithRetry(
      this.#runtime.link,
      this.#runtime.subjects.taskControl("*"),
      (data, _subject, reply) =>
        visitFrame(this.#runtime, data, (envelope) => this.#answer(envelope, reply)),
    );
  }

  /** Starts executing the tasks of a hosted agent. */
  async work(host: TaskHost): Promise<NonNullable<HostedAgent["tasks"]>> {
    for (const topic of deadLetterTopicsOf(host.contract.capabilities)) {
      const refused = needing({ right: "publishes", kind: "topic", name: topic.name });
      await this.#runtime.emitted.assertUsable(topic).catch(refused);
    }
    const worker = new TaskWorker(this.services, host, this.#submitter.cancellation);
    await worker.open();
    this.#workers.add(worker);
    this.#sweeper ??= new Sweeper(this.services);
    this.#looking ??= setInterval(() => void this.#lookAtLongRuns(), LONG_MS).unref();
    const ignoreHalts = this.#runtime.halts.watch(() => {
      for (const run of worker.runs.values()) run.obeyStop();
      worker.obeyHalts();
    });
    return {
      get load() {
        return { running: worker.runs.size - worker.slots.waiting, slots: host.slots };
      },
      get results() {
        return worker.report;
      },
      get held() {
        return worker.executor.held;
      },
      charge: (charge) => this.callCounts.add(charge),
      taken: (consumer) => worker.history.report(consumer, worker.runs.values()),
      drain: async () => {
        ignoreHalts();
        await worker.drain();
        const forget = () => this.#workers.delete(worker);
        await this.#runtime.heldKeys.afterRelease(worker.executor.held, forget);
      },
    };
  }

  connectionLost(): void {
    for (const { peers, history, requestedCancels } of this.#workers) {
      history.interrupted();
      peers.disturbed();
      requestedCancels.disturbed();
    }
    this.services.js.connectionLost();
  }

  connectionRestored(): void {
    this.services.store.forget();
    this.#submitter.watch.restored();
    void this.#stopEnded(() => true);
    for (const worker of this.#workers) {
      worker.reconnected();
      void this.services
        .retryUntilDecided(() => worker.restart())
        .catch((error: unknown) =>
          this.#runtime.log.error(
            { err: error, agent: worker.agent },
            "tasks are not fetched any more",
          ),
        );
    }
  }

  close(): void {
    clearInterval(this.#looking);
    this.#sweeper?.close();
    this.services.close();
    this.#submitter.close();
    this.#control?.unsubscribe();
  }

  /** Stops the local executions of a task that has a result. Cancels its workflow run and children only if the task was canceled. */
  #stop(id: string, canceled: boolean): void {
    const why = canceled ? "was canceled" : "has its result from another execution";
    const reason = canceledError(`Task ${id} ${why}.`);
    for (const worker of this.#workers) {
      const run = worker.runs.get(id);
      if (canceled) run?.linkedWork.end("canceled");
      run?.cancel(reason);
    }
  }

  async #stopEnded(
    isDue: (run: { startedMs: number; follows: boolean }) => boolean,
  ): Promise<void> {
    const runs = [...this.#workers].flatMap((worker) => Array.from(worker.runs.values()));
    const { store } = this.services;
    const look = async (id: string): Promise<void> => {
      const result = await store.result(id);
      if (result === undefined) return;
      this.#stop(id, finalState(readResult(result)) === "canceled");
    };
    const due = runs.filter((run) => isDue(run)).map(({ id }) => id);
    const readAll = () =>
      ifAllowed(this.services, `DIRECT.GET.${store.results}`, () => store.endedAmong(due));
    // The host's user may lack the right to the shared request, and one unreadable result fails it.
    const ended = due.length > 1 ? ((await readAll().catch(() => due)) ?? due) : due;
    // Ignore failed lookups, which the periodic check of long-running tasks will repeat.
    await Promise.allSettled(ended.map(look));
  }

  #answer(envelope: Envelope, reply: string | undefined): void {
    if (envelope.name === "cancel") {
      this.#stop(envelope.id, true);
      return;
    }
    if (envelope.name === "untie") {
      // The canceler could not cancel all of the task's children and runs, so this host takes that over.
      if (![...this.#workers].some(({ agent }) => agent === envelope.value)) return;
      const id = validateTaskId(envelope.id);
      void this.#submitter.cancellation.insist(this.services, id, "canceled");
      return;
    }
    if (envelope.name === "awaits") {
      for (const { runs } of this.#workers) {
        runs.get(envelope.id)?.slot.awaitsIndirectly(validateTaskId(envelope.value as string));
      }
      return;
    }
    if (envelope.name === "holds") {
      for (const { chains } of this.#workers) chains.handleLabels(envelope.id, envelope.value);
      return;
    }
    if (envelope.name === "lost") {
      const { instance } = envelope.value as { instance: string };
      const own = [...this.#workers].some((worker) => worker.instance === instance);
      const {
        directory,
        subjects: { owner },
      } = this.#runtime;
      const foreign = owner !== undefined && directory.get(instance)?.info.agent !== owner;
      // If the instance is alive after all, its next registry renewal adds it back.
      if (!own && !foreign) directory.remove(instance);
      for (const worker of this.#workers) void worker.refresh().catch(() => undefined);
      return;
    }
    if (envelope.name === "queued") {
      for (const { tenants } of this.#workers) tenants.announced(envelope.value as string[]);
      return;
    }
    if (envelope.name === "retire") {
      for (const { lanes } of this.#workers)
        lanes.retiring(envelope.id, envelope.value as Retiring);
      return;
    }
    if (envelope.name === "lane") {
      for (const worker of this.#workers) {
        if (worker.agent === envelope.value) void worker.refresh().catch(() => undefined);
      }
      return;
    }
    if (envelope.name !== "find" || reply === undefined) return;
    const id = envelope.value as string | typeof STALLED | null; // null asks about all running tasks
    for (const worker of this.#workers) {
      const { instance, agent } = worker;
      const respond = (report: HostReport | StalledHost): void => {
        this.#runtime.outbox.add(reply, {
          kind: KINDS.response,
          id: envelope.id,
          sender: instance,
          name: "find",
          sentAt: nowUs(),
          payload: encodePayload(report),
        });
      };
      if (id !== null && typeof id === "object") {
        const { stalled } = worker;
        if (stalled) respond({ instance, error: stalled.toJSON() });
        continue;
      }
      for (const run of id === null || id === IDLE ? worker.runs.values() : [worker.runs.get(id)]) {
        if (!run || run.ownership.released) continue;
        const { report } = run;
        if (id !== IDLE || report.idle || report.wokeAt)
          respond({ ...worker.chains.reportOf(run), ...report, task: run.id, agent });
      }
    }
  }
}
