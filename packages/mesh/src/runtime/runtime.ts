import {
  createUlid,
  isMeshError,
  type Envelope,
  type EnvelopeFields,
  type MeshError,
  type Subjects,
  type Isolation,
  type Wait,
  type WorkKind,
} from "@plexus/core";
import type { FailedWork, WorkOwner } from "../base/failed-work.ts";
import type { Auditor } from "./auditor.ts";
import type { Canaries } from "./canaries.ts";
import type { Directory } from "./directory.ts";
import type { HeldKeys } from "./held-keys.ts";
import type { Halts } from "./halts.ts";
import type { Health } from "./health.ts";
import type { Inbox } from "./inbox.ts";
import type { Logger } from "../base/log.ts";
import type { Chains, PausedLoop } from "./message-chains.ts";
import type { LocalFigures } from "../base/metrics/local-figures.ts";
import type { Metrics } from "../base/metrics/metrics.ts";
import type { Link } from "../transport/connection/link.ts";
import type { Quorum } from "../transport/jetstream/quorum.ts";
import type { Trust } from "./trust.ts";
import type { EmittedEvents } from "./sends/emitted-event.ts";
import type { Outbox } from "./outbox.ts";
import type { PersonalKeys } from "./personal-keys.ts";
import type { LocalityStats } from "../base/locality.ts";
import type { Saturation } from "../base/saturation.ts";
import type { Stalls } from "../base/stalls.ts";
import type { Quarantine } from "./suspects/quarantine.ts";
import type { Spans } from "./spans.ts";
import type { RecordedWork, WorkRecords } from "./work-records.ts";

/** A subject on which a process listens, and the callback for when the subject has no subscriber any more. */
export type AwaitedProcess = readonly [subject: string, gone: () => void];

/**
 * The failure detector. Live instances are those in the directory. A removed instance is dead or, in a cluster, only suspected, and may
 * then come back.
 */
export interface Liveness {
  /** Removes an instance that cannot be reached from the directory. In a cluster, it is restored if it answers later. */
  suspect(instance: string): void;
  /** The monotonic time (ms) until which missing instances of the agent may come back. It is in the past if none is suspected. */
  returnsUntilMs(agent: string): number;
  /** Monitors an instance that has work of this process. It leaves the directory when it is gone or silent for `silentMs`. */
  watch(instance: string, silentMs: number): void;
  unwatch(instance: string): void;
  /** Probes an instance now, and removes it from the registry if it is gone, so that all processes learn of it. */
  check(instance: string): void;
  /** Periodically probes the processes that `awaited` returns. */
  follow(awaited: () => Iterable<AwaitedProcess>): void;
  /** The instances of an agent whose processes have certainly died in the last minutes. */
  deadOf(agent: string): string[];
  isDead(agent: string, instance: string): boolean;
  /** Calls the listener after each addition to {@link deadOf}. Returns the function that ends the calls. */
  onDeath(listener: (agent: string) => void): () => void;
}

/** Tells another host which task deliveries an instance holds, so that it can give them back to the broker if the instance dies. */
export interface HeldTasks {
  /** @param ack the subject on which the delivery is acknowledged */
  taken(ack: string): void;
  released(ack: string): void;
}

/** Whether other processes keep the same mesh in another JetStream domain. */
export interface Domains {
  /** Set if another domain has the same mesh, so that a task would be executed twice. The error explains why. */
  readonly split: MeshError | undefined;
}

/** The receiver of a large message. */
export interface TransferReceiver {
  /** The subject on which the sender receives pulls. */
  readonly subject: string;
  /** Whether to pull the message `now`, leave it with the sender until `later`, or drop it (`never`). */
  wants(): "now" | "later" | "never";
  /** Called once with the complete message, or with undefined if it was dropped or its sender fell silent. */
  done(whole: Envelope | undefined): void;
}

/** The large messages that are announced to this process. */
export interface IncomingTransfers {
  /** Queues the message that `head` announces for pulling. Throws `BAD_MESSAGE` or `MESSAGE_TOO_LARGE`. */
  add(head: Envelope, receiver: TransferReceiver): void;
  /** True if this announcement is a repetition. Throws as {@link add} does. */
  has(head: Envelope): boolean;
  /** Accepts one chunk of a large message. An out-of-order chunk is dropped. */
  part(part: Envelope): void;
  /** Drops the large request of this id, whose caller has given up. */
  cancel(id: string): void;
  /** Drops unwanted transfers, and starts new ones while there is room. A transfer whose sender is silent takes up no room. */
  advance(): void;
}

