import { applyPatch, parsePatch } from "diff";
import {
  MAX_PATHS,
  MeshError,
  canceledError,
  normalizePath,
  type Read,
  type Side,
  type Write,
} from "@plexus/core";
import { nameOf } from "../base/content-name.ts";
import {
  contentBytes,
  contentOf,
  NOTHING,
  type WorkspaceContent,
  type WorkspaceFile,
} from "../base/files.ts";
import { WorkspaceFollower } from "../journal/follower.ts";
import { committedIn, type StoredCommit, type WorkspaceRecord } from "../journal/journal.ts";
import type { PutContentOptions } from "../base/mesh-port.ts";
import type { WorkspaceReader } from "../journal/reader.ts";

/** A commit by another handle that changes files which a transaction has read or written. */
export interface WorkspaceUpdate {
  readonly version: number;
  readonly commit: StoredCommit;
  readonly changes: readonly {
    readonly path: string;
    readonly role: "read" | "write";
    readonly removed: boolean;
    readonly diff: string;
  }[];
}

/** The argument of a transaction's function: reads one version of the workspace, and buffers writes until the commit. */
export interface WorkspaceTransaction {
  /** The version that the transaction reads. */
  readonly head: number;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** Fires when the transaction restarts or ends. */
  readonly signal: AbortSignal;
  /** Reads a file, or rejects with `NO_FILE`. The commit conflicts if the file has been changed, created or removed since. */
  read(path: string): Promise<WorkspaceContent>;
  find(path: string): Promise<WorkspaceContent | undefined>;
  /** Lists the files at `head`. The commit does not check whether files have been added since. */
  list(prefix?: string): Promise<WorkspaceFile[]>;
  write(path: string, content: string | Uint8Array): void;
  /** Changes a text by a unified diff. Rejects with `INVALID_INPUT` if it does not apply. */
  patch(path: string, diff: string): Promise<void>;
  remove(path: string): void;
  /** Yields other handles' commits to files that this transaction has read or written, as they arrive. Each change comes once. */
  readonly updates: AsyncIterable<WorkspaceUpdate>;
  /** Calls `listener` with each such update. Returns a function that unsubscribes. */
  onUpdate(listener: (update: WorkspaceUpdate) => void): () => void;
  /** Abandons this attempt, and restarts the transaction on the newest version. */
  restart(): never;
  /** Rebases one file on its newest version, keeping this transaction's write. Returns that version, or undefined if it was removed. */
  adapt(path: string): Promise<WorkspaceContent | undefined>;
}

/** Thrown to abandon an attempt and restart the transaction. It is also the reason of the attempt's `signal`. */
export class Restart extends Error {
  override readonly name = "Restart";
}

/** One attempt of a transaction. */
export class TransactionRun implements WorkspaceTransaction {
  readonly head: number;
  readonly attempt: number;
  readonly #reader: WorkspaceReader;
  readonly #sequence: number;
  readonly #ending = new AbortController();
  /** The base version of each path for which `adapt` was called. All other paths are based on `head`. */
  readonly #bases = new Map<string, number>();
  readonly #sides = new Map<string, Promise<Side>>();
  readonly #writes = new Map<string, Uint8Array | undefined>();
  readonly #listeners = new Set<(update: WorkspaceUpdate) => void>();
  readonly #otherCommits: StoredCommit[] = [];
  /** The changes already reported to listeners, as `<version> <path>`. */
  readonly #reported = new Set<string>();
  readonly #isOwn: (commit: string) => boolean;
  #reporting = Promise.resolve();
  #follower: WorkspaceFollower | undefined;
  #failure: Restart | undefined;

  constructor(
    reader: WorkspaceReader,
    head: number,
    sequence: number,
    attempt: number,
    isOwn: (commit: string) => boolean,
  ) {
    this.#isOwn = isOwn;
    this.#reader = reader;
    this.head = head;
    this.#sequence = sequence;
    this.attempt = attempt;
  }

  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  async read(path: string): Promise<WorkspaceContent> {
    const found = await this.find(path);
    if (found) return found;
    throw new MeshError("NO_FILE", `There is no ${path} at version ${this.head}.`);
  }

  async find(path: string): Promise<WorkspaceContent | undefined> {
    const name = this.#checkPath(path);
    const { services } = this.#reader;
    if (!this.#writes.has(name)) return contentOf(services, name, await this.#seen(name));
    const own = this.#writes.get(name);
    if (own === undefined) return undefined;
    const version = this.#bases.get(name) ?? this.head;
    const text = Buffer.from(own).toString();
    return { path: name, version, ...nameOf(own), bytes: own, text };
  }

  async list(prefix?: string): Promise<WorkspaceFile[]> {
    this.#assertActive();
    return this.#reader.tree(this.head).list(prefix);
  }

  write(path: string, content: string | Uint8Array): void {
    const name = this.#checkPath(path);
    this.#writes.set(name, Uint8Array.from(contentBytes(name, content)));
    this.#touch(name);
  }

  async patch(path: string, diff: string): Promise<void> {
    const before = await this.read(path);
    this.write(path, patched(before, diff));
  }

  remove(path: string): void {
    const name = this.#checkPath(path);
    this.#writes.set(name, undefined);
    this.#touch(name);
  }

  get updates(): AsyncIterable<WorkspaceUpdate> {
    const { signal } = this.#ending;
    const waiting: WorkspaceUpdate[] = [];
    let wake: (() => void) | undefined;
    const stop = this.onUpdate((update) => {
      waiting.push(update);
      wake?.();
    });
    signal.addEventListener("abort", () => wake?.(), { once: true });
    return (async function* updates() {
      try {
        while (!signal.aborted || waiting.length > 0) {
          const next = waiting.shift();
          if (next) yield next;
          else await new Promise<void>((resolve) => (wake = resolve));
        }
      } finally {
        stop();
      }
    })();
  }

  onUpdate(listener: (update: WorkspaceUpdate) => void): () => void {
    this.#assertActive();
    const { services, journal } = this.#reader;
    this.#listeners.add(listener);
    this.#follower ??= new WorkspaceFollower(services, journal, this.#sequence + 1, (record) =>
      this.#onRecord(record),
    );
    return () => this.#listeners.delete(listener);
  }

