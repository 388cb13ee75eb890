import { failedWorkAgent, token, topicAgent } from "@plexus/core";
import type { FailedWork, WorkOwner } from "../../base/failed-work.ts";
import { ownerOf, runtimeOf } from "../../runtime/isolation.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { taskServices, type TaskServices, type TaskOptions } from "../tasks/services.ts";
import { Sweeper } from "../tasks/values/sweeper.ts";
import { OwnerRecords, type RecordOwner } from "./owner-records.ts";
import { WorkLetters } from "../dead-letters/work-letters.ts";
import type { RecordedWork, WorkRecords } from "../../runtime/work-records.ts";
import { HeldRecords } from "./held-records.ts";

/**
 * Opens one connection's records and dead letters of the work that is not tasks. It has its own clients for the task
 * streams, because those of `Tasks` subscribe to control subjects that these roles may not hear.
 */
export class RecordStores {
  readonly #runtime: Runtime;
  readonly #options: TaskOptions;
  readonly #services = new Map<string | undefined, TaskServices>();
  readonly #sweepers = new Map<TaskServices, Sweeper>();
  readonly #workRecords = new Map<string, OwnerRecords>();
  #js: JetStream | undefined;

  constructor(runtime: Runtime, options: TaskOptions) {
    this.#runtime = runtime;
    this.#options = options;
  }

  ofSubscription(topic: string, subscription: string, source?: string): OwnerRecords {
    const capability = token("Subscription", subscription);
    return this.#recordsOf({
      agent: topicAgent(topic),
      capability,
      source,
      title: `Subscription ${subscription}`,
    });
  }

  workRecords(work: RecordedWork): WorkRecords {
    const { kind, owner, source } = work;
    const title = `A ${kind} of ${owner}`;
    const records = this.#workRecords.getOrInsertComputed(title, () =>
      this.#recordsOf({ agent: failedWorkAgent(kind, owner), capability: kind, title, source }),
    );
    return new HeldRecords(records, work);
  }

  #recordsOf(owner: RecordOwner): OwnerRecords {
    const services = this.#servicesOf(owner.agent);
    const sweep = () =>
      void this.#sweepers.getOrInsertComputed(services, () => new Sweeper(services));
    return new OwnerRecords(services, owner, sweep);
  }

  failedWork<Ref>(owner: WorkOwner<Ref>): FailedWork<Ref> {
    return new WorkLetters(this.#servicesOf(failedWorkAgent(owner.kind, owner.owner)), owner);
  }

  #servicesOf(agent: string): TaskServices {
    const { link, subjects, client } = this.#runtime;
    const js = (this.#js ??= new JetStream(link, `${subjects.inbox(client)}.subjs`));
    const owner = ownerOf(this.#runtime, agent);
    return this.#services.getOrInsertComputed(owner, () =>
      taskServices(runtimeOf(this.#runtime, owner), js, this.#options),
    );
  }

  connectionLost(): void {
    this.#js?.connectionLost();
  }

  connectionRestored(): void {
    for (const { store } of this.#services.values()) store.forget();
  }

  close(): void {
    for (const records of this.#workRecords.values()) void records.flush();
    for (const one of [...this.#sweepers.values(), ...this.#services.values()]) one.close();
  }
}
