import { type Envelope } from "@plexus/core";
import { type SentCommand } from "./command.ts";

import type { Outcome } from "./record.ts";
import type { EntityServices } from "./services.ts";
import type { Entity, MeshError } from "@plexus/core";

/** One partition while this process owns it. */
export interface HostedPartition {
  readonly partition: number;
  readonly epoch: number;
  /** Keys in memory. */
  readonly size: number;
  /** Raises the fence and begins; tries until this process does not own the partition any more. */
  open(): Promise<void>;
  /** Executes the command of a request. Rejects as `isMoved` tells when it does not belong here (any more). */
  execute(arrived: Arrived, deadlineMs: number): Promise<Outcome>;
  /** The caller of this request gave up. */
  cancel(request: string): void;
  /** Begins nothing more, and calls `quiet` when what runs has ended and is recorded. */
  quiesce(quiet: () => void): void;
  /** Stops at once: whatever still runs must not be recorded any more. */
  abort(): void;
  /** The connection is back. */
  restored(): void;
  /** What is halted has changed: stops what must not go on. */
  obeyHalts(): void;
  /** Time passes; every 100 ms. */
  tick(now: number): void;
}

/** What a partition needs of the host that it belongs to. */
export interface PartitionHome {
  readonly services: EntityServices;
  readonly contract: Entity;
  readonly instance: string;
  /** Whether this process may act for the partition, by its own clock. */
  owns(partition: number, epoch: number): boolean;
  /** It is open, and takes commands. */
  opened(partition: HostedPartition): void;
  /** Another process has written: what is in memory counts no more. It begins nothing any more. */
  failed(partition: HostedPartition): void;
  /** A durable command has ended. */
  executed(
    partition: number,
    key: string,
    command: string,
    outcome: Outcome,
    startedMs: number,
  ): void;
  /** A handler has failed. Returns true if the partition is about to go to an owner that does not fail this command. */
  failedAt(
    partition: number,
    key: string,
    command: string,
    error: MeshError,
    startedMs: number,
  ): boolean;
}

/** Makes what a host does with partitions that it has come to own. */
export interface PartitionMaker {
  /** What runs there takes long, and begins anew elsewhere: it does not move because its owner fails others. */
  readonly lasting: boolean;
  make(home: PartitionHome, partition: number, epoch: number): HostedPartition;
  /** The state of a key as of a sequence or a time, for tools. */
  stateAt?(home: PartitionHome, key: string, at: number | Date): Promise<unknown>;
}

/** A command that arrived, to be executed once. */
export interface Arrived {
  readonly command: SentCommand;
  readonly envelope: Envelope;
  readonly key: string;
  readonly name: string;
  /** Of a durable one: its place in the stream of commands. */
  readonly sequence?: number;
}
