// Node spends most of a start on finding and linking hundreds of sources. For a run of tests, what the `index.ts` of a library imports
// statically is joined into one file; load-joined.mjs then serves each of those sources as a re-export of it, so each module exists once.
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { dirname, join, relative } from "node:path";
import { pathToFileURL } from "node:url";
import { build, type BuildOptions, type Plugin } from "rolldown";

const UNUSED_MS = 6 * 3_600_000;
/** Libraries of many files, which keep no state that Plexus shares with other importers. */
const INLINED = new Set([
  "pino",
  "prom-client",
  "diff",
  "@msgpack/msgpack",
  "@cfworker/json-schema",
]);
/** V8 then compiles every function at once, so that Node's compile cache holds them all. */
const COMPILE_ALL = "//# allFunctionsCalledOnLoad";
const LOCK_FILE = join(import.meta.dirname, "..", "..", "package-lock.json");

/** Leaves other packages, and what is imported on demand, to Node. */
const staticOnly: Plugin = {
  name: "static-only",
  resolveId(specifier, importer, { kind }) {
    // The NATS clients share the classes of their core, which is joined by itself.
    if (specifier.startsWith("@nats-io/nats-core")) return { id: specifier, external: true };
    if (importer === undefined || importer.includes("/node_modules/")) return undefined;
    if (kind !== "dynamic-import" && INLINED.has(specifier)) return undefined;
    if (!specifier.startsWith(".")) return { id: specifier, external: true };
    if (kind !== "dynamic-import") return undefined;
    return { id: new URL(specifier, pathToFileURL(importer)).href, external: true };
  },
  transform: {
    filter: { code: "import.meta." },
    handler: (code, file) =>
      code
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(file).href))
        .replaceAll("import.meta.filename", JSON.stringify(file))
        .replaceAll("import.meta.dirname", JSON.stringify(dirname(file))),
  },
};

/**
 * Joins what `entry` imports, unless exactly these files have been joined before.
 * @param cache a folder from which the package's dependencies are found
 * @returns the folder of the sources, and that of the result
 */
export function joinPackage(entry: string, cache: string): Promise<[string, string]> {
  const index = fs.realpathSync(entry);
  return once(dirname(index), cache, (scratch, result) => write(index, scratch, result));
}

async function once(
  sources: string,
  cache: string,
  make: (scratch: string, result: string) => Promise<void>,
): Promise<[string, string]> {
  fs.mkdirSync(cache, { recursive: true });
  const result = join(fs.realpathSync(cache), hashOf(sources));
  if (!fs.existsSync(result)) {
    const scratch = fs.mkdtempSync(`${result}-`);
    await make(scratch, result);
    try {
      fs.renameSync(scratch, result);
    } catch (error) {
      if (!fs.existsSync(result)) throw error; // else another run was faster
    }
  }
  fs.utimesSync(result, new Date(), new Date());
  for (const name of fs.readdirSync(cache)) {
    const usedMs = fs.statSync(join(cache, name), { throwIfNoEntry: false })?.mtimeMs ?? Infinity;
    if (usedMs < Date.now() - UNUSED_MS)
      fs.rmSync(join(cache, name), { recursive: true, force: true });
  }
  return [sources, result];
}

function hashOf(sources: string): string {
  const hash = createHash("sha256")
    .update(fs.readFileSync(import.meta.filename))
    .update(fs.readFileSync(LOCK_FILE));
  for (const name of fs.readdirSync(sources, { recursive: true, encoding: "utf8" }).toSorted()) {
    const file = join(sources, name);
    if (/(?<!\.test)\.(?:ts|js|json)$/.test(name)) hash.update(file).update(fs.readFileSync(file));
  }
  return hash.digest("hex").slice(0, 16);
}

/** One other character makes V8 keep, and Node convert, two bytes for each of the file. */
function ascii(code: string): string {
  return code.replaceAll(
    /[\u0080-\uffff]/g,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

async function write(index: string, dir: string, result: string): Promise<void> {
  const options = {
    platform: "node",
    tsconfig: false,
    treeshake: false,
    write: false,
    logLevel: "silent",
    transform: { typescript: { onlyRemoveTypeImports: true } },
    plugins: [staticOnly],
  } satisfies BuildOptions;
  const sources = dirname(index);
  const found = (await build({ ...options, input: index })).output[0].moduleIds;
  const files = new Set([index, ...found.filter((id) => id.startsWith(sources))]);
  const input = Object.fromEntries([...files].map((file, at) => [`m${at}`, file]));
  const { output } = await build({
    ...options,
    input,
    preserveEntrySignatures: "strict",
    output: {
      dir,
      chunkFileNames: "[name]-[hash].mjs",
      postBanner: ({ isEntry }) => (isEntry ? "" : COMPILE_ALL),
      sourcemap: true,
      comments: false,
      keepNames: true,
      codeSplitting: { groups: [{ name: "joined" }] },
    },
  });
  for (const file of output) {
    if (file.type !== "chunk" || !file.isEntry) {
      fs.writeFileSync(
        join(dir, file.fileName),
        file.type === "chunk" ? ascii(file.code) : file.source,
      );
      continue;
    }
    const source = input[file.name]!;
    const facade = join(dir, `${relative(sources, source)}.js`);
    const from = `"${relative(dirname(source), result)}/`;
    fs.mkdirSync(dirname(facade), { recursive: true });
    fs.writeFileSync(facade, file.code.replaceAll('"./', from).replace(/^\/\/# .*/m, ""));
  }
}
