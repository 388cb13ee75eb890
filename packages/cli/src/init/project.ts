import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { UsageError } from "../terminal/exit-codes.ts";
import { ownScripts, readManifest } from "./manifest.ts";

const LISTS = new Set([".gitignore", ".dockerignore"]);
/** Files whose contents the project can run without, so the user's own versions are kept. */
const NOTES = new Set(["README.md", "AGENTS.md", ".env"]);

/** Checks that writing the files would overwrite or break nothing in the folder. @throws UsageError */
export function assertNoOverwrite(folder: string, files: ReadonlyMap<string, string>): void {
  if (!existsSync(folder)) return;
  if (!statSync(folder).isDirectory()) throw new UsageError(`${folder} is a file, not a folder.`);
  const taken = [...files.keys()].filter(
    (path) => !LISTS.has(path) && !NOTES.has(path) && existsSync(join(folder, path)),
  );
  const manifest = readManifest(folder);
  taken.push(
    ...["dev", "test"]
      .filter((name) => name in ownScripts(manifest))
      .map((name) => `a script "${name}"`),
  );
  if (
    manifest.type !== "module" &&
    readdirSync(folder).some((name) => /^(src|lib|.*\.js)$/.test(name))
  ) {
    taken.push('code that "type": "module" would break');
  }
  if (taken.length === 0) return;
  throw new UsageError(
    `Nothing was written: ${folder} already has ${taken.join(", ")}. Name a new folder, as in \`plexus init agents\`.`,
  );
}

/** Writes the files, and returns their paths. Adds to existing ignore files, and keeps an existing README.md, AGENTS.md or .env. */
export function writeProject(folder: string, files: ReadonlyMap<string, string>): string[] {
  return [...files].flatMap(([path, text]) => {
    const file = join(folder, path);
    mkdirSync(dirname(file), { recursive: true });
    if (!existsSync(file)) writeFileSync(file, text, path === ".env" ? { mode: 0o600 } : {});
    // The last matching line counts, so the user's exclusions must follow the template's list.
    else if (path === ".dockerignore")
      writeFileSync(file, `${text}\n${readFileSync(file, "utf8")}`);
    else if (LISTS.has(path)) appendFileSync(file, `\n${text}`);
    else return [];
    return path;
  });
}
