import {
  MeshError,
  ignoring,
  mapConcurrently,
  normalizePath,
  sleep,
  type Ballot,
  type CommitAnswer,
  type Decision,
  type OpenConflict,
  type StrategyRule,
  type Write,
} from "@plexus/core";
import {
  WorkspaceCommitter,
  conflictOf,
  seenIn,
  type CommitOptions,
  type CommitResult,
  type WorkspaceConflict,
} from "./committer.ts";
import { strategyOf, type SemanticMerge, type StrategyOption } from "./conflict.ts";
import {
  contentBytes,
  contentOf,
  NOTHING,
  type WorkspaceContent,
  type WorkspaceFile,
  type WorkspaceTree,
} from "../base/files.ts";
import { WorkspaceFollower } from "../journal/follower.ts";
import { readBlame, readDiff, readLog, type BlameLine, type FileDiff } from "../journal/history.ts";
import { CONCURRENCY } from "../base/concurrency.ts";
import { committedIn, type StoredCommit } from "../journal/journal.ts";
import type { PutContentOptions } from "../base/mesh-port.ts";
import type { WorkspaceReader } from "../journal/reader.ts";
import { PARTS } from "./parts.ts";
import { runTransaction, type TransactOptions } from "./retry.ts";
import { patched, type WorkspaceTransaction } from "./transaction.ts";

/** Options of `mesh.workspace`. */
export interface WorkspaceOptions {
  /** The author of this handle's commits. Default: the name of the process. */
  readonly agent?: string;
  /** How conflicts of this handle's commits are resolved. Default: by the workspace's rules. */
  readonly resolve?: StrategyOption;
  /** The merge function for conflicts whose strategy is `semantic`. */
  readonly semantic?: SemanticMerge;
}

/** Options of {@link Workspace.write}, `patch` and `remove`. */
export interface WriteOptions extends CommitOptions {
  /** The version that the change is based on. Default: the version of the file that this handle last saw, or 0 if it saw none. */
  readonly base?: number;
}

/** A subscription to a workspace, which runs until it is closed. */
export interface WorkspaceSubscription extends AsyncDisposable {
  close(): Promise<void>;
}

const LAG_MS = 10;

/**
 * A versioned tree of files that many agents edit at once. `mesh.workspace` opens it, and every commit through this handle is
 * in the name of one agent.
 */
export class Workspace {
  readonly name: string;
  readonly agent: string;
  /** Opens another workspace of the mesh as the same agent. */
  readonly sibling: (name: string) => Workspace;
  readonly #reader: WorkspaceReader;
  readonly #committer: WorkspaceCommitter;
  /** The version of each file that this handle has seen last. */
  readonly #seen = new Map<string, number>();

