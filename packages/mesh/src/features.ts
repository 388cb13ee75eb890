import { allowedUntil } from "@plexus/core";
import { AnswerWatch } from "./durable/questions/answer-watch.ts";
import { removeDependent, removeFromAll } from "./durable/questions/dependents.ts";
import { Notes, QUESTION_BUCKET } from "./durable/questions/notes.ts";
import type { LocalWorkspaces } from "@plexus/workspace";
import { Buckets } from "./data/state/bucket.ts";
import { Decisions } from "./trust/decisions/decisions.ts";
import { Entities } from "./durable/entities/entities.ts";
import type { HostedEntity } from "./data/partitions/partition-host.ts";
import { HostRenewal } from "./data/partitions/host-renewal.ts";
import { Journals } from "./data/journals/journals.ts";
import { Locks } from "./data/leases/locks.ts";
import { States } from "./data/state/states.ts";
import { TaskRouter } from "./durable/tasks/isolation/task-router.ts";
import type { Keeper } from "./messaging/topics/services.ts";
import { Topics } from "./messaging/topics/topics.ts";
import { WorkspaceStore } from "./data/workspace/workspace-store.ts";
import type { KeyCache } from "./trust/forgetting/key-cache.ts";
import type { Leases } from "./data/leases/leases.ts";
import type { Registry } from "./runtime/membership/registry.ts";
import type { Runtime } from "./runtime/runtime.ts";
import { RecordStores } from "./durable/records/record-stores.ts";
import { namedSubscriptions } from "./durable/subscriptions/subscriptions.ts";
import type { TaskOptions } from "./durable/tasks/services.ts";

interface Part {
  connectionLost(): void;
  connectionRestored(): void;
  close(): void;
}

/** The subsystems of a session that are created on first use. */
export abstract class Features {
  abstract readonly leases: Leases;
  abstract readonly registry: Registry;
  abstract readonly personalKeys: KeyCache;
  abstract readonly keeper: Keeper;
  usesForgettable = false;
  readonly #taskOptions: TaskOptions;
  #tasks: TaskRouter | undefined;
  #topics: Topics | undefined;
  #recordStores: RecordStores | undefined;
  #entities: Entities | undefined;
  #buckets: Buckets | undefined;
  #journals: Journals | undefined;
  #states: States | undefined;
  #decisions: Decisions | undefined;
  #questionNotes: Notes | undefined;
  #locks: Locks | undefined;
  #workspaces: WorkspaceStore | undefined;

  constructor(tasks: TaskOptions = {}) {
    this.#taskOptions = tasks;
  }

  abstract get closing(): boolean;

  abstract get ended(): AbortSignal;

  abstract requireOpen(): Runtime;

  get tasks(): TaskRouter {
    const runtime = this.requireOpen();
    return (this.#tasks ??= new TaskRouter(runtime, this.#taskOptions, {
      owner: (contract, key) => this.entities.client(contract, key),
      withdraw: async (question, task) =>
        removeDependent(this.questionNotes, question, ({ work }) => work === task, "was canceled"),
    }));
  }

  get questionNotes(): Notes {
    return (this.#questionNotes ??= new Notes(this.buckets.own(QUESTION_BUCKET, {})));
  }

  watchAnswers(agent: string): AnswerWatch {
    return new AnswerWatch(this.tasks.of(agent).services, () => this.questionNotes);
  }

  protected async withdrawQuestions({ trust, log }: Runtime, work: string, how: string) {
    const scope = `bucket:${QUESTION_BUCKET}`;
    if (trust && allowedUntil(trust.directory, trust.principal.role, scope, "write") < Date.now())
      return;
    try {
      await removeFromAll(this.questionNotes, work, how);
    } catch (err) {
      if (!this.closing) log.warn({ err }, "questions may stay open after their work has ended");
    }
  }

  get topics(): Topics {
    const runtime = this.requireOpen();
    return (this.#topics ??= new Topics(
      runtime,
      namedSubscriptions(this.recordStores),
      this.keeper,
    ));
  }

  protected get recordStores(): RecordStores {
    return (this.#recordStores ??= new RecordStores(this.requireOpen(), this.#taskOptions));
  }

  get entities(): Entities {
    const runtime = this.requireOpen();
    return (this.#entities ??= new Entities(
      runtime,
      new HostRenewal(runtime, this.registry, this.leases.store),
    ));
  }

  get hostedEntities(): Iterable<HostedEntity> {
    return this.#entities?.hosts ?? [];
  }

  get buckets(): Buckets {
    const runtime = this.requireOpen();
    return (this.#buckets ??= new Buckets(runtime));
  }

  get journals(): Journals {
    const runtime = this.requireOpen();
    return (this.#journals ??= new Journals(
      runtime,
      this.leases,
      this.buckets.own("journals", {}),
    ));
  }

  get locks(): Locks {
    const runtime = this.requireOpen();
    const queue = this.buckets.own("locks", { storage: "memory" });
    return (this.#locks ??= new Locks(runtime, this.leases, queue, this.ended));
  }

  get decisions(): Decisions {
    const runtime = this.requireOpen();
    return (this.#decisions ??= new Decisions(runtime, () => this.closing));
  }

  get states(): States {
    const runtime = this.requireOpen();
    return (this.#states ??= new States(runtime));
  }

  get workspaces(): LocalWorkspaces {
    const runtime = this.requireOpen();
    return (this.#workspaces ??= new WorkspaceStore(runtime, () => this.decisions)).workspaces;
  }

  protected runningTasks(): ReturnType<TaskRouter["running"]> | [] {
    return this.#tasks?.running() ?? [];
  }

  /** Resolves when the broker has stored all pending topic events and journal appends. */
  protected async written(): Promise<void> {
    await this.#topics?.settled();
    await this.#journals?.drain();
  }

  /** Returns the subsystems that have been created so far. */
  protected parts(): Part[] {
    const parts = [
      this.#tasks,
      this.#topics,
      this.#recordStores,
      this.#entities,
      this.#buckets,
      this.#journals,
      this.#states,
      this.#decisions,
      this.personalKeys,
      this.#workspaces,
    ];
    return parts.filter((part) => part !== undefined);
  }
}
