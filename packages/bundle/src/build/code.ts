import { copyFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { join } from "node:path";
import { site } from "@plexus/console/site";
import { build, type Plugin } from "rolldown";
import { LIBRARIES, PROGRAMS, isExternal, root } from "./layout.ts";
import { RUNTIME_CHUNKS } from "./runtime-chunks.ts";

const entries: Record<string, string> = { ...LIBRARIES, ...PROGRAMS };
const REQUIRE = "bundled-require.js";
/** The entry point for browsers. It omits the `require` shim, because browser bundlers reject the Node.js module that the shim names. */
const FOR_BROWSERS = "assistant-browser";
/** The modules of that entry. Their libraries are bundled, so that the entry is one file that imports nothing. */
const IN_BROWSERS = /assistant\/dist\/web\/page\//;

/** Rewrites `import.meta.resolve` calls for other packages, so that they resolve within the bundle. */
const relocate: Plugin = {
  name: "relocate",
  transform: {
    filter: { code: "import.meta.resolve(" },
    handler: (code) =>
      code
        // Emit a plain `import()`, which the bundler of an application can follow.
        .replace(/import\(\w+\(import\.meta\.resolve\(("@plexus\/.+?")\)\)\)/, "import($1)")
        .replace('import.meta.resolve("vega-datasets")', "import.meta.url") // `../data` is right from both locations
        .replaceAll(/import\.meta\.resolve\("@plexus\/(.+?)"\)/g, (_, path: string) => {
          const name = path === "core" || path === "mesh" ? "index" : path.replace("/", "-");
          if (!(name in entries)) throw new Error(`@plexus/${path} is no entry of the bundle.`);
          return `import.meta.resolve("./${name}.js")`;
        }),
  },
};

/** Replaces the code that builds the console with its prebuilt files. */
const prebuilt = (files: Record<string, string>): Plugin => ({
  name: "prebuilt",
  load: {
    filter: { id: /console\/dist\/site\.js$/ },
    handler: () => `export const site = async () => (${JSON.stringify({ files })});`,
  },
});

/** Gives bundled CommonJS Node's modules without `createRequire(import.meta.url)`, which fails in an application's CommonJS bundle. */
const requiredBuiltins: Plugin = {
  name: "required-builtins",
  resolveId: (specifier, _, { kind }) =>
    kind === "require-call" && isBuiltin(specifier) ? `\0builtin:${specifier}` : undefined,
  load: {
    // oxlint-disable-next-line no-control-regex
    filter: { id: /^\0builtin:/ },
    handler: (id) =>
      `module.exports = process.getBuiltinModule("${id.replace("\0builtin:", "")}");`,
  },
};

/**
 * Bundles the built packages, without the root's dependencies. Entries share chunks, so each class exists once. Functions keep their names,
 * so stack traces stay readable.
 * @returns the source files that the bundle contains
 */
export async function bundleCode(dir: string): Promise<string[]> {
  const files = Object.entries(entries).map(
    ([name, file]) => [name, join(root, "packages", `${file}.js`)] as const,
  );
  const pages = await site();
  const { output } = await build({
    cwd: root,
    input: Object.fromEntries(files),
    platform: "node",
    tsconfig: false,
    external: (specifier, importer = "") => isExternal(specifier) && !IN_BROWSERS.test(importer),
    plugins: [prebuilt(pages.files), relocate, requiredBuiltins],
    // A dependency is loaded only by the chunks that use it.
    treeshake: { moduleSideEffects: [{ external: true, sideEffects: false }] },
    checks: { pluginTimings: false },
    output: {
      dir,
      format: "esm",
      codeSplitting: { groups: RUNTIME_CHUNKS },
      comments: { jsdoc: false },
      postBanner: ({ isEntry, name }) =>
        isEntry && name in LIBRARIES && name !== FOR_BROWSERS ? `import "./${REQUIRE}";` : "",
      // V8 keeps a file's text in memory, at twice the size if one character is beyond Latin-1.
      minify: {
        compress: false,
        mangle: false,
        codegen: { removeWhitespace: false, asciiOnly: true },
      },
    },
  });
  copyFileSync(join(import.meta.dirname, "..", REQUIRE), join(dir, REQUIRE));
  return output
    .flatMap((file) => (file.type === "chunk" ? file.moduleIds : []))
    .concat(pages.modules);
}