/** Large answers and chunks that wait for their callers to pull them, by the ids of their requests. */
export interface OfferedAnswers {
  /** Announces an answer, whose payload must not change afterwards. */
  add(reply: string, fields: EnvelopeFields): void;
  /**
   * Resolves true when the caller has fetched a request's large answer, false if it was abandoned. Undefined if there is no such answer.
   */
  of(id: string): Promise<boolean> | undefined;
  /** Resolves when all large answers that an instance is holding now have been fetched by their callers, or abandoned. */
  ended(instance: string): Promise<void>;
  pulled(pull: Envelope): void;
  end(id: string, taken?: boolean): void;
}

/** An amount of work that waits in the memory of its process. @internal */
export interface HeldWait extends Wait {
  readonly kind: Exclude<WorkKind, "schedule">;
  /** The entity, the graph, or the journal followed by the follower's name. */
  readonly name: string;
  readonly count: number;
  /** The halted command that holds up the others. */
  readonly command?: string;
}

export interface HeldWork {
  readonly waits: HeldWait[];
  readonly loops: PausedLoop[];
}

/** The waits and the paused loops that only their processes know of. */
export interface HeldWaits {
  /** Reports what `source` returns, until the returned function is called. */
  add(source: () => Iterable<HeldWait>): () => void;
  /** Makes this process answer, so that others learn of its paused loops. */
  listen(): void;
  /** Collects the answers of all processes for `withinMs`, or until one `suffices`. */
  ask(withinMs?: number, suffices?: (answer: HeldWork) => boolean): Promise<HeldWork>;
}

/** The services that all parts of one mesh connection share. */
export interface Runtime {
  /** Opens the dead letters of work that is not a task. */
  readonly failedWork: <Ref>(owner: WorkOwner<Ref>) => FailedWork<Ref>;
  readonly withdrawQuestions: (work: string, how: string) => Promise<void>;
  readonly workRecords: (work: RecordedWork) => WorkRecords;
  /** The connection's unique id, which is one subject token. It is the `sender` of the connection's messages. */
  readonly client: string;
  /** The name given to `connect`. */
  readonly name: string;
  readonly subjects: Subjects;
  readonly isolated: Isolation;
  readonly link: Link;
  /** Signs and verifies messages. Undefined if this process has no identity. */
  readonly trust?: Trust | undefined;
  readonly quorum: Quorum;
  readonly outbox: Outbox;
  readonly inbox: Inbox;
  readonly transfers: IncomingTransfers;
  readonly offers: OfferedAnswers;
  readonly directory: Directory;
  readonly liveness: Liveness;
  readonly halts: Halts;
  readonly canaries: Canaries;
  /** This process's zone and machine, for preferring nearby instances. Undefined if it was given neither. */
  readonly places: LocalityStats | undefined;
  readonly chains: Chains;
  readonly waits: HeldWaits;
  readonly heldKeys: HeldKeys;
  readonly emitted: EmittedEvents;
  readonly domains: Domains;
  /** Writes to the audit trail. Undefined if auditing is off in this process. */
  audit: Auditor | undefined;
  /** Creates trace spans. Undefined if this process records no traces. */
  spans: Spans | undefined;
  readonly personalKeys: PersonalKeys;
  readonly health: Health;
  readonly figures: LocalFigures;
  readonly saturation: Saturation;
  readonly quarantine: Quarantine;
  readonly stalls: Stalls;
  readonly metrics: Metrics;
  readonly log: Logger;
  /** Calls `resume` once, at the next reconnection. Returns a function that cancels the call. */
  whenConnected(resume: () => void): () => void;
}

/** Generates the ids (ULIDs) of this process's messages. */
export const newId = createUlid(Date.now, Math.random);

/** Counts and logs a message that could not be read. */
export function noteBadMessage(runtime: Runtime, error: unknown, subject?: string): void {
  const code = isMeshError(error) ? error.code : "BAD_MESSAGE";
  runtime.metrics.badMessages.with({ code }).value++;
  runtime.log.debug({ err: error, subject }, "unreadable message refused");
}
