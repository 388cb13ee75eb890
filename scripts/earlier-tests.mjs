import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import {
  CHANGED_INTERNALS,
  CORRECTED_RESULTS,
} from "../test/upgrade/earlier-tests/corrected-results.ts";
import { judge } from "../test/upgrade/earlier-tests/judge.ts";
import { RELEASES, hasRelease } from "../test/upgrade/released-build.ts";
import { Interrupted, dieWithParent, root, run } from "./child.mjs";
import { Failure } from "./say.mjs";

/* `npm run release -- --earlier-tests`: runs the tests of a release on today's code. */

/**
 * These paths are today's. The release gives the tests, and the guides whose programs they run.
 * The reference is today's, because tests require it to list every option that the code has.
 */
const TODAY = ["packages", "dist", "deploy", "docs/reference", "package.json", "package-lock.json"];
const RELATIVE_IMPORT = /^import\s(?!type\s)(?:[^;"]*?\sfrom\s)?"(\.[^"?]+)"/gm;

const git = (cwd, ...args) => execFileSync("git", args, { cwd, encoding: "utf8" }).trim();
const read = (...path) => fs.readFileSync(join(...path), "utf8");
const versionOf = (commit) => JSON.parse(git(root, "show", `${commit}:package.json`)).version;

/**
 * @param {string | undefined} version default: the latest release
 * @param {string[]} filters parts of the paths of test files
 * @returns {Promise<number>} exit code
 */
export async function runEarlierTests(version, filters) {
  if (!hasRelease) throw new Failure("The tests of a release need a clone with its history.");
  const release = version ?? versionOf(RELEASES.at(-1));
  const commits = RELEASES.slice(3); // before 0.4.0, package.json does not tell the releases apart
  const commit = commits.find((one) => versionOf(one) === release);
  if (!commit) throw new Failure(`--of takes one of ${commits.map(versionOf).join(", ")}.`);
  const files = selectFiles(commit, filters);
  const tree = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "plexus-earlier-")));
  try {
    assemble(tree, commit, files);
    const gone = new Map(files.map((file) => [file, lostInternal(tree, file, release)]));
    const runnable = files.filter((file) => !gone.get(file));
    console.log(`Running ${runnable.length} test files of ${release} on today's code.`);
    const results = runnable.length > 0 ? await vitest(tree, runnable) : [];
    for (const [file, internal] of gone)
      if (internal)
        console.log(`left out: ${file} imports ${internal}, which is gone or has changed`);
    return report(release, results);
  } finally {
    fs.rmSync(tree, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Without a filter: the end-to-end and feature tests. A filter may name any test of the release. */
function selectFiles(commit, filters) {
  const all = git(root, "ls-tree", "-r", "--name-only", commit, "test", "packages")
    .split("\n")
    .filter((file) => file.endsWith(".test.ts") && !file.includes("/templates/"));
  const unknown = filters.find((part) => !all.some((file) => file.includes(part)));
  if (unknown) throw new Failure(`No test file of that release has "${unknown}" in its path.`);
  // Before 0.6.0, the folders of the features were directly in `test`.
  const folders = ["e2e", "features", ...fs.readdirSync(join(root, "test", "features"))];
  const parts = filters.length > 0 ? filters : folders.map((name) => `test/${name}/`);
  return all.filter((file) => parts.some((part) => file.includes(part)));
}

/** Checks the release out, and replaces its code by a copy of today's. */
function assemble(tree, commit, files) {
  git(root, "clone", "--quiet", "--shared", "--no-checkout", ".", tree);
  git(tree, "checkout", "--quiet", "--detach", commit);
  for (const path of TODAY) {
    fs.rmSync(join(tree, path), { recursive: true, force: true });
    fs.cpSync(join(root, path), join(tree, path), { recursive: true, verbatimSymlinks: true });
  }
  git(tree, "checkout", "--quiet", commit, "--", ...files);
  linkModules(join(root, "node_modules"), join(tree, "node_modules"));
  fs.mkdirSync(join(tree, ".cache"));
  const builds = join(".cache", "released");
  if (fs.existsSync(join(root, builds))) fs.symlinkSync(join(root, builds), join(tree, builds));
}

/** Copies a folder by hard links. The symbolic links of `@plexus` then lead into the new tree. */
function linkModules(from, to) {
  fs.mkdirSync(to);
  for (const entry of fs.readdirSync(from, { withFileTypes: true })) {
    if (/^\.(?:cache|vite)/.test(entry.name)) continue; // tools write to these
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (entry.isDirectory()) linkModules(source, target);
    else if (entry.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(source), target);
    else {
      try {
        fs.linkSync(source, target);
      } catch {
        fs.copyFileSync(source, target); // the temporary folder is on another file system
      }
    }
  }
}

/** Finds a file of a package that a test or its support imports, and that is gone or changed. */
function lostInternal(tree, test, release) {
  const changed = CHANGED_INTERNALS.filter((one) => one.release === release);
  const reached = new Set([test]);
  for (const file of reached) {
    for (const [, path] of read(tree, file).matchAll(RELATIVE_IMPORT)) {
      const imported = join(dirname(file), path);
      const exists = fs.statSync(join(tree, imported), { throwIfNoEntry: false })?.isFile();
      const isInternal = imported.startsWith("packages");
      if (isInternal && (!exists || changed.some((one) => one.file === imported))) return imported;
      if (!isInternal && exists) reached.add(imported);
    }
  }
  return undefined;
}

async function vitest(tree, files) {
  const reporter = join(root, "test", "upgrade", "earlier-tests", "reporter.ts");
  const options = ["--silent=passed-only", "--reporter=default", `--reporter=${reporter}`];
  const program = join(tree, "node_modules", "vitest", "vitest.mjs");
  const args = [...dieWithParent, program, "run", ...options, ...files];
  const { code } = await run(process.execPath, args, { cwd: tree });
  if (code > 128) throw new Interrupted(code);
  if (!fs.existsSync(join(tree, "results.json"))) throw new Failure("vitest has left no results.");
  return JSON.parse(read(tree, "results.json"));
}

function report(release, results) {
  const entries = CORRECTED_RESULTS.filter((entry) => entry.release === release);
  const { corrected, problems } = judge(results, entries, read(root, "CHANGELOG.md"));
  for (const text of corrected) console.log(`corrected: ${text}`);
  for (const text of problems) console.log(`✗ ${text}`);
  const count = (state) => `${results.filter((one) => one.state === state).length} ${state}`;
  const failures = `${corrected.length} corrected, ${problems.length} failed`;
  console.log(`The tests of ${release}: ${count("passed")}, ${count("skipped")}, ${failures}.`);
  if (problems.length === 0) return 0;
  console.log("Mend each failure, or list it in test/upgrade/earlier-tests/corrected-results.ts.");
  return 1;
}
