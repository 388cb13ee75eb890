import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { assertPosix } from "@plexus/local";
import { Command, Option } from "commander";
import { NotInstalled } from "../terminal/exit-codes.ts";
import { note, print, printJson, shellWord } from "../terminal/output.ts";
import { adaptToManager, managerFor, type Manager } from "./manager.ts";
import { projectManifest, readManifest } from "./manifest.ts";
import { ownPackage, vendor } from "./own-package.ts";
import { assertNoOverwrite, writeProject } from "./project.ts";
import { PAGE_PACKAGES, TEMPLATES, firstCommands, hasPage, templateFiles } from "./template.ts";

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
    .argument("[folder]", "the project's folder, which is created if needed", ".")
    .addOption(
      new Option("--template <name>", "what to begin with")
        .choices(Object.keys(TEMPLATES))
        .default("desk"),
    )
    .option("--no-install", "do not install the packages")
    .option("--json", "machine-readable output")
    .addHelpText(
      "after",
      `\nThe project uses the package manager that calls this command: npm, pnpm, yarn or bun.\n\nTemplates:\n${templates.join("\n")}`,
    )
    .action(init);
}

function init(given: string, { template, install, json }: InitOptions): void {
  assertPosix();
  const [folder, own] = [resolve(given), ownPackage()];
  const texts = templateFiles(own, template);
  assertNoOverwrite(folder, texts);
  const manager = managerFor(folder);
  const files = new Map([
    ...[...texts].map(([path, text]) => [path, adaptToManager(manager, text)] as const),
    ...Object.entries(manager.files ?? {}),
  ]);
  const found = readManifest(folder);
  const source = found.dependencies?.["plexus"];
  const needs = {
    plexus: source === undefined || isOnThisMachine(source) ? vendor(own, folder) : source,
    zod: readManifest(own).peerDependencies!["zod"]!,
    others: hasPage(files) ? PAGE_PACKAGES : {},
  };
  const manifest = projectManifest(folder, found, needs, manager.tsc);
  const written = writeProject(folder, files);
  writeFileSync(join(folder, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
  if (install) installIn(folder, manager);
  if (json) return printJson({ folder, template, files: written, packageManager: manager.name });
  const steps = [
    ...(folder === process.cwd() ? [] : [`cd ${shellWord(given)}`]),
    ...(install ? [] : [`${manager.name} install`]),
    `${manager.name} run dev`,
  ];
  const test = adaptToManager(manager, "npm test");
  print(`Created ${folder}: ${TEMPLATES[template]}.\n\nStart it:\n  ${steps.join("\n  ")}`);
  if (hasPage(files)) print("\nOpen the chat at the address that it prints. It needs no key.");
  print(`\nThen, in a second terminal in that folder:\n  ${firstCommands(files).join("\n  ")}`);
  const first = files.has("assistant.ts") ? "assistant.ts" : "contracts.ts";
  const order =
    template === "python" ? "service/desk.py first, then mesh.ts" : `${first} first, then agents/`;
  print(`\nRead ${order}. \`${test}\` runs them on a broker of their own.`);
}

/** Whether a dependency is a local path. Bun and Yarn write the path of a tarball without `file:`. */
function isOnThisMachine(source: string): boolean {
  return /file:|^[./]/.test(source);
}

function installIn(folder: string, { name, install }: Manager): void {
  note(`installing packages with ${name}`);
  // Capture the output, and show it only on failure. Some managers write their errors to standard output.
  const { status, output, error } = spawnSync(name, install, {
    cwd: folder,
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
    maxBuffer: Infinity,
  });
  if (status === 0) return;
  for (const line of (error?.message ?? output.join("")).trim().split("\n")) note(line);
  throw new NotInstalled(
    `The project is written, but \`${name} install\` has failed. Run it again in ${folder}.`,
  );
}
