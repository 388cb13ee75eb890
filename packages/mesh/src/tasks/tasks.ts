import {
  KINDS,
  DEFAULT_TENANT,
  MeshError,
  agent as makeContract,
  encodePayload,
  toMs,
  type Agent,
  type Duration,
  type Envelope,
} from "@plexus/core";
import { z } from "zod";
import { nowUs } from "../base/clock.ts";
import { balanceOf, type Balance } from "./balance.ts";
import type { HostedAgent } from "../calls/hosted-agent.ts";
import type { InstanceReport } from "../membership/instance-report.ts";
import { DeadLetters } from "./dead-letters.ts";
import { Offers, type Wanted } from "./offers.ts";
import { JetStream } from "../nats/jetstream/jetstream.ts";
import type { LinkSubscription } from "../nats/connection/link.ts";
import { laneTenant } from "../nats/stores/task-lane.ts";
import { TaskStore } from "../nats/stores/task-store.ts";
import type { Runtime } from "../runtime/runtime.ts";
import { Handle } from "./handle.ts";
import { listTasks, searchIds, type ListTasksOptions, type Survey } from "./list.ts";
import { StoreClient } from "../runtime/store-client.ts";
import type { TaskServices } from "./services.ts";
import type { STALLED, StalledHost } from "./stalled.ts";
import type { TaskStatus } from "./status.ts";
import { durableCapability, TaskSubmitter, type Asked, type SubmitOptions } from "./submitter.ts";
import { wake } from "./wake.ts";
import { TaskWorker, type TaskHost } from "./worker.ts";
import { visitFrame } from "../runtime/visit-frame.ts";

/** How long what is recorded of tasks is kept; decided by the first process that uses tasks in a mesh. */
export interface TaskOptions {
  /** Results and effects, and so how long a key is remembered. Default 1 d. */
  readonly results?: Duration;
  /** Default 14 d. */
  readonly deadLetters?: Duration;
}

/** Durable work in one process: submitting, executing, and being asked about it. */
export class Tasks {
  readonly deadLetters: DeadLetters;
  readonly #runtime: Runtime;
  readonly #services: TaskServices;
  readonly #submitter: TaskSubmitter;
  readonly #offers: Offers;
  readonly #workers = new Set<TaskWorker>();
  #control: LinkSubscription | undefined;

