import { readFileSync, statSync } from "node:fs";
import module, { type ResolveFnOutput, type ResolveHookSync } from "node:module";
import { dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { createPathsMatcher, getTsconfig, type TsConfigResult } from "get-tsconfig";
import { compiled, type Compiled } from "./compile-module.ts";

const EXTENSIONS = [".ts", ".tsx", ".mts", ".js", ".jsx", ".mjs", ".json"];

const configs = new Map<string, TsConfigResult | null>();
/** By path. `text` is kept because `plexus dev` loads a file again after it has changed. */
const modules = new Map<string, Compiled & { readonly text: string }>();
const aliases = new Set<string>();
let isResolving = false;
let isLoading = false;

/**
 * Lets this process import modules that were written for a bundler, such as that of Next.js. Node's own resolution comes first, so an
 * import that works without these rules finds the same file.
 */
export function importLikeBundler(): void {
  if (!isResolving) module.registerHooks({ resolve });
  isResolving = true;
}

/** Whether a specifier has been resolved through a tsconfig.json, as `@/lib/tools` is. */
export function isAlias(specifier: string): boolean {
  return aliases.has(specifier);
}

function isProjectFile(url: string): boolean {
  return url.startsWith("file:") && !url.includes("/node_modules/");
}

const resolve: ResolveHookSync = (specifier, context, next) => {
  // This package throws unless a bundler replaces it, and Next.js does not even need it installed.
  if (specifier === "server-only") return next("node:process", context);
  if (new Set(context.conditions).has("require")) return next(specifier, context);
  const { parentURL = "" } = context;
  let found: ResolveFnOutput;
  try {
    found = next(specifier, context);
  } catch (error) {
    // Node's error has the URL that it has tried, also for a file in a package, such as `next/headers`.
    const { url } = error as { url?: string };
    const paths = url ? [fileURLToPath(url)] : aliased(specifier, parentURL);
    const file = paths.flatMap(completions).find(isFile);
    if (file === undefined) throw error;
    if (!url) aliases.add(specifier);
    found = next(pathToFileURL(file).href, context);
  }
  if (found.url.endsWith(".json"))
    return { ...found, importAttributes: { type: "json", ...context.importAttributes } };
  return isProjectFile(found.url) ? prepared(found) : found;
};

/** The paths that `paths` and `baseUrl` of the importer's project give to a specifier. */
function aliased(specifier: string, parentURL: string): string[] {
  const config = isProjectFile(parentURL) ? configOf(fileURLToPath(parentURL)) : null;
  return (config && createPathsMatcher(config)?.(specifier)) ?? [];
}

function completions(path: string): string[] {
  const stems = [path.replace(/\.m?jsx?$/, ""), join(path, "index")];
  return [path, ...stems.flatMap((stem) => EXTENSIONS.map((extension) => stem + extension))];
}

/** False also for a text that is no valid path. */
export function isFile(path: string): boolean {
  try {
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/** Declares a file with `import` or `export` an ES module whatever its package.json says, and compiles it if Node cannot run it. */
function prepared(found: ResolveFnOutput): ResolveFnOutput {
  const file = fileURLToPath(found.url);
  if (!/\.(?:m?ts|[jt]sx|js)$/.test(file) || found.format === "module" || !isFile(file))
    return found;
  if (found.format === "module-typescript" && isVerbatim(file)) return found;
  const text = readFileSync(file, "utf8");
  if (modules.get(file)?.text !== text)
    modules.set(file, { text, ...compiled(file, text, isVerbatim(file), isBundled(file)) });
  const { isModule, source } = modules.get(file)!;
  if (source !== undefined) loadCompiled();
  return isModule
    ? { ...found, format: file.endsWith(".js") ? "module" : "module-typescript" }
    : found;
}

/** Registers the hook only when a module needs it, because with a `load` hook some versions of Node load CommonJS packages differently. */
function loadCompiled(): void {
  if (isLoading) return;
  isLoading = true;
  module.registerHooks({
    load(url, context, next) {
      const source = isProjectFile(url) ? modules.get(fileURLToPath(url))?.source : undefined;
      return source === undefined
        ? next(url, context)
        : { format: "module", source, shortCircuit: true };
    },
  });
}

/** Whether a file marks its imports of types with `type`, as Node demands. */
function isVerbatim(file: string): boolean {
  const found = configOf(file);
  return found === null || found.config.compilerOptions?.verbatimModuleSyntax === true;
}

function isBundled(file: string): boolean {
  return configOf(file)?.config.compilerOptions?.moduleResolution?.toLowerCase() === "bundler";
}

function configOf(file: string): TsConfigResult | null {
  const folder = dirname(file);
  if (!configs.has(folder)) {
    try {
      configs.set(folder, getTsconfig(folder) ?? getTsconfig(folder, "jsconfig.json"));
    } catch (error) {
      // The file may extend a development dependency that is not installed here.
      process.emitWarning(
        `The tsconfig.json for ${folder} is not used: ${(error as Error).message}`,
      );
      configs.set(folder, null);
    }
  }
  return configs.get(folder) ?? null;
}
