import {
  BoundedSet,
  MAX_PATHS,
  MeshError,
  canceledError,
  conflictAt,
  defined,
  onAbort,
  type Clash,
  type CommitAnswer,
  type ConflictDetected,
  type ConflictResolved,
  type Decision,
  type Duration,
  type Read,
  type Side,
  type Write,
} from "@plexus/core";
import {
  conflictError,
  driveConflict,
  strategyOf,
  type DecisionSite,
  type SemanticMerge,
  type StrategyOption,
} from "./conflict.ts";
import type { WorkspaceTree } from "../base/files.ts";
import { WorkspaceFollower } from "../journal/follower.ts";
import { withContents } from "../base/missing-contents.ts";
import { newId } from "../base/new-id.ts";
import type { WorkspaceReader } from "../journal/reader.ts";
import type { WorkspaceServices } from "../base/services.ts";

/** A conflict that a commit has caused, with its resolution if it has one. */
export interface WorkspaceConflict {
  readonly id: string;
  /** The id of the conflicting commit. `by` is the agent that sent it. */
  readonly commit: string;
  readonly by: string;
  readonly message: string;
  readonly clashes: readonly Clash[];
  /** How the conflict was resolved. Undefined while it is open. */
  readonly resolved?: ConflictResolved;
}

/** Options of every method that commits. */
export interface CommitOptions {
  /** The commit message, shown in the log. */
  readonly message?: string;
  /** The purpose of the change, for the model or person that may have to merge it. */
  readonly intent?: string;
  /** The commit's idempotency key: a repeat with the same id returns the recorded result. Default: a new id. */
  readonly id?: string;
  /** How conflicts are resolved. Default: the handle's strategy, else the workspace's rules, else `reject`. */
  readonly resolve?: StrategyOption;
  /** The versions of commits that this change already takes into account, although its base versions are older. */
  readonly parents?: readonly number[];
  /**
   * How long to wait for the broker to store contents, and then for the owner. Default 30 s. Only `signal` limits the wait for agents or
   * people who resolve a conflict.
   */
  readonly timeout?: Duration;
  readonly signal?: AbortSignal;
  /** Called when a conflict needs a decision by agents or a person, before the commit waits for that decision. */
  readonly onConflict?: (conflict: WorkspaceConflict) => void;
}

/** The result of a successful commit. */
export interface CommitResult {
  /** The id of the commit. */
  readonly commit: string;
  readonly version: number;
  /** The conflicts that were resolved in the course of the commit. */
  readonly conflicts: readonly WorkspaceConflict[];
}

const MAX_SENT = 1_024;

/** Sends commits to the owner, and drives their conflicts to a resolution. */
export class WorkspaceCommitter implements DecisionSite {
  readonly services: WorkspaceServices;
  readonly agent: string;
  readonly #reader: WorkspaceReader;
  readonly #resolve: StrategyOption | undefined;
  readonly #semantic: SemanticMerge | undefined;
  readonly #sent = new BoundedSet<string>(MAX_SENT);

  constructor(
    reader: WorkspaceReader,
    agent: string,
    resolve: StrategyOption | undefined,
    semantic: SemanticMerge | undefined,
  ) {
    this.services = reader.services;
    this.agent = agent;
    this.#reader = reader;
    this.#resolve = resolve;
    this.#semantic = semantic;
  }

  /** Whether this handle recently sent the commit. The agent's name is not enough, because its replicas share that name. */
  hasSent(id: string): boolean {
    return this.#sent.has(id);
  }

