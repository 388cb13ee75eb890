import { failedWorkAgent, keyScopeOf, token, topicAgent } from "@plexus/core";
import type { FailedWork, WorkOwner } from "../../base/failed-work.ts";
import type { NamedSubscriptions } from "../../messaging/topics/services.ts";
import { ownerOf, runtimeOf } from "../../runtime/isolation.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { TaskServices } from "../tasks/services.ts";
import { Sweeper } from "../values/sweeper.ts";
import { taskServices, type TaskOptions } from "../workers/tasks.ts";
import { EventRecords, type RecordOwner } from "./event-records.ts";
import { NamedSubscriber } from "./named-subscriber.ts";
import { WorkLetters } from "../dead-letters/work-letters.ts";
import type { RecordedWork, WorkRecords } from "../../runtime/work-records.ts";
import { HeldRecords } from "./held-records.ts";

/**
 * Creates one connection's members of named subscriptions, and the effects and dead letters of its other work. It has its own clients for the task
 * streams, because those of `Tasks` subscribe to control subjects that these roles may not hear.
 */
export class Subscriptions implements NamedSubscriptions {
  readonly #runtime: Runtime;
  readonly #options: TaskOptions;
  readonly #services = new Map<string | undefined, TaskServices>();
  readonly #sweepers = new Map<TaskServices, Sweeper>();
  readonly #workRecords = new Map<string, EventRecords>();
  #js: JetStream | undefined;

  constructor(runtime: Runtime, options: TaskOptions) {
    this.#runtime = runtime;
    this.#options = options;
  }

  member(...given: Parameters<NamedSubscriptions["member"]>): NamedSubscriber {
    const [, topic, , { name }] = given;
    return new NamedSubscriber(this.records(topic.name, name, keyScopeOf(topic)), ...given);
  }

  records(topic: string, subscription: string, source?: string): EventRecords {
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

  #recordsOf(owner: RecordOwner): EventRecords {
    const services = this.#servicesOf(owner.agent);
    const sweep = () =>
      void this.#sweepers.getOrInsertComputed(services, () => new Sweeper(services));
    return new EventRecords(services, owner, sweep);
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
