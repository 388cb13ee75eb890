import { existsSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { decodeText } from "@plexus/core";
import { z } from "zod";
import { UsageError } from "../terminal/exit-codes.ts";

const texts = z.record(z.string(), z.string()).optional();
const Manifest = z.looseObject({
  name: z.string().optional(),
  type: z.string().optional(),
  files: z.array(z.string()).optional(),
  scripts: texts,
  dependencies: texts,
  devDependencies: texts,
  peerDependencies: texts,
});

/** A package.json. */
export type Manifest = z.infer<typeof Manifest>;

const SCRIPTS = {
  dev: "plexus dev",
  test: 'node --test "test/*.test.ts"',
};

/** The package.json of a folder; empty if there is none. @throws UsageError */
export function readManifest(folder: string): Manifest {
  const file = join(folder, "package.json");
  if (!existsSync(file)) return {};
  try {
    const found: unknown = JSON.parse(decodeText(readFileSync(file), "It"));
    Manifest.parse(found);
    return found as Manifest; // not the parsed copy, to keep the user's key order
  } catch (cause) {
    const why = cause instanceof z.ZodError ? z.prettifyError(cause) : (cause as Error).message;
    throw new UsageError(`${file} cannot be read: ${why}`, { cause });
  }
}

/** The scripts that the user has written, without the one of `npm init`. */
export function ownScripts({ scripts = {} }: Manifest): Record<string, string> {
  return Object.fromEntries(
    Object.entries(scripts).filter(([, text]) => !text.includes("no test specified")),
  );
}

/**
 * Merges the existing package.json with the fields that a Plexus project needs.
 * @param needs versions of packages
 */
export function projectManifest(
  folder: string,
  found: Manifest,
  { plexus, zod, others }: { plexus: string; zod: string; others: Manifest },
  tsc: string,
): Manifest {
  const { plexus: _moved, ...development } = found.devDependencies ?? {};
  const listed = { ...development, ...found.dependencies };
  const missing = (versions: Record<string, string> = {}) =>
    Object.fromEntries(Object.entries(versions).filter(([name]) => !(name in listed)));
  const words = basename(folder)
    .toLowerCase()
    .match(/[a-z0-9]+/g) ?? ["agents"];
  return {
    name: words.join("-").replace(/^plexus$/, "my-plexus"),
    private: true,
    engines: { node: ">=26" },
    ...found,
    type: "module",
    scripts: { ...SCRIPTS, check: tsc, ...ownScripts(found) },
    dependencies: { zod, ...missing(others.dependencies), ...found.dependencies, plexus },
    devDependencies: {
      ...(!found.dependencies?.["@types/node"] && { "@types/node": "^26" }),
      ...missing(others.devDependencies),
      ...development,
    },
  };
}
