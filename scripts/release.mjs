import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, relative } from "node:path";
import { parseArgs } from "node:util";
import { PROGRAMS } from "../test/distribution/install/programs.ts";
import { root, run } from "./child.mjs";
import { main } from "./main.mjs";
import { Failure, seconds } from "./say.mjs";
import { isVersion, otherVersions, setVersion } from "./version.mjs";

/* `npm run release`: builds the site, packs the package, and tries the tarball as a user would. It publishes nothing. */

const usage = `usage: npm run release -- [--tag]
       npm run release -- --set-version <version>
  --tag            if all is well, tag the commit as v<version>; nothing is pushed
  --set-version    only write the version wherever it stands`;

const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
const { version } = manifest;
/** What has no business in a package. */
const STRAY = /(^|\/)(\.env[^/]*|\.npmrc|node_modules|[^/]*\.(creds|pem|key|tsbuildinfo))(\/|$)/;

function readOptions() {
  try {
    const [text, flag] = [{ type: "string" }, { type: "boolean" }];
    return parseArgs({ options: { tag: flag, "set-version": text } }).values;
  } catch (error) {
    throw new Failure(`${error.message}\n${usage}`);
  }
}

/** Runs a program, and returns what it has printed. @throws Failure if it fails */
async function output(program, args, options = { cwd: root }) {
  const { code, output: text } = await run(program, args, { ...options, capture: true });
  if (code === 0) return text.trim();
  throw new Failure(`${program} ${args.join(" ")} failed:\n${text.trim()}`);
}

async function step(name, work) {
  const startedMs = performance.now();
  const result = await work();
  console.log(`✓ ${name} (${seconds(startedMs)})`);
  return result;
}

function refuse(problems) {
  if (problems.length > 0) throw new Failure(`not fit for a release:\n  ${problems.join("\n  ")}`);
}

async function expect(printed, wanted) {
  const text = await printed;
  refuse(wanted.test(text) ? [] : [`expected ${wanted}, and got:\n${text}`]);
}

async function checkSources(tag) {
  const problems = otherVersions(version).map((one) => `${one}, not ${version}`);
  const headings = readFileSync(join(root, "CHANGELOG.md"), "utf8").match(/^## \S+/gm) ?? [];
  if (!headings.includes(`## ${version}`)) problems.push(`CHANGELOG.md has no section ${version}`);
  if (tag) {
    if (headings.includes("## Unreleased")) problems.push("CHANGELOG.md has a section Unreleased");
    if (await output("git", ["status", "--porcelain"]))
      problems.push("there are uncommitted changes");
    if (await output("git", ["tag", "--list", `v${version}`]))
      problems.push(`the tag v${version} exists`);
  }
  refuse(problems);
}

async function pack() {
  const folder = join(root, ".cache", "release");
  mkdirSync(folder, { recursive: true });
  await output("npm", ["pack", "--ignore-scripts", "--silent", "--pack-destination", folder]);
  const tarball = join(folder, `plexus-${version}.tgz`);
  const files = (await output("tar", ["-tzf", tarball])).replace(/^package\//gm, "./").split("\n");
  const entries = Object.values(manifest.exports).flatMap((entry) =>
    typeof entry === "string" ? entry : [entry.types, entry.default],
  );
  const needed = [
    ...entries,
    ...Object.values(manifest.bin).map((bin) => `./${bin}`),
    "./LICENSE",
    "./README.md",
    "./CHANGELOG.md",
    "./dist/llms.txt",
  ];
  refuse([
    ...needed.filter((file) => !files.includes(file)).map((file) => `the package lacks ${file}`),
    ...files.filter((file) => STRAY.test(file)).map((file) => `the package has ${file}`),
  ]);
  return tarball;
}

/** Installs the tarball outside of the repository, where no tool of the repository is on PATH. */
async function tryPackage(tarball, scratch) {
  const cwd = join(scratch, "user");
  mkdirSync(cwd);
  const others = process.env.PATH.split(delimiter).filter(
    (folder) => !folder.includes("node_modules"),
  );
  const inherited = Object.entries(process.env).filter(
    ([name]) =>
      !/^(npm_(package|lifecycle|config_local)|INIT_CWD|PLEXUS_(?!NATS_SERVER))/.test(name),
  );
  const env = {
    ...Object.fromEntries(inherited),
    PATH: others.join(delimiter),
    NO_COLOR: "1",
  };
  const user = (program, ...args) => output(program, args, { cwd, env });
  const plexus = (...args) => user("node_modules/.bin/plexus", ...args);

  await step(`it installs on Node.js ${await user("node", "--version")}`, () =>
    user("npm", "install", "--prefix", ".", "--engine-strict", tarball),
  );
  await step("the command tells its version", () =>
    expect(plexus("--version"), new RegExp(`^${RegExp.escape(version)}$`, "m")),
  );
  for (const [name, text] of Object.entries(PROGRAMS)) {
    writeFileSync(join(cwd, name), text);
    await step(`${name} uses the entries on a broker`, () => expect(user("node", name), /^42$/m));
  }
  await step("the demo loses nothing", () =>
    expect(plexus("demo", "--rate=200", "--symbols=2", "--seconds=1", "--json"), /"lost": ?0\b/),
  );
  await step("a project of plexus init passes its test", async () => {
    await plexus("init", "../project", "--no-install");
    await user("npm", "install", "--prefix", "../project", "--omit=dev");
    await expect(user("npm", "test", "--prefix", "../project"), /pass 2\b/);
  });
}

await main(async () => {
  const options = readOptions();
  const { tag, "set-version": next } = options;
  if (next !== undefined) {
    if (!isVersion(next)) throw new Failure(`"${next}" is no version such as 1.2.3 or 1.2.3-rc.1.`);
    setVersion(next);
    console.log(`The version is ${next}. Give CHANGELOG.md a section "## ${next}", and commit.`);
    return 0;
  }
  await step(`version ${version} stands everywhere, and in the changelog`, () => checkSources(tag));
  await step("the site builds, and has no dead link", () =>
    output(process.execPath, [join(root, "site", "main.ts")]),
  );
  const tarball = await step("the package has what it names, and nothing stray", pack);
  const scratch = mkdtempSync(join(tmpdir(), "plexus-release-"));
  try {
    await tryPackage(tarball, scratch);
  } finally {
    rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
  }
  if (tag)
    await output("git", ["tag", "--annotate", `v${version}`, "--message", `Plexus ${version}`]);
  const tagged = tag ? `The commit is tagged v${version}.` : "Nothing was tagged.";
  console.log(`${relative(process.cwd(), tarball)} is ready. ${tagged} Nothing was published.`);
  return 0;
});
