import { isMeshError, jsonDigest, MeshError } from "@plexus/core";
import { newId } from "../base/new-id.ts";
import type {
  CommitOptions,
  CommitResult,
  WorkspaceCommitter,
  WorkspaceConflict,
} from "../client/committer.ts";
import { partsOf } from "../client/parts.ts";
import type { Workspace } from "../client/workspace.ts";
import { catchUp, type Told } from "./catch-up.ts";
import { Draft, sideOf, type Entry } from "./draft.ts";
import { refuse } from "./excerpts.ts";
import type { TreeTest, WorkspaceFinding } from "./findings.ts";
import { missing } from "./paths.ts";

/** An event that an editor reports to `onEvent`. A replayed tool loop does not repeat the events of its recorded steps. */
export type EditorEvent =
  | { readonly type: "read" | "edited"; readonly path: string }
  | ({ readonly type: "told" } & Told)
  | { readonly type: "resolved"; readonly path: string; readonly keep: "mine" | "theirs" | "both" }
  | {
      readonly type: "committed";
      readonly paths: readonly string[];
      readonly version: number;
      readonly message: string;
      readonly conflicts: readonly WorkspaceConflict[];
    }
  | { readonly type: "refused"; readonly paths: readonly string[]; readonly conflict: string }
  | { readonly type: "finding"; readonly finding: WorkspaceFinding };

/** Options of `workspaceEditor`. */
export interface EditorOptions {
  /** Leaves out the tools that change files. */
  readonly readOnly?: boolean;
  /** Which files the model may change. Default: all. */
  readonly writable?: (path: string) => boolean;
  /** Whether a commit conflicts if a file that was only read has changed and the model has not been told yet. Default: true. */
  readonly checkReads?: boolean;
  /** Adds the tools `review` and `list_findings`. */
  readonly reviews?: boolean;
  /** Adds the tools `run_tests` and `list_findings`. The tested tree includes the uncommitted edits. */
  readonly test?: TreeTest;
  readonly onEvent?: (event: EditorEvent) => void;
}

/** The prefix of editors' commit ids. It lets two editors on one handle see each other's commits as foreign changes. */
const EDITED = "edit-";

/** The state that the tools of one editor share. */
export class EditorState {
  readonly repo: Workspace;
  readonly options: EditorOptions;
  readonly draft: Draft;
  /** True if a tool loop fetches other agents' changes before each step. Files then do not change between the tool calls of a step. */
  followed = false;
  readonly #committer: WorkspaceCommitter;

  constructor(repo: Workspace, options: EditorOptions) {
    const { reader, committer } = partsOf(repo);
    this.repo = repo;
    this.options = options;
    this.draft = new Draft(reader);
    this.#committer = committer;
  }

  emit(event: EditorEvent): void {
    try {
      this.options.onEvent?.(event);
    } catch (error) {
      this.draft.reader.services.mesh.log.warn({ err: error }, "onEvent of an editor has failed");
    }
  }

  async news(): Promise<string[]> {
    const told = await catchUp(
      this.draft,
      ({ id }) => !id.startsWith(EDITED) && this.#committer.hasSent(id),
    );
    for (const one of told) this.emit({ type: "told", ...one });
    return told.map(({ text }) => text);
  }

  /** Returns notices of other agents' changes, to include in a tool's result. Empty if the tool loop fetches them before each step. */
  async unasked(): Promise<string[]> {
    return this.followed ? [] : this.news();
  }

  /** Returns the editor's copy of a text file. Throws if the file is missing or is not text. */
  async open(path: string): Promise<{ entry: Entry; text: string }> {
    const entry = await this.draft.peek(path);
    const content = entry.edit ?? entry.seen;
    if (content.hash === undefined) {
      this.draft.set(path, entry); // track the path, so that the model is told if the file appears
      throw missing(
        path,
        (await this.draft.files()).filter((file) => file.path !== path),
      );
    }
    const text = await this.draft.text(content);
    if (text !== undefined) return { entry, text };
    return refuse(
      `${path} (${content.size} bytes) is binary, not UTF-8, or over 2 MiB: it cannot be read or edited here.`,
    );
  }

  noteRead(path: string, entry: Entry, part = { from: 1, to: 0, of: 0 }): void {
    const { readTo: before = 0, unread = !this.draft.entries.has(path), ...rest } = entry;
    const readTo = part.from <= before + 1 ? Math.max(before, part.to) : before;
    const next = unread && readTo < part.of ? { ...rest, unread, readTo } : rest;
    // While a conflict is unresolved, the editor's copy lacks the other agent's change, so do not mark the file as read.
    this.draft.set(path, entry.overlap ? entry : next);
    this.emit({ type: "read", path });
  }

  /** Commits the edits, or returns undefined if there are none. Rejects with `CONFLICT`, keeping the edits. */
  async commit(options: CommitOptions): Promise<CommitResult | undefined> {
    const { draft } = this;
    const { writes, reads } = await draft.footprint();
    if (writes.length === 0) return undefined;
    const paths = writes.map(({ path }) => path);
    const { message = `edit ${paths[0]}` } = options;
    // Hash the content into the id, because tool loops that are not recorded all use the same keys.
    const id = EDITED + jsonDigest([options.id ?? newId(), this.repo.agent, writes, reads]);
    const footprint = { writes, reads: this.options.checkReads === false ? [] : reads };
    const result = await this.#committer
      .commit(footprint, { ...options, id }, message)
      .catch((error: unknown) => this.#refused(error, paths));
    const { version, conflicts } = result;
    const decisions = conflicts.flatMap(({ resolved }) => resolved?.decisions ?? []);
    for (const { path, base, hash, size } of writes) {
      const merged = decisions.some((one) => one.path === path && one.hash !== hash);
      const seen = sideOf({ version: merged ? base : version, hash, size });
      const { unread = false } = draft.entries.get(path)!;
      draft.set(path, { seen, unread, ...(merged && { own: version }) });
    }
    this.emit({ type: "committed", paths, version, message, conflicts });
    return result;
  }

  async #refused(error: unknown, paths: readonly string[]): Promise<never> {
    if (!isMeshError(error, "CONFLICT") || error.details === undefined) throw error;
    const { details } = error;
    this.emit({ type: "refused", paths, conflict: (details as { conflict: string }).conflict });
    const news = await this.unasked();
    const open = paths.filter((path) => this.draft.entries.get(path)!.overlap);
    const next =
      open.length > 0
        ? `Call resolve_conflict for ${open.join(", ")}`
        : "Check them against what has changed";
    const text = `Not committed. ${error.message} Your edits are kept. ${next}, then commit again.`;
    throw new MeshError("CONFLICT", [text, ...news].join("\n\n"), { details });
  }
}