  /** Commits the writes. Rejects with `CONFLICT`, whose details hold the conflict's id and the conflicting paths (`clashes`). */
  async commit(
    { writes, reads }: { writes: Write[]; reads: Read[] },
    options: CommitOptions,
    message: string,
  ): Promise<CommitResult> {
    if (writes.length > MAX_PATHS || reads.length > MAX_PATHS) {
      throw new MeshError("INVALID_INPUT", `A commit reads and writes ${MAX_PATHS} paths at most.`);
    }
    const { id = newId(), intent, parents = [], timeout, signal } = options;
    this.#sent.add(id);
    const option = options.resolve ?? this.#resolve;
    const send = () =>
      this.#reader.owner.commit(
        {
          id,
          by: this.agent,
          message: options.message ?? message,
          ...(intent === undefined ? {} : { intent }),
          writes,
          reads,
          parents: [...parents],
          ...(option === undefined ? {} : { resolve: strategyOf(option) }),
        },
        {
          id,
          anyInput: true, // a repeat is the same commit, even if it has since seen other commits
          ...defined({ timeout, signal }),
        },
      );
    const answer = await withContents(this.services, send);
    const { conflict, resolved } = answer;
    if (answer.outcome !== "open") return this.#outcome(id, answer.version, conflict, resolved);
    options.onConflict?.(conflictOf(conflict!));
    const own = typeof option === "object" && option.strategy === "semantic" && option.merge;
    const semantic = own ? (option as SemanticMerge) : this.#semantic;
    const ended = await driveConflict(this, conflict!, option, semantic, signal);
    return this.#outcome(id, ended.version ?? answer.version, conflict, ended);
  }

  /** Waits until a conflict is resolved. Resolves to the result of its commit, or rejects with `CONFLICT`. */
  async settled(id: string, signal?: AbortSignal): Promise<CommitResult> {
    const known = await this.#reader.journal.conflict(id);
    if (known === undefined) throw new MeshError("NO_FILE", `There is no conflict ${id}.`);
    const resolved = known.resolved ?? (await this.decided(id, signal));
    return this.#outcome(resolved.commit, resolved.version ?? 0, known.found, resolved);
  }

  async resolve(
    { id, clashes }: Pick<WorkspaceConflict, "id" | "clashes">,
    decisions: readonly Decision[],
    by = this.agent,
  ): Promise<CommitAnswer> {
    const input = { id, by, decisions: [...decisions], seen: seenIn(clashes) };
    return withContents(this.services, () => this.#reader.owner.resolve(input));
  }

  tally(id: string): Promise<CommitAnswer> {
    return this.#reader.owner.tally({ id, by: this.agent });
  }

  async decided(id: string, signal?: AbortSignal): Promise<ConflictResolved> {
    const at = conflictAt(id);
    if (at === undefined) throw new MeshError("NO_FILE", `${id} is no id of a conflict.`);
    const found = Promise.withResolvers<ConflictResolved>();
    const { services, journal } = this.#reader;
    const follower = new WorkspaceFollower(services, journal, at + 1, ({ events }) => {
      for (const [name, data] of events) {
        const resolved = data as ConflictResolved;
        if (name === "conflict_resolved" && resolved.id === id) found.resolve(resolved);
      }
    });
    const stop = onAbort(signal, () => {
      const text = `Conflict ${id} is still open, but no process waits for it here any more.`;
      found.reject(canceledError(text, { cause: signal?.reason, details: { conflict: id } }));
    });
    follower.ended.then(
      () => found.reject(new MeshError("NOT_CONNECTED", "This connection to the mesh is closed.")),
      found.reject,
    );
    try {
      return await found.promise;
    } finally {
      follower.close();
      stop();
    }
  }

  async preview(files: ReadonlyMap<string, Omit<Side, "version">>): Promise<WorkspaceTree> {
    const { head } = await this.#reader.stat([]);
    const replaced = [...files].map(([path, side]) => [path, { ...side, version: head }] as const);
    return this.#reader.tree(head, new Map(replaced));
  }

  async #outcome(
    commit: string,
    version: number,
    conflict: ConflictDetected | undefined,
    resolved: ConflictResolved | undefined,
  ): Promise<CommitResult> {
    if (conflict === undefined) return { commit, version, conflicts: [] };
    if (resolved?.outcome === "rejected") throw await conflictError(this.services, conflict);
    return { commit, version, conflicts: [conflictOf(conflict, resolved)] };
  }
}

/** For each conflicting path, the version of the already committed file. A resolution is valid only for these versions. */
export function seenIn(clashes: readonly Clash[]): Record<string, number> {
  return Object.fromEntries(clashes.map(({ path, theirs }) => [path, theirs.version]));
}

export function conflictOf(
  { id, request, clashes }: Pick<ConflictDetected, "id" | "request" | "clashes">,
  resolved?: ConflictResolved,
): WorkspaceConflict {
  const { id: commit, by, message } = request;
  return { id, commit, by, message, clashes, ...(resolved === undefined ? {} : { resolved }) };
}
