import { MeshError, onAbort, type Entity } from "@plexus/core";
import type { PartitionMaker } from "../../data/partitions/hosted-partition.ts";
import type { InstanceInfo } from "../../runtime/directory.ts";
import { nowMs } from "../../base/clock.ts";
import { ignoring } from "../../base/expected-errors.ts";
import { EntityCaller } from "./client.ts";
import { HostedEntity } from "../../data/partitions/partition-host.ts";
import type { EntityHostOptions } from "../../data/partitions/host-options.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import type { EntityServices } from "../../data/partitions/services.ts";
import { EntityStore } from "../../transport/stores/entity-store.ts";
import { isDecidedConflict } from "../../transport/jetstream/error.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import type { LeaseStore } from "../../transport/stores/lease-store.ts";
import { assertCanPublish } from "../../transport/connection/permission-probe.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import type { HostRenewal } from "../../data/partitions/host-renewal.ts";
import { layoutKey } from "../../data/partitions/shard-record.ts";
import { listShards, type ShardInfo } from "../../data/partitions/shards.ts";
import {
  isForgettable,
  isOfAssistant,
  layoutOf,
  partitionsIn,
} from "../../data/partitions/layout.ts";
import { ownerOf, runtimeOf } from "../../runtime/isolation.ts";

const UNUSED = "none"; // a placeholder key for permission checks
const WRITE_TIMEOUT_MS = 2_000;
const START_TIMEOUT_MS = 15_000; // a cluster that has lost a node answers only after electing new leaders

/** The entities that one mesh connection hosts or calls. */
export class Entities {
  readonly #runtime: Runtime;
  readonly #leases: LeaseStore;
  readonly #renewal: HostRenewal;
  readonly #js: JetStream;
  /** The stream clients by name of the isolated entity. The key undefined is for the shared streams. */
  readonly #services = new Map<string | undefined, EntityServices>();
  readonly #hosts = new Set<HostedEntity>();
  readonly #callers = new WeakMap<Entity, EntityCaller>();

  constructor(runtime: Runtime, renewal: HostRenewal) {
    this.#runtime = runtime;
    this.#leases = renewal.store;
    this.#renewal = renewal;
    const { link, subjects, client } = runtime;
    this.#js = new JetStream(link, `${subjects.inbox(client)}.ejs`);
    this.#leases.history.watch(() => this.#restoreLayouts());
  }

  /** Returns the stream client of an entity, or of anything else built on partitions, such as a graph. */
  servicesOf(name: string): EntityServices {
    const owner = ownerOf(this.#runtime, name);
    return this.#services.getOrInsertComputed(owner, () => {
      const runtime = runtimeOf(this.#runtime, owner);
      const store = new EntityStore(runtime.link, runtime.subjects);
      return new StoreClient(runtime, this.#js, store, { reopen: () => store.reopen() });
    });
  }

  get hosts(): Iterable<HostedEntity> {
    return this.#hosts;
  }

  /** Creates an instance that listens, but owns no partitions until `join()`. */
  async host(
    contract: Entity,
    maker: PartitionMaker,
    options: EntityHostOptions,
    info: InstanceInfo,
    leave: (host: HostedEntity) => Promise<void>,
  ): Promise<HostedEntity> {
    const services = this.servicesOf(contract.name);
    const host: HostedEntity = new HostedEntity(
      services,
      this.#renewal,
      contract,
      maker,
      options,
      info,
      () => leave(host),
    );
    onAbort(host.closed, () => this.#hosts.delete(host));
    const untilMs = nowMs() + START_TIMEOUT_MS;
    const { store } = services;
    await services.retryUntilDecided(() => store.open(), { untilMs });
    await services.retryUntilDecided(() => this.#agreeOnLayout(contract), { untilMs });
    await this.#assertCanRecord(contract);
    await this.#leases.assertPermitted(layoutKey(contract.name));
    this.#hosts.add(host);
    maker.hostedBy?.(host);
    host.listen();
    return host;
  }

  /** Returns the client of one key. */
  client(contract: Entity, key: string): Record<string, unknown> {
    const create = () => new EntityCaller(this.servicesOf(contract.name), contract);
    return this.#callers.getOrInsertComputed(contract, create).of(key);
  }

  shards(entity?: string): Promise<ShardInfo[]> {
    const { directory } = this.#runtime;
    return listShards(this.#leases, (instance) => directory.get(instance)?.info, entity);
  }

  connectionLost(): void {
    this.#js.connectionLost();
    for (const host of this.#hosts) host.connectionLost();
  }

  connectionRestored(): void {
    for (const host of this.#hosts) host.connectionRestored();
  }

  close(): void {
    for (const services of this.#services.values()) services.close();
    this.#js.close();
  }

  /** Checks permissions at startup. A host that cannot record commands would take partitions from others and fail in all of them. */
  async #assertCanRecord({ name }: Entity): Promise<void> {
    const { runtime, store } = this.servicesOf(name);
    const { link, subjects } = runtime;
    const { journal, commands } = store;
    await assertCanPublish(link, [
      subjects.log(name, 0, UNUSED),
      subjects.snapshot(name, 0, UNUSED),
      // These API requests have no effect without a reply subject, so they are safe as probes.
      `${link.api}.STREAM.MSG.GET.${journal}`,
      `${link.api}.DIRECT.GET.${journal}`,
      `${link.api}.DIRECT.GET.${commands}`,
    ]);
  }

  /** Rewrites the partition layouts after the lease store has lost writes, because tools find entities and graphs by their layouts. */
  #restoreLayouts(): void {
    for (const { contract, services } of this.#hosts) {
      services
        .retryUntilDecided(() => this.#agreeOnLayout(contract))
        .catch((err: unknown) => this.#runtime.log.error({ err }, "a layout is not restored"));
    }
  }

  /** Stores or checks an entity's partition count. The first host decides it, because a different count would move keys. */
  async #agreeOnLayout(contract: Entity): Promise<void> {
    const { name, partitions } = contract;
    const key = layoutKey(name);
    const layout = layoutOf(this.#runtime, contract);
    try {
      await this.#leases.write(key, layout, 0, WRITE_TIMEOUT_MS);
    } catch (error) {
      if (!isDecidedConflict(error)) throw error;
      const found = await this.#leases.read(key);
      if (found && isOfAssistant(found.value) !== isOfAssistant(layout)) {
        const text = `An assistant and an entity cannot share the name ${name}, which this mesh has already. Rename the new one.`;
        throw new MeshError("INVALID_CONTRACT", text, { cause: error });
      }
      const number = found && partitionsIn(this.#runtime, name, found.value);
      if (found === undefined || number !== partitions) {
        const text = `Entity ${name} has ${String(number)} partitions in this mesh, not ${partitions}: keys would move.`;
        throw new MeshError("INVALID_CONTRACT", text, { cause: error });
      }
      if (contract.forgettable && !isForgettable(found.value))
        await this.#leases
          .write(key, layout, found.revision, WRITE_TIMEOUT_MS)
          .catch(ignoring(isDecidedConflict)); // another host has written the same
    }
  }
}
