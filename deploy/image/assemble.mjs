import {
  cpSync,
  existsSync,
  globSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { parse } from "acorn";

/*
 * `node assemble.mjs <folder>`, in a workspace that is installed and built: copies what runs into the folder. That is the built
 * packages and, by the lock file, what they depend on; nothing that only builds, tests or measures.
 */

/** Node.js runs no TypeScript inside of node_modules. */
const neverRuns = /\.([cm]?ts|map|md|flow|tsbuildinfo)$/;

/** Folders that libraries publish, and Node.js never loads. */
const ofMakers = /^(?:tests?|docs?|browser|bench|benchmarks|examples)$/;

/** Builds for bundlers, a polyfill for Node.js before 18, and the price list's command and second build. */
const notForNode =
  /(?:@aws-sdk|@smithy)\/[^/]+\/dist-es$|web-streams-polyfill\/dist$|genai-prices\/dist\/(?:cli\.js|index\.cjs)$/;

/** Builds for a browser's script tag, sources beside their build, and the catalogue of the data sets. */
const spare =
  /node_modules\/(?:(?:diff|opossum)\/dist|@ai-sdk\/[^/]+\/src|minisearch\/(?:src|dist\/umd)|bowser\/bundled\.js|@msgpack\/msgpack\/dist\.umd|vega-datasets\/datapackage\.json)$|\.umd\.js$/;

/** CommonJS builds of libraries that Plexus only imports. */
const second =
  /node_modules\/(?:acorn\/dist\/acorn\.js|diff\/libcjs|minisearch\/dist\/cjs|@cfworker\/json-schema\/dist\/commonjs)$/;

const commands = {
  plexus: "packages/cli/dist/main.js",
  trading: "packages/examples/trading/dist/run.js",
};

const [target] = process.argv.slice(2);
if (!existsSync("packages/cli/dist/main.js") || !existsSync("node_modules/zod")) {
  console.error(
    "The workspace is not built. Run `node scripts/setup.mjs` in the repository first.",
  );
  process.exit(1);
}
const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
// The gateway's libraries are nearly as large as all the rest, and agents need none of them.
const needed = new Set();
for (const { link, resolved } of Object.values(packages)) {
  if (resolved === "packages/console") continue; // its libraries are in its finished files
  if (link && (resolved !== "packages/gateway" || process.env.GATEWAY === "1")) need(resolved);
}
for (const [path, { dev, optional, link, resolved }] of Object.entries(packages)) {
  if (path === "" || dev || optional) continue;
  if (link) linkTo(resolved, path);
  else if (path.includes("node_modules")) {
    if (needed.has(path))
      copy(path, (file) => isUsed(file) && !ofMakers.test(relative(path, file)));
  } else {
    if (path !== "packages/console") copy(join(path, "dist"), isUsed);
    copy(join(path, "package.json"), () => true);
  }
}
// The price list, the providers and zod are published with their indentation.
const indented = [
  "packages/**/*.js",
  "node_modules/{@pydantic/*/dist,@ai-sdk/*/dist,zod/v4}/**/*.js",
];
for (const file of globSync(indented, { cwd: target })) keepTokens(join(target, file));
if (process.env.GATEWAY === "1")
  copy("dist/lib/console-site.js", () => true, "packages/console/dist/site.js");
copy("deploy/image", () => true, "image");
// `docker run plexus plexus agents ls`, `docker run plexus trading risk`
for (const [name, file] of Object.entries(commands)) linkTo(file, name);

// With this, scripts in the image import `plexus` as they do in a project, and get the same code as by `@plexus/*`.
const exports = Object.entries(JSON.parse(readFileSync("package.json", "utf8")).exports).map(
  ([name, files]) => [name, files["plexus-source"]?.replace(/src\/(.*)ts$/, "dist/$1js") ?? files],
);
linkTo("packages", "node_modules/plexus/packages");
writeFileSync(
  join(target, "node_modules/plexus/package.json"),
  JSON.stringify({ exports: Object.fromEntries(exports) }),
);

/** Notes a package and what it depends on, found as Node.js finds it. */
function need(path) {
  if (needed.has(path) || packages[path] === undefined) return;
  needed.add(path);
  if (basename(path) === "d3-dsv") return; // only its commands load its dependencies
  const { dependencies, peerDependencies } = packages[path];
  for (const name of Object.keys({ ...dependencies, ...peerDependencies })) {
    let from = path;
    while (from !== "." && !packages[join(from, "node_modules", name)]) from = dirname(from);
    need(join(from, "node_modules", name));
  }
}

function copy(path, filter, to = path) {
  cpSync(path, join(target, to), { recursive: true, filter });
}

/** Removes the comments and the indentation of a built file. Its lines stay where they are, so that stack traces match the build. */
function keepTokens(file) {
  const [source, onToken] = [readFileSync(file, "utf8"), []];
  parse(source, { ecmaVersion: "latest", sourceType: "module", onToken });
  let kept = /^#!.*/.exec(source)?.[0] ?? "";
  let at = kept.length;
  for (const { start, end } of onToken) {
    const gap = source.slice(at, start);
    kept += (gap && (gap.replaceAll(/[^\n]/g, "") || " ")) + source.slice(start, end);
    at = end;
  }
  writeFileSync(file, kept);
}

function isUsed(path) {
  if (notForNode.test(path) || spare.test(path) || second.test(path)) return false;
  if (lstatSync(path).isDirectory()) return basename(path) !== "node_modules";
  return !neverRuns.test(path);
}

/** A relative link, so that the folder may lie anywhere. */
function linkTo(file, name) {
  const link = join(target, name);
  mkdirSync(dirname(link), { recursive: true });
  symlinkSync(relative(dirname(link), join(target, file)), link);
}
