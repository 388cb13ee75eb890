import {
  MeshError,
  defined,
  demandRole,
  ignoring,
  isMeshError,
  isIsolated,
  raceSignal,
  state,
  topic,
  type Role,
} from "@plexus/core";
import { z } from "zod";
import { isolate } from "../../durable/tasks/isolation/isolate.ts";
import type { Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";
import { JetStream } from "../../transport/jetstream/jetstream.ts";
import { AuditStore } from "../../transport/stores/audit-store.ts";
import { BallotStore } from "../../transport/stores/ballot-store.ts";
import { BlobStore } from "../../transport/stores/blob-store.ts";
import { openBucket } from "../../transport/stores/bucket-store.ts";
import { IdStore } from "../../transport/stores/id-store.ts";
import { JournalStore } from "../../transport/stores/journal-store.ts";
import { StateStore } from "../../transport/stores/state-store.ts";
import { TopicStore } from "../../transport/stores/topic-store.ts";
import type { KeyValueStream } from "../../transport/stores/key-value-stream.ts";
import { newId, type Runtime } from "../../runtime/runtime.ts";
import type { Session } from "../../session.ts";
import { storesOf, type Store } from "./stores-of.ts";
import { KeyStore } from "../../transport/stores/key-store.ts";
import { openTraceStore } from "../../transport/stores/trace-store.ts";

/** Options of {@link provision}. */
export interface ProvisionOptions {
  /**
   * Recreates in-memory streams whenever a broker loses them, until the mesh is closed, `signal` fires, or another call with `keep` takes
   * over.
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
  const { role: held } = session.requireOpen().link.refusals;
  if (held)
    throw new MeshError(
      "UNAUTHORIZED",
      `Role ${held.name} may not provision streams. Use an admin's credentials.`,
    );
  const signal = AbortSignal.any([session.ended, ...(options.signal ? [options.signal] : [])]);
  const stores = storesOf(roles);
  const named = (kind: Store["kind"]): string[] =>
    stores.filter((store) => store.kind === kind).map(({ name }) => name);
  await raceSignal(
    mesh.isolate({ agents: named("tasks"), entities: named("records"), signal }),
    signal,
  );
  const hasEntity = roles.some(({ grants }: Role) => grants.some(({ kind }) => kind === "entity"));
  const hasIds = hasEntity || named("topic").length > 0;
  await raceSignal(createAll(session, stores, hasIds, signal), signal);
  if (!options.keep) return;
  const keeper = new AbortController();
  keepers.get(session)?.abort();
  keepers.set(session, keeper);
  const inMemory = stores.filter(({ storage }) => storage === "memory");
  void keep(session.requireOpen(), inMemory, AbortSignal.any([signal, keeper.signal]));
}

/** Periodically reads each stream, which recreates it if it is gone or permanently leaderless. The session restores the registry. */
async function keep(
  runtime: Runtime,
  stores: readonly Store[],
  signal: AbortSignal,
): Promise<void> {
  const js = ownRequests(runtime);
  const kept = stores.map((store) =>
    store.kind === "state" ? stateOf(runtime, store) : bucketOf(runtime, js, store),
  );
  for (let failing = false; ;) {
    await nextLook(runtime);
    if (signal.aborted) break;
    if (!runtime.link.connected) continue;
    const looks = await Promise.allSettled(kept.map((one) => one.read("none")));
    const failed = looks.find((look) => look.status === "rejected");
    if (failed && !failing && !signal.aborted)
      runtime.log.warn({ err: failed.reason }, "streams not provisioned yet, trying again");
    failing = failed !== undefined;
  }
  for (const one of kept) if (one instanceof StateStore) one.close();
  js.close();
}

async function nextLook(runtime: Runtime): Promise<void> {
  const { promise: due, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, LOOK_EVERY_MS).unref();
  const stop = runtime.whenConnected(resolve);
  await due;
  clearTimeout(timer);
  stop();
}

function ownRequests({ link, subjects, client }: Runtime): JetStream {
  return new JetStream(link, `${subjects.inbox(client)}.${newId()}`, undefined, LOOK_EVERY_MS);
}

function bucketOf(runtime: Runtime, js: JetStream, store: Store): KeyValueStream {
  const { name, storage = "file", ttlMs, maxBytes } = store;
  return openBucket(runtime, js, name, { storage, ttlMs, maxBytes });
}

function stateOf(runtime: Runtime, { name, storage = "file" }: Store): StateStore {
  const context = { ...runtime, client: `${runtime.client}.${newId()}` }; // a separate inbox, to avoid a clash with a state that is in use
  return new StateStore(context, state(name, { schema: z.never(), storage }));
}

async function createAll(
  session: Session,
  stores: readonly Store[],
  hasIds: boolean,
  signal: AbortSignal,
): Promise<void> {
  const js = ownRequests(session.requireOpen());
  try {
    for (const store of stores) {
      signal.throwIfAborted();
      await create(session, js, store);
    }
    // Create the stores for large values last, because tasks work without them.
    for (const { kind, name } of stores) {
      signal.throwIfAborted();
      if (kind === "tasks") await createValues(session, name);
    }
    for (const { kind, name } of stores) {
      signal.throwIfAborted();
      if (kind === "letters") await createLetters(session, name);
    }
    // Publishers and entities warn if this stream has found no room, and work without it.
    const { link, subjects } = session.requireOpen();
    if (hasIds) await new IdStore(link, subjects.mesh).open().catch(ignoring("LIMIT_EXCEEDED"));
  } finally {
    js.close();
  }
}

/** Creates the task streams for the dead letters of work that is not a task, which also runs without them. */
async function createLetters(session: Session, agent: string): Promise<void> {
  if (!isIsolated(session.requireOpen().isolated, agent)) return;
  try {
    await isolate(session, { agents: [agent] });
    await createValues(session, agent);
  } catch (err) {
    if (!isMeshError(err, "LIMIT_EXCEEDED")) throw err;
    session.log.warn(
      { err, agent },
      "dead letters and the effects of named subscriptions cannot be recorded: their streams have no room",
    );
  }
}

async function createValues(session: Session, agent: string): Promise<void> {
  try {
    await session.tasks.services(agent).store.objects.make();
  } catch (err) {
    if (!isMeshError(err, "LIMIT_EXCEEDED")) throw err;
    session.log.warn({ err, agent }, "tasks cannot have large values: their store has no room");
  }
}

function create(session: Session, js: JetStream, store: Store): Promise<unknown> {
  const runtime = session.requireOpen();
  const { link, subjects } = runtime;
  const { name } = store;
  const schema = z.never();
  const warn = (text: string) => runtime.log.warn({}, text);
  switch (store.kind) {
    case "ballots":
      return new BallotStore(link, subjects.mesh).open();
    case "blobs":
      return new BlobStore(js, link, subjects).open();
    case "leases":
      return session.leases.store.make();
    case "audit":
      return new AuditStore(link, subjects.mesh).open();
    case "traces":
      return openTraceStore(runtime, js).make();
    case "topic":
      return new TopicStore(link, subjects, warn, undefined, session.keeper.watch).open({
        ...topic(name, { schema, ...defined({ subject: store.subject, stream: store.stream }) }),
        durable: store.durable!,
      });
    case "journal":
      return new JournalStore(link, subjects).open(name);
    case "bucket":
      return bucketOf(runtime, js, store).make();
    case "keys":
      return new KeyStore(runtime, js, name).make();
    case "state": {
      const values = stateOf(runtime, store);
      return values.make().finally(() => values.close());
    }
    default:
      return Promise.resolve(); // isolate() has already created the streams for tasks and records
  }
}
