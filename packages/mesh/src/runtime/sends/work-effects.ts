import type { EffectRecord, MeshError, ResultRecords } from "@plexus/core";
import type { Context, TaskContext } from "../../base/context.ts";
import type { PersonalKey } from "../../base/personal-key.ts";
import type { Sender } from "./kept-sends.ts";

/** A stored command or a follower's event. @internal */
export interface EffectOwner {
  readonly kind: "command" | "follower";
  readonly owner: string;
  /** The scope of the entity or journal in the key directory. */
  readonly source: string;
  /** A dead letter with the same `key` and `name` keeps the effects for its retry. */
  readonly key: string;
  readonly name: string;
  readonly partition: number;
  /** False for work that ends with its process, whose effects are kept only in memory. */
  readonly isStored: boolean;
  /** True if another process may have begun the work, so that its records are looked for first. */
  readonly isInherited: boolean;
  /** True once a write for this work need not be retried. */
  hasEnded(): boolean;
}

/** The attempt whose effects are recorded. @internal */
export interface EffectAttempt {
  readonly attempt: number;
  /** True if no retry follows, so that the branches of a failed handler may go on. */
  readonly isLast?: boolean;
  /** True if the attempt may follow a dead letter although no operator has retried that. */
  readonly isAutomatic?: boolean;
  /** Fetches the encryption key of the person whom the work is about, if it is about one. */
  personalKey?(): Promise<PersonalKey> | undefined;
}

/** The parts of a scope that its effects use. @internal */
export interface EffectScope extends Pick<Context, "log"> {
  readonly canceled: MeshError | undefined;
}

/** The effects of one attempt. @internal */
export interface ScopeEffects extends ResultRecords, Pick<TaskContext, "effect"> {
  readonly broken: MeshError | undefined;
  readonly runningKeys: string[];
  /** The records that {@link load} has read. */
  readonly loaded: readonly EffectRecord[] | undefined;
  /** Reads the effects of earlier attempts, if there are likely to be some. Never rejects. */
  load(): Promise<void> | undefined;
  threw(): void;
  asSender(): Sender;
}

/** The effects of one piece of work that is not a task, across its attempts. @internal */
export interface WorkEffects {
  /** True if an attempt may have recorded effects. */
  readonly isUsed: boolean;
  /** True if another process has begun the work, and has recorded effects. */
  wasBegun(): Promise<boolean> | false;
  begin(scope: EffectScope, attempt: EffectAttempt): ScopeEffects;
  /** Call it when the work has ended. @param waiting the other open work of its partition */
  unpin(waiting?: Iterable<{ readonly effects: WorkEffects }>): void;
}
