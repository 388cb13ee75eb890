import { realpath, stat } from "node:fs/promises";
import { MeshError } from "@plexus/core";
import { git } from "@plexus/workspace";

/** The user's git repository, at the commit that a crew starts from. */
export interface Repository {
  /** The root of the working tree. */
  readonly root: string;
  /** The folder that the crew works in, relative to the root. Either empty, or ending in a slash. */
  readonly prefix: string;
  readonly base: string;
}

/** One entry of a commit's tree. Its path is relative to the repository's root. */
export interface Entry {
  readonly path: string;
  readonly mode: string;
  readonly id: string;
  readonly size: number;
}

export const SUBMODULE = "160000";
export const SYMLINK = "120000";

/** The repository that a folder lies in, at its HEAD. Rejects with `INVALID_INPUT`. */
export async function openRepository(folder: string): Promise<Repository> {
  if (!(await stat(folder).catch(() => undefined))?.isDirectory())
    refuse(`${folder} is no folder.`);
  const place = await git(folder, ["rev-parse", "--show-toplevel", "--show-prefix"]).catch(
    (error: NodeJS.ErrnoException) =>
      refuse(
        error.code === "ENOENT"
          ? "A crew needs git: install it."
          : `${folder} is in no working tree of git. Run "git init" there, and commit. (${error.message})`,
      ),
  );
  const [root = "", prefix = ""] = place.split("\n");
  const base = await git(root, ["rev-parse", "--verify", "HEAD^{commit}"]).catch(() =>
    refuse(`${root} has no commit that a branch could begin at. Commit your files first.`),
  );
  await git(root, ["cat-file", "-e", `HEAD:${prefix}`]).catch(() =>
    refuse(`The repository ${root} has no committed file in ${prefix}. Commit your files first.`),
  );
  return { root: await realpath(root), prefix, base: base.trim() };
}

export async function entriesOf({
  root,
  base,
}: Pick<Repository, "root" | "base">): Promise<Entry[]> {
  const lines = fields(await git(root, ["ls-tree", "-r", "-z", "--long", "--full-tree", base]));
  return lines.map((line) => {
    const tab = line.indexOf("\t");
    const [mode = "", , id = "", size] = line.slice(0, tab).split(/ +/);
    return { path: line.slice(tab + 1), mode, id, size: Number(size) || 0 };
  });
}

/** The paths that the user has changed or added without committing them. */
export async function uncommittedIn({ root }: Repository): Promise<string[]> {
  const env = { GIT_OPTIONAL_LOCKS: "0" }; // otherwise git refreshes the index
  const status = await git(root, ["status", "--porcelain", "-z", "--no-renames"], { env });
  return fields(status).map((line) => line.slice(3));
}

/** The ignored folders that hold installed dependencies, relative to the repository's root. */
export async function dependenciesIn({ root }: Repository): Promise<string[]> {
  const ignored = await git(root, [
    "ls-files",
    "-z",
    "--others",
    "--ignored",
    "--exclude-standard",
    "--directory",
  ]);
  return fields(ignored)
    .map((path) => path.replace(/\/$/, ""))
    .filter((path) => /(?:^|\/)(?:node_modules|\.?venv|vendor)$/.test(path));
}

function fields(output: string): string[] {
  return output.split("\0").filter(Boolean);
}

export function refuse(text: string): never {
  throw new MeshError("INVALID_INPUT", text);
}
