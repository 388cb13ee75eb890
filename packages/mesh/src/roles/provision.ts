import { MeshError, demandRole, raceSignal, state, topic, type Role } from "@plexus/core";
import { z } from "zod";
import { sessionOf, type Mesh } from "../mesh.ts";
import { JetStream } from "../nats/jetstream/jetstream.ts";
import { AuditStore } from "../nats/stores/audit-store.ts";
import { BlobStore } from "../nats/stores/blob-store.ts";
import { openBucket } from "../nats/stores/bucket-store.ts";
import { JournalStore } from "../nats/stores/journal-store.ts";
import { StateStore } from "../nats/stores/state-store.ts";
import { TopicStore } from "../nats/stores/topic-store.ts";
import { newId } from "../runtime/runtime.ts";
import type { Session } from "../session.ts";
import { storesOf, type Store } from "./stores-of.ts";

/** Options of {@link provision}. */
export interface ProvisionOptions {
  /**
   * Creates the streams in memory again whenever a broker has lost them, until the mesh is closed, `signal` fires, or another
   * call with `keep` takes over.
   */
  readonly keep?: boolean;
  readonly signal?: AbortSignal;
}

const LOOK_EVERY_MS = 2_000;
const keepers = new WeakMap<Session, AbortController>();

/** Creates the streams that these roles need. Those that exist keep their data. Only an admin may do this. */
export async function provision(
  mesh: Mesh,
  roles: readonly Role[],
  options: ProvisionOptions = {},
): Promise<void> {
  if (!Array.isArray(roles))
    throw new MeshError("INVALID_CONTRACT", "provision() takes a list of roles.");
  for (const role of roles) demandRole(role);
  const session = sessionOf(mesh);
  const signal = AbortSignal.any([session.ended, ...(options.signal ? [options.signal] : [])]);
  const stores = storesOf(roles);
  const named = (kind: Store["kind"]): string[] =>
    stores.filter((store) => store.kind === kind).map(({ name }) => name);
  await raceSignal(
    mesh.isolate({ agents: named("tasks"), entities: named("records"), signal }),
    signal,
  );
  await raceSignal(createAll(session, stores, signal), signal);
  if (!options.keep) return;
  const keeper = new AbortController();
  keepers.get(session)?.abort();
  keepers.set(session, keeper);
  const inMemory = stores.filter(({ storage }) => storage === "memory");
  void keep(session, inMemory, AbortSignal.any([signal, keeper.signal]));
}

/** The session itself creates the registry again. */
async function keep(
  session: Session,
  stores: readonly Store[],
  signal: AbortSignal,
): Promise<void> {
  for (let failing = false; !signal.aborted;) {
    const { promise: due, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, LOOK_EVERY_MS).unref();
    const stop = session.requireOpen().whenConnected(resolve);
    await due;
    clearTimeout(timer);
    stop();
    try {
      if (session.connected) await createAll(session, stores, signal);
      failing = false;
    } catch (error) {
      if (!failing && !signal.aborted)
        session.log.warn({ err: error }, "streams not provisioned yet, trying again");
      failing = true;
    }
  }
}

async function createAll(
  session: Session,
  stores: readonly Store[],
  signal: AbortSignal,
): Promise<void> {
  const { link, subjects, client } = session.requireOpen();
  const js = new JetStream(link, `${subjects.inbox(client)}.provision.${newId()}`);
  try {
    for (const store of stores) {
      signal.throwIfAborted();
      await create(session, js, store);
    }
  } finally {
    js.close();
  }
}

function create(session: Session, js: JetStream, store: Store): Promise<unknown> {
  const runtime = session.requireOpen();
  const { link, subjects } = runtime;
  const { name, storage = "file", ttlMs, maxBytes } = store;
  const schema = z.never();
  switch (store.kind) {
    case "tasks":
    case "records":
      return Promise.resolve(); // all at once, by isolate()
    case "blobs":
      return new BlobStore(js, link, subjects).open();
    case "leases":
      return session.leases.store.make();
    case "audit":
      return new AuditStore(link, subjects.mesh).open();
    case "topic":
      return new TopicStore(link, subjects).open({
        ...topic(name, { schema }),
        durable: store.durable!,
      });
    case "journal":
      return new JournalStore(link, subjects).open(name);
    case "bucket":
      return openBucket(runtime, js, name, { storage, ttlMs, maxBytes }).make();
    case "state": {
      const site = { ...runtime, client: `${runtime.client}.provision` }; // not the inbox of a state in use
      const values = new StateStore(site, state(name, { schema, storage }));
      return values.make().finally(() => values.close());
    }
  }
}
