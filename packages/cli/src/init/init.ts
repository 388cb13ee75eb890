import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { delimiter, join, resolve } from "node:path";
import { Command, Option } from "commander";
import { NotInstalled } from "../terminal/exit-codes.ts";
import { note, print, printJson } from "../terminal/output.ts";
import { projectManifest, readManifest } from "./manifest.ts";
import { ownPackage, vendor } from "./own-package.ts";
import { assertRoom, writeProject } from "./project.ts";
import { TEMPLATES, firstCommands, templateFiles } from "./template.ts";

interface InitOptions {
  readonly template: keyof typeof TEMPLATES;
  readonly install: boolean;
  readonly json?: boolean;
}

/** `plexus init` */
export function initCommand(): Command {
  const templates = Object.entries(TEMPLATES).map(([name, what]) => `  ${name.padEnd(10)}${what}`);
  return new Command("init")
    .description("create a project of your own")
    .argument("[folder]", "where; it is created if need be", ".")
    .addOption(
      new Option("--template <name>", "what to begin with")
        .choices(Object.keys(TEMPLATES))
        .default("desk"),
    )
    .option("--no-install", "do not run npm install")
    .option("--json", "machine-readable output")
    .addHelpText("after", `\nTemplates:\n${templates.join("\n")}`)
    .action(init);
}

function init(given: string, { template, install, json }: InitOptions): void {
  const [folder, own] = [resolve(given), ownPackage()];
  const files = templateFiles(join(own, "dist", "templates"), template);
  assertRoom(folder, files);
  const found = readManifest(folder);
  const source = found.dependencies?.["plexus"];
  const manifest = projectManifest(folder, found, {
    plexus: source === undefined || source.includes("file:") ? vendor(own, folder) : source,
    zod: readManifest(own).peerDependencies!["zod"]!,
    node: hasCurrentNode() ? undefined : "^24",
  });
  const written = writeProject(folder, files);
  writeFileSync(join(folder, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  if (install) installIn(folder);
  if (json) return printJson({ folder, template, files: written });
  const steps = [
    ...(folder === process.cwd() ? [] : [`cd ${shellWord(given)}`]),
    ...(install ? [] : ["npm install"]),
    "npm run dev",
  ];
  print(`Created ${folder}: ${TEMPLATES[template]}.\n\nStart it:\n  ${steps.join("\n  ")}`);
  print(`\nThen, in a second terminal in that folder:\n  ${firstCommands(files).join("\n  ")}`);
  print("\nRead contracts.ts first, then agents/. `npm test` runs them on a broker of their own.");
}

function installIn(folder: string): void {
  note("installing packages");
  const args = ["install", "--prefix", folder, "--no-audit", "--no-fund", "--loglevel=error"];
  if (spawnSync("npm", args, { cwd: folder, stdio: ["ignore", "ignore", "inherit"] }).status === 0)
    return;
  throw new NotInstalled(
    `The project is written, but \`npm install\` has failed. Run it again in ${folder}.`,
  );
}

/** True if the machine's own Node.js runs the programs of the manual, which use `await using`. */
function hasCurrentNode(): boolean {
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  const PATH = folders.filter((folder) => !folder.includes("node_modules")).join(delimiter);
  const { stdout } = spawnSync("node", ["--version"], {
    env: { ...process.env, PATH },
    encoding: "utf8",
  });
  return Number(/\d+/.exec(stdout)?.[0]) >= 24;
}

function shellWord(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
