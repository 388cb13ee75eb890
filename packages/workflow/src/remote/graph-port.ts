import type {
  Checkpointer,
  Duration,
  Entity,
  IdOfSend,
  MeshError,
  NextAttempt,
  Wait,
  TaskState,
  ThreadKeeper,
  Topic,
  WireError,
} from "@plexus/core";

/** Options of `hostGraph`. */
export interface GraphHostOptions {
  /** How long a silent process keeps its threads before another host takes over. At least 500 ms. Default 5 s. */
  readonly lease?: Duration;
  /** This process's share of the threads, relative to the weights of the other hosts. Default 1. */
  readonly weight?: number;
  /** How long a drain waits for running nodes. Default: 30 s, and 5 min for a node that is in an effect or waits for a model. */
  readonly drainTimeout?: Duration;
  /** @internal The capability whose tasks are the only source of these threads. A halt of it stops them too. */
  readonly haltsWith?: { readonly agent: string; readonly capability: string };
}

/** @internal */
export interface RunReference {
  readonly thread: string;
  readonly run: string;
}

/** The dead letters of one graph's runs. @internal */
export interface RunLetters {
  store(failure: {
    key: string;
    name: string;
    about: string;
    ref: RunReference;
    error: MeshError;
    attempts: number;
  }): Promise<unknown>;
  drop(key: string, name: string): Promise<void>;
  close(): void;
}

/** The part of a mesh that is needed to host graphs and to call hosted graphs. */
export interface GraphMesh {
  /** The name of the mesh. */
  readonly mesh?: string;
  /** False while the mesh is not connected to a broker. */
  readonly connected?: boolean;
  /** Receives warnings about runs that fail in this process. */
  readonly log?: { warn(fields: object, text: string): void };
  /** The mesh's tasks, used for runs that belong to a task. */
  readonly tasks?: {
    get(id: string): {
      status(): Promise<{ readonly state: TaskState; readonly error?: WireError }>;
    };
    readonly deadLetters: { retry(id: string): Promise<unknown> };
    wake(id: string): Promise<boolean>;
    stopCheck?(id: string): () => Promise<string | undefined>;
    /** @internal */
    failedWork?(owner: {
      kind: "run";
      owner: string;
      retry(ref: RunReference, signal: AbortSignal, id: string): Promise<void>;
    }): RunLetters;
    /** @internal */
    readonly openWork?: {
      running(kind: string, owner: string): () => void;
      waiting(kind: string, owner: string, pause: NextAttempt): () => void;
    };
    /** @internal */
    reportWaits?(
      source: () => Iterable<Wait & { kind: "run"; name: string; count: number }>,
    ): () => void;
  };
  /** @internal */
  readonly idOfSend?: IdOfSend;
  hostThreads(
    contract: Entity,
    keep: (store: Checkpointer) => ThreadKeeper,
    options: { readonly weight?: number; readonly drainTimeout?: Duration },
  ): Promise<HostedGraph>;
  threads(contract: Entity): Checkpointer & {
    summary?(thread: string): Promise<{ readonly state: unknown } | undefined>;
  };
  deleteThread?(contract: Entity, thread: string): Promise<boolean>;
  get(contract: Entity, key: string): unknown;
  publish(topic: Topic, value: unknown, options?: { readonly detached?: boolean }): Promise<void>;
  subscribe(
    topic: Topic,
    handler: (value: unknown) => void,
    options: { readonly where: Record<string, string> },
  ): Promise<{ unsubscribe(): Promise<void> }>;
}

/** The commands of one key of an entity, by name, as a mesh's `get` returns them. */
export type EntityCommands = Record<
  string,
  (
    input: unknown,
    options: {
      readonly id: string;
      readonly anyInput: true;
      /** @internal */
      readonly onPull?: () => number;
      /** @internal */
      readonly ticket?: number | undefined;
      /** @internal */
      readonly isLastTry?: () => boolean;
      readonly signal?: AbortSignal;
      readonly timeout?: Duration;
    },
  ) => Promise<unknown>
>;

/** The handle that `hostGraph` returns. The process executes a share of the graph's threads until the handle is drained. */
export interface HostedGraph extends AsyncDisposable {
  /** Hands the threads over: idle ones at once, running ones when their step has ended or `drainTimeout` is over. */
  drain(): Promise<void>;
}
