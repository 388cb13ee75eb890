// The five kinds of stored work whose code is a handler. All pieces of a kind have the same key.
import { agent, entity, journal, topic, type Duration } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { z } from "zod";

export type HandlerContext = Pick<TaskContext, "effect" | "signal" | "timeLeftMs">;
export type Handler = (piece: number, context: HandlerContext) => Promise<unknown>;

interface HostOptions {
  /** Only tasks and listeners have one. */
  readonly timeout?: Duration;
  readonly drainTimeout?: Duration;
  /** The pause between two attempts. A follower has its own. */
  readonly pause?: Duration;
}

export interface HandlerKind {
  host(mesh: Mesh, handler: Handler, options?: HostOptions): Promise<AsyncDisposable>;
  /** Resolves once the mesh has accepted the piece. */
  send(mesh: Mesh, piece: number): Promise<unknown>;
}

/** How long a test waits for anything. */
export const PATIENTLY = { timeout: 30_000, interval: 20 };

const pausesOf = ({ pause }: HostOptions = {}) =>
  ({ first: pause ?? "100ms", max: pause ?? "1s" }) as const;
const retryOf = (options?: HostOptions) =>
  ({ attempts: 10, ...pausesOf(options), wait: "1h" }) as const;
const signature = { input: z.number(), output: z.void() };
const eventsOf = (name: string) =>
  topic(name, { schema: z.number(), key: () => "key", durable: { partitions: 1 } });

const voided = (handler: Handler) => async (piece: number, context: HandlerContext) =>
  void (await handler(piece, context));
const timeoutOf = ({ timeout }: HostOptions = {}) => (timeout ? { timeout } : {});
const drainOf = ({ drainTimeout }: HostOptions = {}) => (drainTimeout ? { drainTimeout } : {});

export function porter(options?: HostOptions) {
  const durable = { retry: retryOf(options), flow: { concurrency: 1 } };
  return agent("porter", {
    capabilities: { run: { ...signature, durable, ...timeoutOf(options) } },
  });
}

const teller = (options?: HostOptions) =>
  entity("teller", {
    state: z.null(),
    initial: null,
    events: { done: z.null() },
    fold: { done: () => null },
    commands: { run: { ...signature, retry: retryOf(options) } },
    partitions: 1,
  });
const Diary = journal("diary", { events: { asked: z.number() } });

export const KINDS = {
  task: {
    host: (mesh, handler, options) =>
      mesh.host(porter(options), { run: voided(handler) }, drainOf(options)),
    send: (mesh, piece) => mesh.submit(porter(), "run", piece),
  },
  listener: {
    host(mesh, handler, options) {
      const run = {
        on: eventsOf("parcels"),
        durable: { retry: retryOf(options) },
        ...timeoutOf(options),
      };
      const Sorter = agent("sorter", { capabilities: { run } });
      return mesh.host(Sorter, { run: voided(handler) }, drainOf(options));
    },
    send: (mesh, piece) => mesh.publish(eventsOf("parcels"), piece),
  },
  subscription: {
    host: (mesh, handler, options) =>
      mesh.subscribe(eventsOf("letters"), handler, {
        name: "mailer",
        retry: pausesOf(options),
        ...drainOf(options),
      }),
    send: (mesh, piece) => mesh.publish(eventsOf("letters"), piece),
  },
  command: {
    host: (mesh, handler, options) =>
      mesh.host(teller(options), { run: voided(handler) }, drainOf(options)),
    send: (mesh, piece) => mesh.get(teller(), "key").run.send(piece),
  },
  follower: {
    host: (mesh, handler, options) =>
      mesh.journal(Diary).follow(({ data }, context) => handler(data, context), {
        name: "reader",
        ...drainOf(options),
      }),
    send: (mesh, data) => mesh.journal(Diary).append("key", { type: "asked", data }),
  },
} as const satisfies Record<string, HandlerKind>;

const Notes = journal("notes", { events: { asked: z.number() } });

/** It ends with its process and stores nothing, so most rules do not hold for it. */
export const UNNAMED_FOLLOWER: HandlerKind = {
  host: (mesh, handler) =>
    mesh.journal(Notes).follow(({ data }, context) => handler(data, context)),
  send: (mesh, data) => mesh.journal(Notes).append("key", { type: "asked", data }),
};

export type KindName = keyof typeof KINDS;

/** Checks the kinds side by side. Resolves with the error of each one that fails. */
export async function failingKinds(
  check: (kind: HandlerKind, name: KindName) => Promise<unknown>,
  names = Object.keys(KINDS) as readonly KindName[],
): Promise<Record<string, string>> {
  const failures: Record<string, string> = {};
  const judge = (name: KindName) =>
    check(KINDS[name], name).catch((error: unknown) => (failures[name] = String(error)));
  await Promise.all(names.map(judge));
  return failures;
}