  /** @internal Use `mesh.workspace()`. */
  constructor(
    name: string,
    agent: string,
    reader: WorkspaceReader,
    options: WorkspaceOptions,
    sibling: (name: string) => Workspace,
  ) {
    this.name = name;
    this.agent = agent;
    this.#reader = reader;
    this.#committer = new WorkspaceCommitter(reader, agent, options.resolve, options.semantic);
    this.sibling = sibling;
    PARTS.set(this, { reader, committer: this.#committer });
  }

  /** The newest version, which equals the number of commits. */
  async head(): Promise<number> {
    return (await this.#reader.stat([])).head;
  }

  /** Reads the current content of a file. Rejects with `NO_FILE` if it does not exist. */
  async read(path: string): Promise<WorkspaceContent> {
    const found = await this.find(path);
    if (found) return found;
    throw new MeshError("NO_FILE", `There is no ${path} in workspace ${this.name}.`);
  }

  /** Like `read`, but resolves to undefined if the file does not exist. */
  async find(path: string): Promise<WorkspaceContent | undefined> {
    const name = normalizePath(path);
    const { files } = await this.#reader.stat([name]);
    const side = files[0] ?? NOTHING;
    const found = await contentOf(this.#reader.services, name, side);
    this.#seen.set(name, side.version);
    return found;
  }

  /** Lists the files of the newest version sorted by path, optionally only those whose path starts with `prefix`. */
  async list(prefix?: string): Promise<WorkspaceFile[]> {
    return (await this.at()).list(prefix);
  }

  /** A read-only view of the workspace at a version, by default the newest. Rejects with `NO_FILE` for an unknown version. */
  async at(version?: number): Promise<WorkspaceTree> {
    const { head } = await this.#reader.stat([]);
    if (version !== undefined && !(version >= 0 && version <= head)) {
      throw new MeshError("NO_FILE", `There is no version ${version}; ${this.name} is at ${head}.`);
    }
    return this.#reader.tree(version ?? head);
  }

  /** Commits one file. Rejects with `CONFLICT` if the file has changed since `base` and no strategy resolves it in this commit's favor. */
  async write(
    path: string,
    content: string | Uint8Array,
    options: WriteOptions = {},
  ): Promise<CommitResult> {
    const name = normalizePath(path);
    const bytes = contentBytes(name, content);
    const write = {
      path: name,
      base: this.#base(name, options),
      ...(await this.#put(name, bytes, options)),
    };
    return this.#one(write, options, `write ${name}`);
  }

  /** Applies a unified diff to a text file as of `base`, and commits it. Rejects with `INVALID_INPUT` if the diff does not apply. */
  async patch(path: string, diff: string, options: WriteOptions = {}): Promise<CommitResult> {
    const name = normalizePath(path);
    const base = options.base ?? this.#seen.get(name) ?? (await this.head());
    const before = await this.#reader.tree(base).read(name);
    const content = Buffer.from(patched(before, diff));
    const stored = await this.#put(name, content, options);
    return this.#one({ path: name, base, ...stored }, options, `patch ${name}`);
  }

  /** Commits the removal of one file. */
  async remove(path: string, options: WriteOptions = {}): Promise<CommitResult> {
    const name = normalizePath(path);
    const write = { path: name, base: this.#base(name, options), size: 0 };
    return this.#one(write, options, `remove ${name}`);
  }

  /**
   * Runs a function on one version of the workspace, and commits its writes atomically. If a file that it has read or written has changed
   * meanwhile, the conflict strategy decides. Rejects with `CONFLICT` once the attempts are used up.
   */
  async transact<T>(
    options: TransactOptions,
    run: (context: WorkspaceTransaction) => T | Promise<T>,
  ): Promise<CommitResult & { readonly value: T }> {
    return runTransaction(this.#reader, this.#committer, options, run, (path, version) =>
      this.#seen.set(path, version),
    );
  }

  /**
   * Commits several files with known base versions atomically. `content` returns the new bytes of a path, or undefined to remove the file.
   * Rejects like `write`.
   */
  async writeAll(
    files: readonly { readonly path: string; readonly base: number }[],
    content: (path: string) => Promise<Uint8Array | undefined>,
    options: CommitOptions = {},
  ): Promise<CommitResult> {
    const writes: Write[] = [];
    await mapConcurrently(files, CONCURRENCY, async ({ path, base }) => {
      const bytes = await content(path);
      const stored = bytes === undefined ? { size: 0 } : await this.#put(path, bytes, options);
      writes.push({ ...stored, path: normalizePath(path), base });
    });
    return this.#committer.commit({ writes, reads: [] }, options, `write ${files.length} files`);
  }

  /** Sets the conflict strategies by path glob. The first matching glob applies, and unmatched paths use `reject`. */
  async setStrategies(rules: Readonly<Record<string, StrategyOption>>): Promise<void> {
    const list = Object.entries(rules).map(([paths, option]) =>
      Object.assign(strategyOf(option), { paths }),
    );
    await this.#reader.owner.strategies({ by: this.agent, rules: list });
  }

  async strategies(): Promise<StrategyRule[]> {
    return (await this.#reader.stat([])).rules;
  }

  /** The latest commits, newest first, optionally only those that changed `path`. Default limit: 100. */
  log(options: { readonly path?: string; readonly limit?: number } = {}): Promise<StoredCommit[]> {
    return readLog(this.#reader, options);
  }

  /** Yields all commits from `version` to the current head, oldest first. */
  async *commitsFrom(version: number): AsyncGenerator<StoredCommit> {
    const { head, sequence } = await this.#reader.stat([]);
    let next = await this.#sequenceOf(version, head, sequence);
    for (let reached = version - 1; reached < head;) {
      const before = next;
      for await (const record of this.#reader.journal.records(next)) {
        next = record.sequence + 1;
        const commit = committedIn(record);
        if (commit === undefined || commit.version < version) continue;
        reached = commit.version;
        yield commit;
        if (reached >= head) return;
      }
      if (next === before) await sleep(LAG_MS); // the replica that answered is lagging
    }
  }

  /** Loads a content by the hash and size that commits and conflicts list. Rejects with `NO_FILE`. */
  content(name: { readonly hash: string; readonly size: number }): Promise<Uint8Array> {
    return this.#reader.services.get(name);
  }

  /** For each line of a file, the commit that last changed it. Considers the file's last 1,000 commits. */
  blame(path: string): Promise<BlameLine[]> {
    return readBlame(this.#reader, path);
  }

  /** The diffs of the files that changed between two versions, optionally only of `path`. */
  diff(from: number, to: number, path?: string): Promise<FileDiff[]> {
    return readDiff(this.#reader, from, to, path);
  }

  /** The conflicts that wait for agents or a person. */
  async conflicts(): Promise<WorkspaceConflict[]> {
    const open = await this.#reader.owner.conflicts(undefined);
    const found = await Promise.all(open.map((id) => this.#reader.owner.conflict(id)));
    return found
      .filter((one): one is OpenConflict => one !== undefined)
      .map((one) => conflictOf(one));
  }

  /** Reads an open or resolved conflict, with the authors, base versions and contents of both sides. Rejects with `NO_FILE`. */
  async conflict(id: string): Promise<WorkspaceConflict> {
    const open = await this.#reader.owner.conflict(id);
    if (open) return conflictOf(open);
    const known = await this.#reader.journal.conflict(id);
    if (known) return conflictOf(known.found, known.resolved);
    throw new MeshError("NO_FILE", `There is no conflict ${id} in workspace ${this.name}.`);
  }

  /**
   * Resolves an open conflict by naming a winner, or by giving merged `files` for some or all of its paths. The decision applies to the
   * conflict as it was read: if newer commits have changed its paths since, it stays open, and the result is `open`.
   */
  async resolve(
    conflict: WorkspaceConflict,
    winner: Decision["winner"] | { readonly files: Readonly<Record<string, string | Uint8Array>> },
  ): Promise<CommitAnswer["outcome"]> {
    const { clashes } = conflict;
    const decisions =
      typeof winner === "string"
        ? clashes.map(({ path }) => ({ path, winner }))
        : await Promise.all(
            Object.entries(winner.files).map(async ([path, content]) => {
              const own = typeof content === "string" ? Buffer.from(content) : content;
              const { hash, size } = await this.#put(path, own);
              return { path: normalizePath(path), winner: "merged" as const, hash, size };
            }),
          );
    return (await this.#committer.resolve(conflict, decisions)).outcome;
  }

  /** Waits until a conflict is resolved, even if another process made its commit. Rejects with `CONFLICT` if the commit lost. */
  settled(id: string, options: { readonly signal?: AbortSignal } = {}): Promise<CommitResult> {
    return this.#committer.settled(id, options.signal);
  }

  /**
   * Casts this agent's ballot on a conflict, as a ranking with the best side first. A second ballot replaces the first. The ballot does not
   * count if newer commits have changed the conflict since it was read.
   */
  async vote(
    { id, clashes }: WorkspaceConflict,
    ranking: Ballot["ranking"],
  ): Promise<CommitAnswer["outcome"]> {
    const ballot = { id, by: this.agent, ranking, seen: seenIn(clashes) };
    return (await this.#reader.owner.ballot(ballot)).outcome;
  }

  /** Votes on every conflict of this workspace that has the `vote` strategy. `rank` returns a ranking, or undefined to abstain. */
  async judge(
    rank: (
      conflict: WorkspaceConflict,
    ) => Ballot["ranking"] | undefined | Promise<Ballot["ranking"] | undefined>,
  ): Promise<WorkspaceSubscription> {
    const { sequence } = await this.#reader.stat([]);
    const consider = async (conflict: WorkspaceConflict): Promise<void> => {
      if (!conflict.clashes.some(({ strategy }) => strategy.strategy === "vote")) return;
      const ranking = await rank(conflict);
      if (ranking === undefined) return;
      await this.vote(conflict, ranking).catch(ignoring("NO_FILE")); // other voters have already decided the conflict
    };
    await Promise.all((await this.conflicts()).map(consider));
    return this.#follow(sequence + 1, async ({ events }) => {
      for (const [name, data] of events) {
        const found = data as OpenConflict & { open: boolean };
        if (name !== "conflict_detected" || !found.open) continue;
        // A record holds at most one conflict.
        await consider(conflictOf(found));
      }
    });
  }

  /** Calls `handler` with each commit from version `from` on, in order and one at a time. Default: only future commits. */
  async watch(
    handler: (commit: StoredCommit) => unknown,
    options: { readonly from?: number } = {},
  ): Promise<WorkspaceSubscription> {
    const { head, sequence } = await this.#reader.stat([]);
    const { from = head + 1 } = options;
    const next = await this.#sequenceOf(from, head, sequence);
    return this.#follow(next, async (record) => {
      const commit = committedIn(record);
      if (commit && commit.version >= from) await handler(commit);
    });
  }

  /** The journal sequence from which to read to get the commits from `version` on. */
  async #sequenceOf(version: number, head: number, sequence: number): Promise<number> {
    if (version > head) return sequence + 1;
    if (version <= 1) return 1;
    const commits = await this.log({ limit: head - version + 1 });
    return commits.at(-1)!.at + 1;
  }

  #follow(
    from: number,
    take: ConstructorParameters<typeof WorkspaceFollower>[3],
  ): WorkspaceSubscription {
    const { services, journal } = this.#reader;
    const follower = new WorkspaceFollower(services, journal, from, take);
    const close = (): Promise<void> => {
      follower.close();
      return follower.ended;
    };
    return { close, [Symbol.asyncDispose]: close };
  }

  async #one(
    write: { path: string; base: number; size: number; hash?: string },
    options: CommitOptions,
    message: string,
  ): Promise<CommitResult> {
    const result = await this.#committer.commit({ writes: [write], reads: [] }, options, message);
    this.#seen.set(write.path, result.version);
    return result;
  }

  #base(path: string, { base }: WriteOptions): number {
    return base ?? this.#seen.get(path) ?? 0;
  }

  #put(
    path: string,
    content: Uint8Array,
    options?: PutContentOptions,
  ): Promise<{ hash: string; size: number }> {
    return this.#reader.services.put(content, { ...options, path });
  }
}
