import { MeshError, isMeshError, type Entity } from "@plexus/core";
import type { PartitionMaker } from "../partitions/hosted-partition.ts";
import type { InstanceInfo } from "../runtime/directory.ts";
import { nowMs } from "../base/clock.ts";
import { EntityCaller } from "./client.ts";
import { HostedEntity } from "../partitions/partition-host.ts";
import type { EntityHostOptions } from "../partitions/host-options.ts";
import { StoreClient } from "../runtime/store-client.ts";
import type { EntityServices } from "../partitions/services.ts";
import { EntityStore } from "../nats/stores/entity-store.ts";
import { JetStream } from "../nats/jetstream/jetstream.ts";
import type { LeaseStore } from "../nats/stores/lease-store.ts";
import { demandPublishing } from "../nats/connection/rehearsal.ts";
import type { Runtime } from "../runtime/runtime.ts";
import { layoutKey } from "../partitions/shard-record.ts";
import { listShards, type ShardInfo } from "../partitions/shards.ts";

const UNUSED = "none"; // key
const WRITE_TIMEOUT_MS = 2_000;
const START_TIMEOUT_MS = 15_000; // a cluster that has lost a node answers when it has elected its leaders again

/** The entities of one mesh connection: hosted here, or called from here. */
export class Entities {
  readonly #runtime: Runtime;
  readonly #leases: LeaseStore;
  /** What else stands on partitions uses the same. */
  readonly services: EntityServices;
  readonly #hosts = new Set<HostedEntity>();
  readonly #callers = new WeakMap<Entity, EntityCaller>();

  constructor(runtime: Runtime, leases: LeaseStore) {
    this.#runtime = runtime;
    this.#leases = leases;
    const { link, subjects, client } = runtime;
    const js = new JetStream(link, `${subjects.inbox(client)}.ejs`);
    const store = new EntityStore(link, subjects);
    this.services = new StoreClient(runtime, js, store, {
      reopen: () => store.reopen(),
    });
  }

  get hosts(): Iterable<HostedEntity> {
    return this.#hosts;
  }

  /** Makes an instance that listens, but owns nothing before `join()`. */
  async host(
    contract: Entity,
    maker: PartitionMaker,
    options: EntityHostOptions,
    info: InstanceInfo,
    leave: (host: HostedEntity) => Promise<void>,
  ): Promise<HostedEntity> {
    const host: HostedEntity = new HostedEntity(
      this.services,
      this.#leases,
      contract,
      maker,
      options,
      info,
      async () => {
        await leave(host);
        this.#hosts.delete(host);
      },
    );
    const untilMs = nowMs() + START_TIMEOUT_MS;
    const { store } = this.services;
    await this.services.retryUntilDecided(() => store.open(), { untilMs });
    await this.services.retryUntilDecided(() => this.#agreeOnLayout(contract), { untilMs });
    await this.#demandRecording(contract);
    await this.#leases.demand(layoutKey(contract.name));
    this.#hosts.add(host);
    host.listen();
    return host;
  }

  /** The client of one key. */
  client(contract: Entity, key: string): Record<string, unknown> {
    let caller = this.#callers.get(contract);
    if (caller === undefined) {
      caller = new EntityCaller(this.services, contract);
      this.#callers.set(contract, caller);
    }
    return caller.of(key);
  }

  shards(entity?: string): Promise<ShardInfo[]> {
    const { directory } = this.#runtime;
    return listShards(this.#leases, (instance) => directory.get(instance)?.info, entity);
  }

  connectionLost(): void {
    this.services.js.connectionLost();
    for (const host of this.#hosts) host.connectionLost();
  }

  connectionRestored(): void {
    for (const host of this.#hosts) host.connectionRestored();
  }

  close(): void {
    this.services.close();
    this.services.js.close();
  }

  /** Who could not record what keys come to would take their partitions from others, and fail in all of them. */
  async #demandRecording({ name }: Entity): Promise<void> {
    const { link, subjects } = this.#runtime;
    const { journal, commands } = this.services.store;
    await demandPublishing(link, [
      subjects.log(name, 0, UNUSED),
      subjects.snapshot(name, 0, UNUSED),
      // These mean nothing without a reply subject.
      `${link.api}.STREAM.MSG.GET.${journal}`,
      `${link.api}.DIRECT.GET.${journal}`,
      `${link.api}.DIRECT.GET.${commands}`,
    ]);
  }

  /** The first host of an entity decides how many partitions it has; keys would move if another had another number. */
  async #agreeOnLayout({ name, partitions }: Entity): Promise<void> {
    const key = layoutKey(name);
    const layout = Buffer.from(JSON.stringify({ partitions }));
    try {
      await this.#leases.write(key, layout, 0, WRITE_TIMEOUT_MS);
    } catch (error) {
      if (!isMeshError(error, "CONFLICT")) throw error;
      const found = await this.#leases.read(key);
      const there: unknown = found && JSON.parse(Buffer.from(found.value).toString("utf8"));
      const number = (there as { partitions?: unknown } | undefined)?.partitions;
      if (number === partitions) return;
      throw new MeshError(
        "INVALID_CONTRACT",
        `Entity ${name} has ${String(number)} partitions in this mesh, not ${partitions}: keys would move.`,
        { cause: error },
      );
    }
  }
}
