import {
  MeshError,
  canceledError,
  isMeshError,
  keyBucket,
  onAbort,
  settledWithin,
  sleep,
  type Envelope,
  type CommandPlace,
} from "@plexus/core";
import type { Arrived } from "./command.ts";
import type { Outcome } from "./record.ts";
import type { EntityServices } from "./services.ts";
import type { Entity } from "@plexus/core";
import type { HeldWait } from "../../runtime/runtime.ts";
import type { Halts } from "../../runtime/halts.ts";
import { InFlightCommands } from "./in-flight.ts";
import { isMoved, moved, PartitionLog, type LogOwner } from "./partition-log.ts";
import type { Logger } from "../../base/log.ts";
import type { DrainLimits } from "../../base/drain-limits.ts";
import type { AdmissionQueue } from "./admission-queue.ts";
import type { FormerOwners } from "./former-owners.ts";
import { OpenRequests } from "./open-requests.ts";
import type { LocalWork } from "./local-work.ts";

const OPEN_PAUSE_MS = 100;
const REFUSED_PAUSE_MS = 500;

/**
 * A partition that this process hosts: its log, its commands in flight, and its lifecycle from opening to handover. Slow work outlives the
 * ownership: this process finishes it as a former owner, and the next owner records the result.
 */
export abstract class HostedPartition implements LogOwner {
  readonly host: PartitionContext;
  readonly entity: string;
  readonly partition: number;
  readonly epoch: number;
  readonly instance: string;
  readonly log: Logger;
  readonly journal: PartitionLog;
  readonly underway = new InFlightCommands();
  readonly requests = new OpenRequests();
  /** The number of keys in memory. */
  abstract readonly size: number;
  /** The number of threads that are being executed. */
  get runs(): number {
    return 0;
  }
  protected readonly halts: Halts;
  protected phase: "opening" | "open" | "quiescing" | "ended" = "opening";
  /** The broker limit that keeps the partition from opening. Callers get this error, because waiting would not help them. */
  #refusal: MeshError | undefined;
  /** Set while something waits for a lapsed lease to be renewed. */
  #lapse: PromiseWithResolvers<void> | undefined;

  constructor(host: PartitionContext, partition: number, epoch: number) {
    this.host = host;
    this.entity = host.contract.name;
    this.partition = partition;
    this.epoch = epoch;
    this.instance = host.instance;
    this.log = host.services.runtime.log;
    this.halts = host.services.runtime.halts;
    this.journal = new PartitionLog(host.services, this);
  }

  /** Throws if this command cannot succeed, so that its caller stops waiting. Called each time the caller repeats its request. */
  abstract assertViable(arrived: Arrived): void;
  /** Executes a request's command. Rejects with an `isMoved` error if this process does not own the command's key. */
  abstract execute(arrived: Arrived, deadlineMs: number): Promise<Outcome>;
  commandWaits?(): HeldWait[] | undefined;
  /** Set while a command that has outlasted the drain keeps its key. */
  held?(): Promise<unknown> | undefined;
  /** Returns the error for a request that a later command has refused while it waited. */
  refusalOf?(request: Envelope): MeshError | undefined;
  /** Called for each request and each of its repetitions, also if another process answers it. */
  heard?(request: Envelope): void;
  /** Called with the control message of a caller that has given up. */
  abandoned?(cancel: Envelope): void;
  /** False if another process should answer this key's commands, or if this process is a former owner with no work left for the key. */
  abstract serves(key: string): boolean;
  /** Called when this process loses the partition. Long-running work is still finished here, and everything else stops. */
  abstract lose(): void;
  /** Resolves when no more work is running here. Returns undefined if none is running now. */
  abstract finished(): Promise<void> | undefined;
  /** Called when the instance starts to drain. `limits` says how long running work may take to finish. */
  abstract drain(limits: DrainLimits): void;
  /** Called when the connection to the broker is restored. */
  abstract restored(): void;
  /** Called when the halts have changed. Stops the work that is now halted. */
  abstract obeyHalts(): void;
  /** Called once this owner has fenced earlier owners out of the log. Starts accepting commands, if the partition is still opening. */
  protected abstract begin(): void | Promise<void>;
  /** Resolves when the running work has ended or, once there is a next owner (`successor`), can continue here after the handover. */
  protected abstract awaitIdle(successor: Promise<void>): Promise<void>;
  /** Stores state that saves the next owner work. */
  protected abstract snapshotForHandover(): Promise<unknown>;

  owned(): boolean {
    return this.phase !== "ended";
  }

  /** True while the lease has expired but no other process is known to have taken it. No new work starts in that time. */
  get lapsed(): boolean {
    return this.phase !== "ended" && !this.host.owns(this.partition, this.epoch);
  }

