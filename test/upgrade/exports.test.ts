import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { ERROR_CODES } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { packageFolders } from "../support/imports.ts";
import { RELEASES, hasRelease, releasedBuild } from "./released-build.ts";

const today = join(import.meta.dirname, "..", "..");

/** The packages' ways in, as `exports` of their package.json names them, each with its source. */
function entrances(root: string): Map<string, string> {
  const found = new Map<string, string>();
  for (const [name, folder] of packageFolders(root)) {
    const { exports = {} } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8")) as {
      exports?: Record<string, { "plexus-source"?: string }>;
    };
    for (const [path, { "plexus-source": source }] of Object.entries(exports)) {
      if (source) found.set(join(`@plexus/${name}`, path), join(folder, source));
    }
  }
  return found;
}

/** What a curated index exports, types included. */
function exported(index: string): string[] {
  const text = readFileSync(index, "utf8");
  const lists = [...text.matchAll(/^export (?:type )?\{([^}]*)\}/gm)].map((match) => match[1]!);
  const named = [
    ...text.matchAll(/^export (?:async )?(?:const|function|class|type|interface) (\w+)/gm),
  ];
  return [
    ...lists
      .flatMap((list) => list.split(","))
      .map((name) => name.trim().replace(/^.* as |^type /, "")),
    ...named.map((match) => match[1]!),
  ].filter((name) => name !== "");
}

/** Which codes there are, and whether repeating a request is safe after them. */
function retryable(codes: typeof ERROR_CODES): object {
  return Object.fromEntries(Object.entries(codes).map(([code, spec]) => [code, spec.retryable]));
}

describe.skipIf(!hasRelease).each(RELEASES)("what %s exported is exported today", (commit) => {
  test("by every package", () => {
    const now = entrances(today);
    let count = 0;
    const missing = [...entrances(releasedBuild(commit))].flatMap(([entrance, index]) => {
      const names = exported(index);
      count += names.length;
      const source = now.get(entrance);
      const here = new Set(source === undefined ? [] : exported(source));
      return names.filter((name) => !here.has(name)).map((name) => `${entrance}: ${name}`);
    });
    expect(missing).toEqual([]);
    expect(count).toBeGreaterThan(300);
  });

  test("with the same error codes", () => {
    // Node loads the release, because vitest would first transform each of its files.
    const released = createRequire(import.meta.url)(
      join(releasedBuild(commit), "packages", "core", "dist", "index.js"),
    ) as typeof import("@plexus/core");
    expect(retryable(ERROR_CODES)).toMatchObject(retryable(released.ERROR_CODES));
  });
});