  constructor(runtime: Runtime, { results = "1d", deadLetters = "14d" }: TaskOptions) {
    this.#runtime = runtime;
    const { link, subjects, client } = runtime;
    const witnessed = subjects.recorded("*", client, "*", "*");
    const js = new JetStream(link, `${subjects.inbox(client)}.js`, witnessed);
    const store = new TaskStore(link, js, subjects, {
      resultsMs: toMs(results),
      deadLettersMs: toMs(deadLetters),
    });
    const reopen = (): Promise<void> => {
      store.forget();
      return store.open();
    };
    this.#services = new StoreClient(runtime, js, store, { reopen });
    this.#submitter = new TaskSubmitter(this.#services);
    this.#offers = new Offers(runtime);
    this.deadLetters = new DeadLetters(this.#services, (id) => this.open(id));
  }

  /** Tasks being worked on, by agent, and how many of them have ended and cannot be recorded. */
  *running(): Iterable<[agent: string, running: number, unrecorded: number]> {
    for (const { agent, runs, unrecorded } of this.#workers) yield [agent, runs.size, unrecorded];
  }

  submit(contract: Agent, name: string, input: unknown, options: SubmitOptions): Promise<Handle> {
    return this.#submitter.submit(contract, name, input, options);
  }

  /** Submits to whichever agent does it best. */
  async submitWanted(wanted: Wanted, input: unknown, options: SubmitOptions = {}): Promise<Handle> {
    const { capability, otherwise } = wanted;
    if (typeof otherwise?.agent === "object") {
      durableCapability(otherwise.agent, otherwise.capability);
    }
    const agent = await this.#offers.pick(wanted);
    const asked = { capability, input };
    if (agent !== undefined) return this.submitByName(agent, capability, input, options, asked);
    const { agent: other, capability: any } = otherwise!;
    const name = typeof other === "string" ? other : other.name;
    return this.submitByName(name, any, asked, options, asked);
  }

  /** Submits without the contract. Only the contract tells how a tenant's lane is to be made, so that must exist. */
  async submitByName(
    agent: string,
    name: string,
    input: unknown,
    options: SubmitOptions,
    wanted?: Asked,
  ): Promise<Handle> {
    const spec = { input: z.unknown(), output: z.unknown(), durable: true } as const;
    const contract = makeContract(agent, { capabilities: { [name]: spec } });
    const { tenant = DEFAULT_TENANT, priority = "normal" } = options;
    if (tenant !== DEFAULT_TENANT) {
      const shared = { agent, capability: name, priority };
      const lane = { ...shared, tenant: laneTenant(shared, tenant) };
      await this.#services.store.open();
      if (!(await this.#services.store.adoptLane(lane))) {
        throw new MeshError(
          "INVALID_INPUT",
          `Tenant ${tenant} has no ${priority} queue for ${agent}.${name} yet: let its first task be submitted with the contract.`,
        );
      }
    }
    return this.#submitter.submit(contract, name, input, options, wanted);
  }

  /** A task submitted by anyone, any time. */
  open(id: string): Handle {
    if (!/^[0-9A-HJKMNP-TV-Z]{26}$/.test(id)) {
      throw new MeshError("NO_TASK", `${JSON.stringify(id)} is not the id of a task.`);
    }
    return new Handle(this.#submitter, id, false);
  }

  wake(id: string): Promise<boolean> {
    return wake(this.#services, this.open(id).id);
  }

  list(options: ListTasksOptions): Promise<TaskStatus[]> {
    return listTasks(this.#services, options);
  }

  ids(matches: (id: string) => boolean): Promise<string[]> {
    return searchIds(this.#services, matches);
  }

  /** How the work of agents is spread. */
  balance(agents: readonly string[], reports: readonly InstanceReport[]): Promise<Balance> {
    return balanceOf(this.#services.store, agents, reports);
  }

  /** Begins to hear what is said to all hosts of tasks; before anybody learns that this is one. */
  listen(): void {
    this.#control ??= this.#runtime.link.subscribe(
      this.#runtime.subjects.taskControl("*"),
      (data, _subject, reply) =>
        visitFrame(this.#runtime, data, (envelope) => this.#answer(envelope, reply)),
    );
  }

  /** Begins to execute the tasks of a hosted agent. */
  async work(host: TaskHost): Promise<NonNullable<HostedAgent["tasks"]>> {
    const worker = new TaskWorker(this.#services, host);
    await worker.open();
    this.#workers.add(worker);
    const ignoreHalts = this.#runtime.halts.watch(() => worker.obeyHalts());
    return {
      get load() {
        return { running: worker.runs.size, slots: host.slots };
      },
      get results() {
        return worker.report;
      },
      drain: async () => {
        ignoreHalts();
        await worker.drain();
        this.#workers.delete(worker);
      },
    };
  }

  connectionLost(): void {
    this.#services.js.connectionLost();
  }

  connectionRestored(): void {
    this.#services.store.forget();
    this.#submitter.watch.restored();
    for (const worker of this.#workers) {
      void this.#services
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
    this.#services.close();
    this.#offers.close();
    this.#submitter.close();
    this.#control?.unsubscribe();
    this.#services.js.close();
  }

  #answer(envelope: Envelope, reply: string | undefined): void {
    if (envelope.name === "cancel") {
      const reason = new MeshError("CANCELED", `Task ${envelope.id} was canceled.`);
      for (const worker of this.#workers) worker.runs.get(envelope.id)?.cancel(reason);
      return;
    }
    if (envelope.name === "lost") {
      const { instance } = envelope.value as { instance: string };
      const own = [...this.#workers].some((worker) => worker.instance === instance);
      // If it is alive after all, its next renewal brings it back.
      if (!own) this.#runtime.directory.remove(instance);
      for (const worker of this.#workers) void worker.refresh().catch(() => undefined);
      return;
    }
    if (envelope.name === "lane") {
      for (const worker of this.#workers) {
        if (worker.agent === envelope.value) void worker.refresh().catch(() => undefined);
      }
      return;
    }
    if (envelope.name !== "find" || reply === undefined) return;
    const id = envelope.value as string | typeof STALLED | null; // null: about all of them
    for (const worker of this.#workers) {
      const { instance, agent } = worker;
      const tell = (report: Survey | StalledHost): void => {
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
        if (stalled) tell({ instance, error: stalled.toJSON() });
        continue;
      }
      for (const run of id === null ? worker.runs.values() : [worker.runs.get(id)]) {
        if (run) tell({ ...run.report, task: run.id, agent });
      }
    }
  }
}