  restart(): never {
    this.#failure ??= new Restart("The transaction begins anew.");
    this.#ending.abort(this.#failure);
    throw this.#failure;
  }

  async adapt(path: string): Promise<WorkspaceContent | undefined> {
    const name = this.#checkPath(path);
    const { head, files } = await this.#reader.stat([name]);
    const side = files[0] ?? NOTHING;
    this.#bases.set(name, head);
    this.#sides.set(name, Promise.resolve(side));
    return contentOf(this.#reader.services, name, side);
  }

  /** Stores the written contents, and returns the transaction's writes and reads, each with its base version. */
  async footprint(options: PutContentOptions): Promise<{ writes: Write[]; reads: Read[] }> {
    if (this.#writes.size > MAX_PATHS) {
      throw new MeshError("INVALID_INPUT", `A commit writes ${MAX_PATHS} paths at most.`);
    }
    const base = (path: string): number => this.#bases.get(path) ?? this.head;
    const { services } = this.#reader;
    const writes = await Promise.all(
      [...this.#writes].map(async ([path, content]): Promise<Write> => {
        const stored =
          content === undefined ? { size: 0 } : await services.put(content, { ...options, path });
        return Object.assign(stored, { path, base: base(path) });
      }),
    );
    const reads = [...this.#sides.keys()]
      .filter((path) => !this.#writes.has(path))
      .map((path) => ({ path, base: base(path) }));
    return { writes, reads };
  }

  close(reason: unknown = canceledError("The transaction has ended.")): void {
    this.#follower?.close();
    this.#ending.abort(reason);
  }

  #assertActive(): void {
    if (this.#ending.signal.aborted) throw this.#ending.signal.reason;
  }

  #checkPath(path: string): string {
    this.#assertActive();
    return normalizePath(path);
  }

  #seen(path: string): Promise<Side> {
    let side = this.#sides.get(path);
    if (side === undefined) {
      side = this.#reader.sideAt(path, this.head);
      this.#sides.set(path, side);
      this.#touch(path);
    }
    return side;
  }

  /** Reports the commits to this path that arrived before the transaction first used the path. */
  #touch(path: string): void {
    for (const commit of this.#otherCommits) {
      if (commit.changes.some((change) => change.path === path)) void this.#enqueue(commit);
    }
  }

  #onRecord(record: WorkspaceRecord): Promise<void> | undefined {
    const commit = committedIn(record);
    if (commit === undefined || this.#isOwn(commit.id)) return undefined;
    this.#otherCommits.push(commit);
    return this.#enqueue(commit);
  }

  /** Reports commits one at a time, so that listeners see the changes of a path in order. */
  #enqueue(commit: StoredCommit): Promise<void> {
    const { log } = this.#reader.services.mesh;
    this.#reporting = this.#reporting
      .then(() => this.#report(commit))
      .catch((error: unknown) =>
        log.warn({ err: error, version: commit.version }, "an update was not told"),
      );
    return this.#reporting;
  }

  async #report(commit: StoredCommit): Promise<void> {
    const { services } = this.#reader;
    const unseen = commit.changes.filter(
      ({ path }) =>
        (this.#writes.has(path) || this.#sides.has(path)) &&
        commit.version > (this.#bases.get(path) ?? this.head) &&
        !this.#reported.has(`${commit.version} ${path}`),
    );
    if (unseen.length === 0) return;
    const changes = await Promise.all(
      unseen.map(async ({ path, before, hash, size }) => ({
        path,
        role: this.#writes.has(path) ? ("write" as const) : ("read" as const),
        removed: hash === undefined,
        diff: await services.diff(path, before, { hash, size }),
      })),
    );
    if (this.#ending.signal.aborted) return;
    for (const { path } of unseen) this.#reported.add(`${commit.version} ${path}`);
    const update = { version: commit.version, commit, changes };
    for (const listener of this.#listeners) {
      try {
        listener(update);
      } catch (error) {
        if (!(error instanceof Restart)) throw error;
      }
    }
  }
}

/** The text with a unified diff applied. Throws `INVALID_INPUT` if it does not apply. */
export function patched({ path, text, version }: WorkspaceContent, diff: string): string {
  let result: string | false;
  try {
    // The library would apply any other text as a patch that changes nothing.
    if (!parsePatch(diff).some((file) => file.hunks.length > 0 || file.oldFileName !== undefined))
      throw new Error("It has neither a file's name nor a hunk.");
    result = applyPatch(text, diff);
  } catch (cause) {
    throw new MeshError("INVALID_INPUT", `The patch of ${path} is no unified diff.`, { cause });
  }
  if (result !== false) return result;
  throw new MeshError(
    "INVALID_INPUT",
    `The patch does not apply to ${path} at version ${version}.`,
  );
}
