import type { Agent, Duration, Entity, Topic } from "@plexus/core";
import type { z } from "zod";
import type { CallOptions } from "../messaging/calls/route.ts";
import type { MeshStream, StreamOptions } from "../messaging/calls/stream-call.ts";
import type { InstanceReport } from "../runtime/membership/instance-report.ts";
import type { WaitForOptions } from "../runtime/membership/wait-for.ts";
import type { TopicLag } from "../transport/stores/topic-status.ts";
import type { ShardInfo } from "../data/partitions/shards.ts";
import type { MembershipChange } from "../runtime/directory.ts";
import type { Balance } from "../durable/search/balance.ts";
import type { DeadLetters } from "../durable/dead-letters/dead-letters.ts";
import type { TaskHandle } from "../durable/tasks/handle.ts";
import type { ListTasksOptions } from "../durable/search/list.ts";
import type { TaskStatus } from "../durable/tasks/status.ts";
import type { SubmitOptions } from "../durable/tasks/submit-options.ts";
import type { StoredEventValue } from "../messaging/topics/stored-event.ts";
import type { MeshAgents, Named } from "./agents.ts";
import type { MeshTasks } from "./tasks.ts";
import type { MeshTopics } from "./topics.ts";

/** @internal Deprecated aliases of `Mesh` members, from before the members were grouped under `agents`, `tasks` and `topics`. */
export abstract class EarlierNames {
  abstract readonly agents: MeshAgents;
  abstract readonly tasks: MeshTasks;
  abstract readonly topics: MeshTopics;

  /** @deprecated Use `agents.waitFor`. */
  waitFor(contract: Named, options?: WaitForOptions): Promise<void> {
    return this.agents.waitFor(contract, options);
  }

  /** @deprecated Use `agents.watch`. */
  watch(listener: (change: MembershipChange) => void): () => void {
    return this.agents.watch(listener);
  }

  /** @deprecated Use `agents.invoke`. */
  invoke(
    agent: string,
    capability: string,
    input: unknown,
    options?: CallOptions,
  ): Promise<unknown> {
    return this.agents.invoke(agent, capability, input, options);
  }

  /** @deprecated Use `agents.invokeStream`. */
  invokeStream(
    agent: string,
    capability: string,
    input: unknown,
    options?: StreamOptions,
  ): MeshStream<unknown, unknown> {
    return this.agents.invokeStream(agent, capability, input, options);
  }

  /** @deprecated Use `agents.inspect`. */
  inspect(instance: string, options?: { timeout?: Duration }): Promise<InstanceReport> {
    return this.agents.inspect(instance, options);
  }

  /** @deprecated Use `agents.balance`. */
  balance(contract?: Agent | string): Promise<Balance> {
    return this.agents.balance(contract);
  }

  /** @deprecated Use `agents.drain`. */
  drain(instance: string, options?: { timeout?: Duration }): Promise<void> {
    return this.agents.drain(instance, options);
  }

  /** @deprecated Use `agents.shards`. */
  shards(contract?: Entity | string): Promise<ShardInfo[]> {
    return this.agents.shards(contract);
  }

  /** @deprecated Use `tasks.get`. */
  task(id: string): TaskHandle {
    return this.tasks.get(id);
  }

  /** @deprecated Use `tasks.list`. */
  listTasks(options?: ListTasksOptions): Promise<TaskStatus[]> {
    return this.tasks.list(options);
  }

  /** @deprecated Use `tasks.deadLetters`. */
  get deadLetters(): DeadLetters {
    return this.tasks.deadLetters;
  }

  /** @deprecated Use `tasks.submitByName`. */
  submitByName(
    agent: string,
    capability: string,
    input: unknown,
    options?: SubmitOptions,
  ): Promise<TaskHandle> {
    return this.tasks.submitByName(agent, capability, input, options);
  }

  /** @deprecated Use `topics.last`. */
  lastEvent<T extends Topic>(
    topic: T,
    options?: { readonly where?: { readonly [P in T["parameters"][number]]?: string | number } },
  ): Promise<StoredEventValue<z.output<T["schema"]>> | undefined> {
    return this.topics.last(topic, options);
  }

  /** @deprecated Use `topics.get`. */
  topic(name: string): Promise<Topic> {
    return this.topics.get(name);
  }

  /** @deprecated Use `topics.lag`. */
  topicLag(topic: Topic | string): Promise<TopicLag[]> {
    return this.topics.lag(topic);
  }
}
