import { execFile } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

const COMMITS = {
  "0.1.0": "515256a941178afa8698ab3fd10f6896e52d14ca",
  "0.2.0": "18535054b4bfcbcfeb52a40c3a69f7b3cb50c786",
  "0.3.0": "c612fa500e7d0ae4f4e473f0e3681c209b7df3b2",
  "0.4.0": "399d5b0ee7ba35e8aabbc505adafc83bd2f9fe3e",
  "0.5.0": "3d0b797adecef029f423c023246d243e1a819440",
  "0.6.0": "58708f283a50aca848688515dd58c50e51745556",
  "0.7.0": "5d6a26403ad2e65085a98c33809df3f53ed2ad27",
  "0.8.0": "a074be10da3383a5761a02f6c63cd2657347e059",
  "0.9.0": "10a5bf0f2b05fe129255a70a3dc89fd9339a467d",
  "0.10.0": "44d4d0462971bed91f8675cdd22c9d5b9d758a7e",
} as const;

export type Release = keyof typeof COMMITS;

/** All releases, the oldest first. */
export const RELEASES = Object.keys(COMMITS) as Release[];
export const LATEST = RELEASES.at(-1)!;

/** This release and all later ones. */
export function since(release: Release): Release[] {
  return RELEASES.slice(RELEASES.indexOf(release));
}

const run = promisify(execFile);
const root = join(import.meta.dirname, "..", "..", "..");
const modules = join(root, "node_modules");
const tsc = join(modules, ".bin", "tsc");

/**
 * Builds a release from the clone's history, once, with the third-party packages that are installed.
 * Resolves with its folder, in which programs that import `@plexus/*` run on that release.
 */
export async function buildRelease(release: Release): Promise<string> {
  const commit = COMMITS[release];
  const folder = join(root, ".cache", "released", commit.slice(0, 12));
  if (fs.existsSync(folder)) return folder;
  const draft = `${folder}.${process.pid}`;
  fs.mkdirSync(join(draft, "node_modules", "@plexus"), { recursive: true });
  const archive = join(draft, "sources.tar");
  await run("git", ["archive", "-o", archive, commit, "packages", "tsconfig.base.json"], {
    cwd: root,
  });
  await run("tar", ["-xf", archive], { cwd: draft });
  fs.rmSync(archive);
  for (const name of fs.readdirSync(modules))
    if (name !== "@plexus" && name !== ".cache")
      fs.symlinkSync(join(modules, name), join(draft, "node_modules", name));
  for (const name of fs.readdirSync(join(draft, "packages")))
    fs.symlinkSync(join("..", "..", "packages", name), join(draft, "node_modules/@plexus", name));
  await run(tsc, ["-b", "--noCheck", "packages/cli"], { cwd: draft });
  try {
    fs.renameSync(draft, folder);
  } catch (error) {
    if (!fs.existsSync(folder)) throw error; // else another process was faster
    fs.rmSync(draft, { recursive: true });
  }
  return folder;
}

/** The build of the latest release, with its trading demo, which only a bench needs. */
export async function buildLatestDemo(): Promise<string> {
  const folder = await buildRelease(LATEST);
  const link = join(folder, "node_modules", "@plexus", "trading");
  if (fs.existsSync(link)) return folder;
  const demo = join("packages", "examples", "trading");
  await run(tsc, ["-p", demo, "--noCheck"], { cwd: folder });
  fs.symlinkSync(join("..", "..", demo), link);
  return folder;
}
