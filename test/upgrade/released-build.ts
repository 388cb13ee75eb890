import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
} from "node:fs";
import { basename, dirname, extname, join } from "node:path";

export const FIRST_RELEASE = "515256a941178afa8698ab3fd10f6896e52d14ca";
export const SECOND_RELEASE = "18535054b4bfcbcfeb52a40c3a69f7b3cb50c786";
export const THIRD_RELEASE = "c612fa500e7d0ae4f4e473f0e3681c209b7df3b2";
export const FOURTH_RELEASE = "399d5b0ee7ba35e8aabbc505adafc83bd2f9fe3e";
export const FIFTH_RELEASE = "3d0b797adecef029f423c023246d243e1a819440";
export const SIXTH_RELEASE = "58708f283a50aca848688515dd58c50e51745556";
export const SEVENTH_RELEASE = "5d6a26403ad2e65085a98c33809df3f53ed2ad27";
export const EIGHTH_RELEASE = "a074be10da3383a5761a02f6c63cd2657347e059";
export const NINTH_RELEASE = "10a5bf0f2b05fe129255a70a3dc89fd9339a467d";
export const TENTH_RELEASE = "44d4d0462971bed91f8675cdd22c9d5b9d758a7e";

const BY_NAME = {
  FIRST_RELEASE,
  SECOND_RELEASE,
  THIRD_RELEASE,
  FOURTH_RELEASE,
  FIFTH_RELEASE,
  SIXTH_RELEASE,
  SEVENTH_RELEASE,
  EIGHTH_RELEASE,
  NINTH_RELEASE,
  TENTH_RELEASE,
} as const;

/** The released commits: what they stored must open, and their processes and programs must work beside today's. */
export const RELEASES = Object.values(BY_NAME);

export type Release = (typeof RELEASES)[number];

/** How long another process's build is waited for. */
const BUILD_MS = 240_000;
const LOOK_MS = 200;

const root = join(import.meta.dirname, "..", "..");
const modules = join(root, "node_modules");

/** False in a clone without history, such as a shallow one or an unpacked archive: then there is nothing to compare with. */
export const hasRelease = RELEASES.every(
  (commit) =>
    spawnSync("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: root }).status === 0,
);

const folderOf = (commit: Release) => join(root, ".cache", "released", commit.slice(0, 12));

/**
 * The folder of a release's build: programs in it that import `@plexus/*` run on the release.
 * A test file gets the builds of the releases that it names (`test/suite/build-releases.ts`). Other programs call {@link buildReleases}.
 */
export function releasedBuild(commit: Release = FIRST_RELEASE): string {
  const folder = folderOf(commit);
  if (existsSync(folder)) return folder;
  throw new Error(`The release ${commit} is not built. Name its constant in the test file.`);
}

/** The releases that the text of a test file names. `"released"` and `releasedBuild()` name the first. */
export function releasesNamedIn(source: string): readonly Release[] {
  if (/\bRELEASES\b/.test(source)) return RELEASES;
  const named = new Set<string>(source.match(/\b\w+_RELEASE\b/g));
  if (/"released"|releasedBuild\(\)/.test(source)) named.add("FIRST_RELEASE");
  return Object.entries(BY_NAME).flatMap(([name, commit]) => (named.has(name) ? [commit] : []));
}

/** Builds releases, if the clone has them. It blocks the process. */
export function buildReleases(commits: readonly Release[] = RELEASES): void {
  if (hasRelease) for (const commit of commits) build(commit);
}

/** Builds the packages of a released commit, once for each clone, with the third-party packages that are installed. */
function build(commit: Release): void {
  const folder = folderOf(commit);
  // Several test files begin at once, and one build is enough.
  for (let ms = 0; ms < BUILD_MS && !existsSync(folder) && isBeingBuilt(folder); ms += LOOK_MS) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOOK_MS);
  }
  if (existsSync(folder)) return;
  const draft = `${folder}.${process.pid}`;
  mkdirSync(join(draft, "node_modules", "@plexus"), { recursive: true });
  const files = execFileSync("git", ["archive", commit, "packages", "tsconfig.base.json"], {
    cwd: root,
    maxBuffer: 2 ** 29,
  });
  execFileSync("tar", ["-x", "-C", draft], { input: files });
  for (const name of readdirSync(modules)) {
    if (name !== "@plexus" && name !== ".cache") {
      symlinkSync(join(modules, name), join(draft, "node_modules", name));
    }
  }
  for (const name of readdirSync(join(draft, "packages"))) {
    symlinkSync(join("..", "..", "packages", name), join(draft, "node_modules", "@plexus", name));
  }
  execFileSync(join(modules, ".bin", "tsc"), ["-b", "--noCheck", "packages/cli"], { cwd: draft });
  putInPlace(draft, folder);
}

/** The build of the latest release, with its trading demo, which only a bench needs. */
export function latestDemo(): string {
  const commit = RELEASES.at(-1)!;
  buildReleases([commit]);
  const folder = releasedBuild(commit);
  const link = join(folder, "node_modules", "@plexus", "trading");
  if (existsSync(link)) return folder;
  const demo = join("packages", "examples", "trading");
  execFileSync(join(modules, ".bin", "tsc"), ["-p", demo, "--noCheck"], { cwd: folder });
  symlinkSync(join("..", "..", demo), link);
  return folder;
}

/** Renames a finished folder, unless another process has been faster. */
export function putInPlace(draft: string, folder: string): void {
  try {
    renameSync(draft, folder);
  } catch {
    rmSync(draft, { recursive: true });
  }
}

/** Whether a living process has a draft of this folder. */
function isBeingBuilt(folder: string): boolean {
  return globSync(`${basename(folder)}.*`, { cwd: dirname(folder) }).some((draft) => {
    try {
      return process.kill(Number(extname(draft).slice(1)), 0);
    } catch {
      return false;
    }
  });
}
