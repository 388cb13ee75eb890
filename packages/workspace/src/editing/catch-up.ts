import { mapConcurrently, type FileState } from "@plexus/core";
import { CONCURRENCY } from "../base/concurrency.ts";
import type { StoredCommit } from "../journal/journal.ts";
import { sideOf, type Draft, type Entry } from "./draft.ts";
import { clipped, MAX_SHOWN } from "./excerpts.ts";
import { changeBetween, overlapNotice } from "./notice.ts";

/** A notice to an editor's model about a change to a file that the editor has read. */
export interface Told {
  readonly path: string;
  readonly by: readonly string[];
  readonly version: number;
  readonly text: string;
  /** How the change affected the editor's uncommitted edits of the file. */
  readonly edits: "none" | "merged" | "overlap";
}

type IsOwn = (commit: StoredCommit) => boolean;

const MAX_COMMITS = 20; // commits per file whose authors a notice names
const MAX_WHY = 300;

/**
 * Updates a draft to the newest versions of its files. It asks the workspace's owner instead of following the journal, so it sees every
 * confirmed commit and needs no subscription. If it fails, the draft is unchanged.
 */
export async function catchUp(draft: Draft, isOwn: IsOwn): Promise<Told[]> {
  if (draft.entries.size === 0) return [];
  const { files } = await draft.reader.stat([...draft.entries.keys()]);
  const changed = files.filter(({ path, version }) => {
    const entry = draft.entries.get(path);
    return entry !== undefined && version > (entry.overlap ?? entry.seen).version;
  });
  const room = Math.ceil(MAX_SHOWN / Math.max(3, changed.length));
  const found = new Map<string, [Entry, Told?]>();
  await mapConcurrently(changed, CONCURRENCY, async (file) => {
    found.set(file.path, await follow(draft, file, isOwn, room));
  });
  return changed.flatMap(({ path }) => {
    const [entry, told] = found.get(path)!;
    draft.set(path, entry);
    return told ?? [];
  });
}

async function follow(
  draft: Draft,
  file: FileState,
  isOwn: IsOwn,
  room: number,
): Promise<[Entry, Told?]> {
  const { path, version } = file;
  const entry = draft.entries.get(path)!;
  const { seen, edit, overlap } = entry;
  const [last, now] = [overlap ?? seen, sideOf(file)];
  if (now.hash === last.hash) return [{ ...entry, [overlap ? "overlap" : "seen"]: now }];

  const differs = edit !== undefined && edit.hash !== now.hash;
  const regions = differs ? await draft.regions(seen, edit, now) : undefined;
  const merged = regions?.every((one) => typeof one === "string")
    ? draft.hold(regions.join(""))
    : undefined;
  const clashes = differs && merged === undefined;
  const next: Entry = clashes
    ? { ...entry, overlap: now }
    : { seen: now, ...(merged && { edit: merged }) };

  const commits: StoredCommit[] = [];
  for await (const commit of draft.reader.journal.chain(path, file)) {
    if (commit.version <= last.version || commits.length === MAX_COMMITS) break;
    if (commit.version !== entry.own && (clashes || !isOwn(commit))) commits.unshift(commit);
  }
  if (commits.length === 0 && !clashes) return [{ ...next, unread: true }];

  // Diff the model's own copy, so that the line numbers match what the model sees.
  const [before = "", after] = await Promise.all(
    (merged ? [edit!, merged] : [last, now]).map((one) => draft.text(one)),
  );
  const change = after === undefined ? undefined : changeBetween(before, after);
  const removed = now.hash === undefined;
  const unread = !removed && (change === undefined || change.diff.length > room);
  const by = [...new Set(commits.map((one) => one.by))];
  const why = commits.map(({ message, intent }) => (intent ? `${message} (${intent})` : message));
  const what = removed ? removalOf(path, commits.at(-1)) : (change?.lines ?? "rewritten");
  const text = [
    `${path}, ${what}, by ${by.join(" and ")}: ${clipped(why.join("; ").replaceAll(/\s+/g, " "), MAX_WHY)}`,
    unread ? "The change cannot be shown here: read the file again." : change?.diff,
    merged && "Your copy now has this change and your uncommitted edits.",
    clashes && overlapNotice(regions, Math.max(room, MAX_WHY)),
  ]
    .filter(Boolean)
    .join("\n");
  const edits = clashes ? "overlap" : merged ? "merged" : "none";
  return [
    { ...next, unread: unread || entry.unread === true },
    { path, by, version, text, edits },
  ];
}

/** Describes a removal, and where the text may have moved, so that the model edits there instead of restoring the file. */
function removalOf(path: string, commit: StoredCommit | undefined): string {
  const changes = commit?.changes ?? [];
  const added = changes.filter(({ hash, before }) => hash && before.hash === undefined);
  const gone = changes.find((one) => one.path === path)?.before.hash;
  const same = added.find(({ hash }) => hash === gone);
  if (same) return `moved to ${same.path}`;
  if (added.length === 0) return "removed";
  return `removed by a commit that adds ${clipped(added.map((one) => one.path).join(", "), MAX_WHY)}`;
}
