import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join, posix } from "node:path";
import { git } from "@plexus/workspace";
import { personalEnv } from "./person.ts";
import type { Repository } from "./repository.ts";

const NAMES = ["text", "crlf", "eol", "ident", "filter"] as const;

/** The git attributes of a path. Each is `set`, `unset` or a value. */
type Attributes = Partial<Record<(typeof NAMES)[number], string>>;

/** File contents by path, relative to the crew's folder. Undefined marks a deleted file. */
export type Contents = ReadonlyMap<string, Uint8Array | undefined>;

/** The git attributes of paths in the base commit with these changes applied. The user's working tree and index are ignored. */
export async function attributesOf(
  { root, prefix, base }: Repository,
  paths: readonly string[],
  changes: Contents = new Map(),
): Promise<Attributes[]> {
  const own = (await git(root, ["rev-parse", "--absolute-git-dir"])).replace(/\n$/, "");
  await using scratch = await mkdtempDisposable(join(tmpdir(), "plexus-attributes-"));
  // Git looks for .gitattributes in the working tree first, and then in the index.
  const tree = join(scratch.path, "tree");
  await mkdir(tree);
  for (const [path, bytes] of changes) {
    if (posix.basename(path) !== ".gitattributes") continue;
    await mkdir(dirname(join(tree, prefix, path)), { recursive: true });
    await writeFile(join(tree, prefix, path), bytes ?? "");
  }
  const index = join(scratch.path, "index");
  const options = {
    env: { ...personalEnv(), GIT_DIR: own, GIT_WORK_TREE: tree, GIT_INDEX_FILE: index },
    config: ["core.splitIndex=false", "core.sparseCheckout=false"],
  };
  await git(tree, ["read-tree", "--no-recurse-submodules", base], options);
  const input = paths.map((path) => `./${prefix}${path}\0`).join("");
  const found = await git(tree, ["check-attr", "-z", "--stdin", ...NAMES], { ...options, input });
  const values = found.split("\0").filter((_, n) => n % 3 === 2);
  return paths.map((_, n) =>
    Object.fromEntries(
      NAMES.map((name, i) => [name, values[n * NAMES.length + i]!] as const).filter(
        ([, value]) => value !== "unspecified",
      ),
    ),
  );
}

/**
 * Normalizes the changes as `git add` would, according to the attributes and `core.autocrlf`. Does not run `git add` itself, because that
 * would run the user's filters.
 *
 * @param stored returns a file's content in the base commit
 */
export async function asAdded(
  repository: Repository,
  changes: Contents,
  stored: (path: string) => Uint8Array | undefined,
): Promise<Contents> {
  const paths = [...changes.keys()].filter((path) => /\r\n|\$Id:/.test(raw(changes.get(path))));
  if (paths.length === 0) return changes;
  const attributes = await attributesOf(repository, paths, changes);
  const autocrlf = await git(
    repository.root,
    ["config", "--type=bool", "--default=false", "core.autocrlf"],
    { env: personalEnv() },
  ).catch(() => "input"); // the only valid value that is not a boolean
  const added = new Map(changes);
  for (const [n, path] of paths.entries()) {
    const own = attributes[n]!;
    let text = raw(changes.get(path));
    const rule = lineEndRule(own) ?? (autocrlf.trim() === "false" ? "unset" : "auto");
    const before = raw(stored(path));
    const hadCrlf = before.includes("\r\n") && !looksBinary(before);
    if (rule === "set" || (rule === "auto" && !looksBinary(text) && !hadCrlf))
      text = text.replaceAll("\r\n", "\n");
    if (own.ident === "set") text = text.replaceAll(/\$Id:[^$\n]*\$/g, () => "$Id$");
    added.set(path, Buffer.from(text, "latin1"));
  }
  return added;
}

/** The effective value of the `text` attribute, considering its older name `crlf`, and `eol`, which implies it. */
function lineEndRule({ text, crlf, eol }: Attributes): string | undefined {
  const said = [text, crlf].find((one = "") => ["set", "unset", "auto", "input"].includes(one));
  if (said === "input") return "set";
  return said ?? (eol === "lf" || eol === "crlf" ? "set" : undefined);
}

/** Git's heuristic for binary files: a lone carriage return, or more than one control character per 128 others. */
function looksBinary(text: string): boolean {
  if (/\r(?!\n)/.test(text)) return true;
  // oxlint-disable-next-line no-control-regex -- a last Ctrl-Z ends a text of DOS
  const counted = text.replaceAll(/[\r\n]|\u001A$/g, "");
  // oxlint-disable-next-line no-control-regex -- they are what is counted
  const printable = counted.replaceAll(/[\0-\u0007\v\u000E-\u001A\u001C-\u001F\u007F]/g, "").length;
  return printable >> 7 < counted.length - printable;
}

/** Decodes bytes as Latin-1, so that each byte becomes one character. */
function raw(bytes: Uint8Array = new Uint8Array()): string {
  return Buffer.from(bytes).toString("latin1");
}
