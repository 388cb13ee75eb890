import { z } from "zod";
import { linesOf, textOf } from "../base/text-merge.ts";
import type { EditorState } from "./editor-state.ts";
import type { Content, Entry } from "./draft.ts";
import { fitting, inPlaceOf, inPlaceOfLines, numbered, refuse } from "./excerpts.ts";
import { overlapNotice } from "./notice.ts";
import { missing, pathOf } from "./paths.ts";
import { replaceText } from "./replace.ts";
import { editorTool, SLOW, type EditorTool } from "./tool.ts";

/** The tools that edit, commit and resolve. */
export function writingTools(state: EditorState): EditorTool[] {
  const { draft } = state;
  const edit = editorTool(
    "edit_file",
    "Replaces a text in a file. Others see your edits only after commit.",
    {
      path: z.string(),
      old_text: z
        .string()
        .describe("Exactly as in the file, without line numbers, and long enough to be unique."),
      new_text: z.string(),
      all: z.boolean().optional().describe("Replace it wherever it stands."),
    },
    async ({ path: given, old_text: old, new_text: next, all = false }) => {
      const path = writable(state, given);
      const { entry, text: before } = await state.open(path);
      const { text, line, count } = replaceText(path, before, { old, next, all });
      change(state, path, draft.entries.has(path) ? entry : { ...entry, unread: true }, text);
      const around = numbered(linesOf(text), Math.max(1, line - 1), line + linesOf(next).length);
      return [
        `Edited ${path}${count > 1 ? ` in ${count} places` : ""}; not committed yet.`,
        ...fitting(around, 1_000),
      ].join("\n");
    },
  );
  const write = editorTool(
    "write_file",
    "Creates a file, or replaces all of one that you have read. For a part of a file use edit_file.",
    { path: z.string(), content: z.string() },
    ({ path, content }) => writeWhole(state, writable(state, path), content),
  );
  const remove = editorTool(
    "delete_file",
    "Removes a file.",
    { path: z.string() },
    async (input) => {
      const path = writable(state, input.path);
      const entry = await draft.peek(path);
      if ((entry.edit ?? entry.seen).hash === undefined) throw missing(path, await draft.files());
      change(state, path, entry, undefined);
      return `Removed ${path}; not committed yet.`;
    },
  );
  const move = editorTool(
    "move_file",
    "Moves or renames a file, to a path that is free.",
    { path: z.string(), to: z.string() },
    ({ path, to }) => moveFile(state, writable(state, path), writable(state, to)),
  );
  const commit = editorTool(
    "commit",
    "Commits all your edits at once. Edits that you do not commit are lost.",
    {
      message: z.string().min(1).max(4_096).describe("What you have done, in one line."),
      intent: z
        .string()
        .max(4_096)
        .optional()
        .describe("What must stay true if this is merged with other changes."),
    },
    async ({ message, intent }, { key, signal }) => {
      const result = await state.commit({ message, ...(intent && { intent }), id: key, signal });
      return result
        ? `Committed as version ${result.version}.`
        : "Nothing to commit: you have no uncommitted edits.";
    },
  );
  const resolve = editorTool(
    "resolve_conflict",
    "Decides the lines in which your edit overlaps another agent's commit. All other changes of both stay.",
    {
      path: z.string(),
      keep: z.enum(["mine", "theirs", "both"]),
      texts: z
        .array(z.string())
        .optional()
        .describe(
          'With "both": the lines that replace each overlap, in order. Default: theirs, then mine.',
        ),
    },
    ({ path, keep, texts }) =>
      resolveOverlap(state, pathOf(path), keep, texts?.length ? texts : undefined),
  );
  return [edit, write, remove, move, { ...commit, ...SLOW }, resolve];
}

function writable({ options }: EditorState, given: string): string {
  const path = pathOf(given);
  if (options.writable && !options.writable(path))
    refuse(`You may not change ${path}. If it must change, say so in your answer.`);
  return path;
}

function change(state: EditorState, path: string, entry: Entry, text: string | undefined): void {
  if (text !== undefined && textOf(Buffer.from(text)) === undefined) {
    refuse(`${path} would hold a NUL character or be over 2 MiB. Write less, and only text.`);
  }
  state.draft.set(path, {
    ...entry,
    edit: text === undefined ? { size: 0 } : state.draft.hold(text),
  });
  state.emit({ type: "edited", path });
}

async function writeWhole(state: EditorState, path: string, content: string): Promise<string> {
  const { draft } = state;
  const entry = await draft.peek(path);
  const before = entry.edit ?? entry.seen;
  if (before.hash === undefined) await assertPathFree(state, path);
  else if (!draft.entries.has(path) || entry.unread) {
    refuse(
      `${path} holds text that you have not seen. Read it first, to its end, or use edit_file.`,
    );
  }
  change(state, path, entry, inPlaceOf((await draft.text(before)) ?? "", content));
  return `Wrote ${path}; not committed yet.`;
}

async function moveFile(state: EditorState, path: string, to: string): Promise<string> {
  const { draft } = state;
  const { entry, text } = await state.open(path);
  if (entry.overlap) refuse(`Call resolve_conflict for ${path} first.`);
  const target = await draft.peek(to);
  if ((target.edit ?? target.seen).hash !== undefined)
    refuse(`${to} exists. Remove it first, or choose another path.`);
  await assertPathFree(state, to, path);
  change(state, to, { ...target, unread: entry.unread ?? !draft.entries.has(path) }, text);
  change(state, path, entry, undefined);
  return `Moved ${path} to ${to}; not committed yet.`;
}

/** Rejects a new path that clashes with another file on some file system. Ignores `leaving`, the file that is being moved. */
async function assertPathFree(
  { draft }: EditorState,
  path: string,
  leaving?: string,
): Promise<void> {
  const own = `${path.toLowerCase()}/`;
  for (const file of await draft.files()) {
    const other = `${file.path.toLowerCase()}/`;
    if (file.path === path || file.path === leaving) continue;
    if (!(own.startsWith(other) || other.startsWith(own))) continue;
    refuse(
      `${path} cannot stand beside ${file.path}: a file is no folder, and names must differ in more than case. Choose another path.`,
    );
  }
}

async function resolveOverlap(
  state: EditorState,
  path: string,
  keep: "mine" | "theirs" | "both",
  texts: readonly string[] | undefined,
): Promise<string> {
  const { draft } = state;
  const { seen, edit, overlap, unread = false } = await draft.peek(path);
  if (!edit || !overlap) return refuse(`${path} has no conflict. Go on, and commit your edits.`);
  if (texts && keep !== "both") refuse('Give texts only with keep "both".');
  const regions = await draft.regions(seen, edit, overlap);
  const { version: _, ...newer } = overlap;
  let result: Content = keep === "mine" ? edit : newer;
  if (regions === undefined) {
    if (keep === "both") refuse(overlapNotice(undefined));
  } else {
    const count = regions.filter((one) => typeof one !== "string").length;
    if (texts && texts.length !== count)
      refuse(`Give ${count} texts, one for each overlap. ${overlapNotice(regions)}`);
    let n = 0;
    const parts = regions.map((one) => {
      if (typeof one === "string") return one;
      const { ours, theirs } = one;
      if (keep !== "both") return keep === "mine" ? ours : theirs;
      return inPlaceOfLines(ours || theirs, texts?.[n++] ?? inPlaceOfLines("\n", theirs) + ours);
    });
    result = draft.hold(parts.join(""));
  }
  draft.set(path, { seen: overlap, edit: result, unread });
  state.emit({ type: "resolved", path, keep });
  return `Resolved ${path}. Check the result, then commit.`;
}
