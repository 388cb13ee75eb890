import type {
  EffectKey,
  EffectOptions,
  EffectRecord,
  NewEffect,
  NextAttempt,
  PastFailure,
  ResultRecords,
  Scope,
  WorkKind,
} from "@plexus/core";
import type { PersonalKey } from "../base/personal-key.ts";
import type { CountReturn } from "./message-chains.ts";

/** The records of a piece of work, as one execution reads and writes them. @internal */
export interface Records extends ResultRecords {
  /** The records of earlier executions, if they have been read. */
  readonly loaded: readonly EffectRecord[] | undefined;
  /** True if no earlier execution is known, so that a send need not look for its record. */
  readonly isFirst?: boolean;
  /** Reads the records before the handler starts, if there are likely to be some. Never rejects. */
  preload?(): Promise<void> | undefined;
  /** Runs an effect and records its result. Resolves with the first result that any execution has recorded. */
  carryOut(effect: NewEffect, key: EffectKey | string, options?: EffectOptions): Promise<unknown>;
  write(name: string, value: unknown): Promise<unknown>;
}

/** Names work that has no message of its own in a task queue, such as a stored command. @internal */
export interface RecordedWork {
  readonly kind: WorkKind;
  readonly owner: string;
  /** The scope of the work's input in the key directory, such as `journal:orders`. If that is confidential, the records must be too. */
  readonly source: string;
  /** A dead letter with the same `key` and `name` keeps the effects for its retry. */
  readonly key: string;
  readonly name: string;
  readonly partition: number;
  /** The sequence of the work's message. The retry of a dead letter has another, and so counts its attempts anew. */
  readonly sequence: number;
  /** False for work that ends with its process, whose records are kept only in memory. */
  readonly isStored: boolean;
  /** True if another process may have begun the work, so that its records are looked for first. */
  readonly isInherited: boolean;
  /** True once a write for this work need not be retried. */
  hasEnded(): boolean;
}

/** The attempt whose effects are recorded. @internal */
export interface EffectAttempt {
  readonly attempt: number;
  /** Fetches the encryption key of the person whom the work is about, if it is about one. */
  personalKey?(): Promise<PersonalKey> | undefined;
}

/** Keeps the effects and the attempts of {@link RecordedWork} in the task streams. @internal */
export interface WorkRecords {
  readonly attempt: number;
  readonly history: readonly PastFailure[];
  /** True if the work may have records. */
  readonly isUsed: boolean;
  readonly countReturn: CountReturn;
  /** True if another process has begun the work, and has recorded effects. */
  wasBegun(): Promise<boolean> | false;
  /** Reads, once, how far the attempts of other processes have come. Never rejects. */
  recall(): Promise<void> | undefined;
  /** Goes on to the next attempt, and stores it for other processes. Never rejects. */
  postpone(code: string, next: NextAttempt): Promise<unknown>;
  /** Goes on to the next attempt in this process only, after the work was given up. */
  countAttempt(): void;
  begin(scope: Scope, personalKey?: EffectAttempt["personalKey"]): Records;
  /** Call it when the work has ended. @param waiting the other open work of its partition */
  unpin(waiting?: Iterable<{ readonly records: WorkRecords }>): void;
}
