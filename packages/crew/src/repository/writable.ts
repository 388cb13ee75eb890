import { directoriesOf, foldPath } from "@plexus/core";
import { git } from "@plexus/workspace";
import { attributesOf } from "./attributes.ts";
import { personalEnv } from "./person.ts";
import { SECRET, type Sources } from "./sources.ts";
import type { Move } from "./staging.ts";
import { refuse, type Repository } from "./repository.ts";

/**
 * Rejects with `INVALID_INPUT` if writing to `path` would replace a file that agents cannot see, now or when the branch is merged, or would
 * commit something that the user's git would not.
 *
 * @param from the source path, if the file is being moved
 */
export async function demandWritable(
  { repository, moves = [] }: { readonly repository: Repository; readonly moves?: readonly Move[] },
  { texts, withheld }: Sources,
  path: string,
  from?: string,
): Promise<void> {
  if (!texts.has(path)) {
    const own = `${foldPath(path)}/`;
    for (const [other, kind] of withheld) {
      const theirs = `${foldPath(other)}/`;
      if (own.startsWith(theirs) || theirs.startsWith(own))
        refuse(`${other} is ${kind}: the crew leaves it as it is.`);
    }
    if (SECRET.test(path))
      refuse(
        `${path} is named like a secret: the crew does not write it. Say in your answer what it must hold, or write a sample such as .env.example.`,
      );
    demandSpelling(path, from, [...texts.keys(), ...withheld.keys(), ...moves.map(({ to }) => to)]);
    const ignored = await git(
      repository.root,
      ["check-ignore", "--", `./${repository.prefix}${path}`],
      { env: personalEnv() },
    ).catch(() => "");
    if (ignored) refuse(`git ignores ${path}: the crew does not write it.`);
  } else if (from === undefined) return;
  // Content that git has stored under a filter stays valid when it moves to a path with the same filter.
  const [filter, earlier] = (await attributesOf(repository, from ? [path, from] : [path])).map(
    (one) => (one.filter === "set" || one.filter === "unset" ? undefined : one.filter),
  );
  if (filter && filter !== earlier)
    refuse(
      `git passes ${path} through the filter "${filter}", which the crew does not run, so it does not write it. Say in your answer what it must hold.`,
    );
}

/** Rejects a folder name that differs only in case, unless files are being moved out of it. Many file systems cannot hold both. */
function demandSpelling(path: string, from = "", known: readonly string[]): void {
  const folders = new Set(known.flatMap(directoriesOf));
  for (const folder of directoriesOf(path)) {
    const folded = foldPath(folder);
    if (folders.has(folder) || foldPath(from).startsWith(`${folded}/`)) continue;
    const twin = [...folders].find((one) => foldPath(one) === folded);
    if (twin) refuse(`The folder ${folder} is spelled ${twin} here.`);
  }
}
