import { MeshError, type Journal, fingerprint, type Entity, needing } from "@plexus/core";
import type { StoredBucket } from "../state/bucket.ts";
import {
  assertSource,
  entitySource,
  journalSource,
  type SourceContract,
  type EventSource,
} from "./event-source.ts";
import { OpenJournal, validateName } from "./client.ts";
import { Compactions } from "./compactions.ts";
import { foldPrint } from "./fold-print.ts";
import type { JournalSubscription } from "./follower.ts";
import type { JournalContext } from "./context.ts";
import type { JournalServices } from "./services.ts";
import { StoreClient } from "../../runtime/store-client.ts";
import { JournalTransfer, type JournalCatalog } from "./transfer.ts";
import { JournalWriter } from "./writer.ts";
import type { Leases } from "../leases/leases.ts";
import { EntityStore } from "../../transport/stores/entity-store.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { JournalStore } from "../../transport/stores/journal-store.ts";
import { BucketProjection } from "./bucket-projection.ts";
import { MemoryProjection } from "./memory-projection.ts";
import type { Projection, ProjectionSpec } from "./projection.ts";
import type { Runtime } from "../../runtime/runtime.ts";
import { assertSameIsolation, runtimeOf } from "../../runtime/isolation.ts";

const PATIENCE_MS = 30_000; // how long to retry while the broker is unreachable or the cluster has no leader

/** The journals of one mesh connection. */
export class Journals implements JournalContext {
  readonly services: JournalServices;
  readonly leases: Leases;
  readonly compactions: Compactions;
  readonly catalog: JournalCatalog;
  readonly #entities = new Map<string, EntityStore>();
  /** One writer per journal name, shared by all contracts of that name, so that this process's appends stay in order. */
  readonly #writers = new Map<string, JournalWriter>();
  readonly #clients = new WeakMap<Journal, OpenJournal>();
  readonly #followings = new Set<Pick<JournalSubscription, "stop">>();
  #draining = false;

  constructor(runtime: Runtime, leases: Leases, bucket: StoredBucket) {
    const { link, subjects, client } = runtime;
    const js = new JetStream(link, `${subjects.inbox(client)}.jjs`);
    const store = new JournalStore(link, subjects);
    this.services = new StoreClient(runtime, js, store, {
      reopen: async () => store.forget(),
      patienceMs: PATIENCE_MS,
      overlapping: true,
    });
    this.leases = leases;
    this.catalog = new JournalTransfer(this.services);
    this.compactions = new Compactions(this.services, bucket);
  }

  client(journal: Journal): OpenJournal {
    if (journal?.kind !== "journal") {
      throw new MeshError("INVALID_CONTRACT", "mesh.journal() takes a contract made by journal().");
    }
    return this.#clients.getOrInsertComputed(journal, () => {
      const create = () => new JournalWriter(this.services, journal);
      return new OpenJournal(
        this,
        journal,
        this.#writers.getOrInsertComputed(journal.name, create),
      );
    });
  }

  /** See `mesh.project()`. */
  async project(
    contract: SourceContract,
    {
      name,
      initial,
      on,
      store = "memory",
      version = 1,
      onProgress,
    }: ProjectionSpec<SourceContract, unknown>,
  ): Promise<Projection<unknown>> {
    assertSource(contract);
    validateName(name);
    const first = (): unknown =>
      typeof initial === "function" ? (initial as () => unknown)() : structuredClone(initial);
    const { services } = this;
    const source =
      contract.kind === "journal"
        ? journalSource(services, contract)
        : this.#entitySource(contract);
    const start = typeof initial === "function" ? String(initial) : fingerprint(initial);
    const folds = foldPrint(contract.types, on, start);
    const spec = { journals: this, source, contract, name, version, folds, on, initial: first };
    const projection = store === "memory" ? new MemoryProjection(spec) : new BucketProjection(spec);
    const right =
      store === "memory"
        ? { right: "reads" as const }
        : { right: "follows" as const, follower: name };
    await projection
      .open(onProgress)
      .catch(
        needing({ ...right, kind: contract.kind, name: contract.name }, `project ${contract.name}`),
      );
    return this.keep(projection);
  }

  #entitySource(entity: Entity): EventSource {
    assertSameIsolation(this.services.runtime, entity.name);
    const { link, subjects } = runtimeOf(this.services.runtime, entity.name);
    const store = this.#entities.get(subjects.root) ?? new EntityStore(link, subjects);
    this.#entities.set(subjects.root, store);
    return entitySource(
      this.services.runtime.personalKeys,
      store,
      entity,
      subjects.logOf(entity.name),
    );
  }

  async keep<F extends Pick<JournalSubscription, "stop" | "ended">>(following: F): Promise<F> {
    if (this.#draining) {
      await following.stop();
      throw new MeshError("NOT_CONNECTED", "This connection to the mesh is closing.");
    }
    this.#followings.add(following);
    const forget = (): void => void this.#followings.delete(following);
    following.ended.then(forget, forget);
    return following;
  }

  /** Stops all subscriptions and projections, and resolves when every pending append is stored or has timed out. */
  async drain(): Promise<void> {
    this.#draining = true;
    await Promise.all([...this.#followings].map((following) => following.stop()));
    await Promise.all([...this.#writers.values()].map((writer) => writer.settled()));
  }

  connectionLost(): void {
    this.services.js.connectionLost();
  }

  connectionRestored(): void {
    this.services.store.forget();
    for (const store of this.#entities.values()) store.forget();
  }

  close(): void {
    this.services.close();
  }
}