  /** Resolves when the lease has been renewed, or the partition is lost. */
  async confirmed(): Promise<void> {
    while (this.lapsed) await (this.#lapse ??= Promise.withResolvers()).promise;
  }

  /** Called every 100 ms. */
  tick(now: number): void {
    this.underway.tick(now);
    this.requests.tick();
    if (!this.lapsed) this.#wake();
  }

  protected end(): void {
    this.phase = "ended";
    this.#wake();
  }

  #wake(): void {
    this.#lapse?.resolve();
    this.#lapse = undefined;
  }

  confirmedSince(ms: number): boolean {
    return this.host.confirmedSince(this.partition, ms);
  }

  /** Fences earlier owners out of the partition's log, and starts the partition. Retries for as long as this process owns it. */
  async open(): Promise<void> {
    const { entity, partition } = this;
    const { stalls } = this.host.services.runtime;
    const operation = { agent: entity, what: "open its partitions", part: partition };
    let logged: string | undefined;
    while (this.phase === "opening") {
      try {
        await stalls.attempt(operation, this.journal.open());
        this.#refusal = undefined;
        return await this.begin();
      } catch (error) {
        if (!isMoved(error) && logged !== String(error))
          this.log.error({ err: error, entity, partition }, "not opened");
        logged = String(error);
        this.#refusal = isMeshError(error, "LIMIT_EXCEEDED") ? error : undefined;
        if (this.#refusal && this.phase === "opening") this.host.opened(this);
        await sleep(this.#refusal ? REFUSED_PAUSE_MS : OPEN_PAUSE_MS);
      }
    }
  }

  /** Called when the caller of this request has given up. */
  cancel(request: string): void {
    const reason = canceledError("The caller gave up or its time ran out.");
    this.underway.leave(request, reason);
  }

  /**
   * Stops starting new work, and resolves when the partition can be handed over.
   * @param successor resolves when there is a next owner that accepts the results of former owners, so that slow work need not end first
   */
  async quiesce(successor: Promise<void>): Promise<void> {
    if (this.phase === "open") {
      this.phase = "quiescing";
      await this.awaitIdle(successor);
      await settledWithin(this.snapshotForHandover(), this.host.contract.leaseMs / 2);
    }
    this.lose();
  }

  /** Calls `listener` with the subject token of each id that is forgotten, until the signal fires. */
  protected onForgotten(until: AbortSignal, listener: (token: string) => void): void {
    const { personalKeys } = this.host.services.runtime;
    onAbort(until, personalKeys.onForgotten(keyBucket("agent", this.entity), listener));
  }

  protected assertOpen(): void {
    if (this.#refusal && this.phase === "opening") {
      const { code, message, details } = this.#refusal;
      const text = `The owner of ${this.entity} cannot begin. ${message} Then send the command again with the same id: an earlier owner may have recorded it.`;
      throw new MeshError(code, text, { details });
    }
    if (this.phase !== "open") throw moved(this);
  }
}

/** The services that a partition needs from its host. */
export interface PartitionContext {
  readonly services: EntityServices;
  readonly contract: Entity;
  readonly instance: string;
  readonly work: LocalWork;
  readonly formers: FormerOwners;
  readonly admission: AdmissionQueue;
  readonly health: { giveWay(to?: { readonly weight: number }): void };
  /** Fires when the instance has drained and all its work must stop. */
  readonly closed: AbortSignal;
  /** Whether this process may act for the partition, by its own clock. */
  owns(partition: number, epoch: number): boolean;
  /** Whether the broker has confirmed the lease with a write that was sent after the monotonic time `ms`. */
  confirmedSince(partition: number, ms: number): boolean;
  /** Called when the partition is ready to accept commands, or to refuse them with a reason. */
  opened(partition: HostedPartition): void;
  /** Called when another process has written to the log. The partition's memory is stale, and it starts no more work. */
  failed(partition: HostedPartition): void;
  /** Called when a durable command has ended. */
  executed(place: KeyPlace, request: Envelope, outcome: Outcome, startedMs: number): void;
  /** Called when a handler has failed. Returns true if the partition is about to move to an owner that does not fail this command. */
  failedAt(place: KeyPlace, command: string, error: MeshError, startedMs: number): boolean;
}

/** Creates the `HostedPartition` for each partition that a host acquires. */
export interface PartitionMaker {
  /** True if the partition's work is long-running and would restart on another owner. Failing commands then do not move the partition. */
  readonly lasting: boolean;
  /** False if a partition is to be dropped as soon as its lease has run out. */
  readonly outlivesLease: boolean;
  /** Called once, before the first `make`. */
  hostedBy?(host: PartitionContext): void;
  make(host: PartitionContext, partition: number, epoch: number): HostedPartition;
  /** The state of a key as of a sequence or a time, for tools. */
  stateAt?(host: PartitionContext, key: string, at: number | Date): Promise<unknown>;
}

/** The key and partition in which a command is executed. */
export type KeyPlace = Omit<CommandPlace, "suspect">;
