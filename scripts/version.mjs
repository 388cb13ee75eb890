import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "./child.mjs";

const VERSION = String.raw`\d+\.\d+\.\d+(?:-[\w.]*?\w)??`;
/** Finds a version between two patterns. */
const between = (before, after) => new RegExp(`(?<=${before})${VERSION}(?=${after})`, "gm");
const ownDependency = between('"@plexus/[\\w-]+": "', '"');

/** Where the version of Plexus stands: files, and what finds it in them. */
const places = [
  [
    ["package.json", "packages/*/package.json", "packages/examples/*/package.json"],
    [between('^  "version": "', '"'), ownDependency],
  ],
  [
    ["package-lock.json"],
    [between('"name": "(?:plexus|@plexus/[\\w-]+)",\\s+"version": "', '"'), ownDependency],
  ],
  [["deploy/chart/Chart.yaml"], [between("^version: ", "$")]],
  [["packages/python/pyproject.toml"], [between('^version = "', '"')]],
  [
    ["README.md", "docs/**/*.md"],
    [between("plexus-", "\\.tgz"), between("plexus_mesh-", "-py3")],
  ],
  // What the gateway tells its peers.
  [
    ["packages/gateway/src/mcp-import/session.ts", "packages/gateway/src/synadia/host.ts"],
    [between('\\bversion: "', '"')],
  ],
];

function* texts(folder) {
  for (const [globs, patterns] of places) {
    for (const file of globSync(globs, { cwd: folder }))
      yield { file, patterns, text: readFileSync(join(folder, file), "utf8") };
  }
}

/** True for a version such as 1.2.3 or 1.2.3-rc.1. */
export function isVersion(text) {
  return new RegExp(`^${VERSION}$`).test(text);
}

/** @returns {string[]} the files that name another version than this one, each with that version */
export function otherVersions(version, folder = root) {
  return [...texts(folder)].flatMap(({ file, patterns, text }) => {
    const found = new Set(patterns.flatMap((pattern) => text.match(pattern) ?? []));
    return [...found].filter((one) => one !== version).map((one) => `${file} has ${one}`);
  });
}

/** Writes the version wherever it stands. */
export function setVersion(version, folder = root) {
  for (const { file, patterns, text } of texts(folder)) {
    const changed = patterns.reduce((whole, pattern) => whole.replace(pattern, version), text);
    if (changed !== text) writeFileSync(join(folder, file), changed);
  }
}
