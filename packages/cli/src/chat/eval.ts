import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { testFileOf } from "@plexus/assistant";
import type { Command } from "commander";
import {
  countArgument,
  inspectMesh,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, plural, print, printJson, shellWord } from "../terminal/output.ts";

interface EvalOptions extends MeshOptions {
  readonly as?: string;
  readonly tenant?: string;
  readonly definition: string;
  readonly out?: string;
  readonly turns?: number;
  readonly judge?: string;
}

const FOLDER = "test";
const HELP = `
Example: plexus eval support order-4711 --as customer-17

The file has one test for each answer, and runs with node --test and with vitest. Its tests call
the real model, and answer its tool calls with the recorded results. It holds the customer's words.

With --json: one object {"file", "tests", "omitted"}.`;

/** `plexus eval` */
export function evalCommand(): Command {
  return meshCommand("eval", "turn a conversation into a test")
    .argument("<assistant>", "its name", nameArgument)
    .argument("<conversation>", "its id, as plexus conversations lists it")
    .option("--as <user>", "the user whose conversation it is")
    .option("--tenant <name>", "the tenant whose conversation it is")
    .option("--definition <module>", "the module that exports the assistant", "assistant.ts")
    .option("--out <file>", `where the test is written (default: a new file in ${FOLDER}/)`)
    .option("--turns <n>", "test so many of the last answers (default: 10)", countArgument)
    .option("--judge <model>", "a model that checks the meaning of the answers")
    .addHelpText("after", HELP)
    .action(write);
}

async function write(assistant: string, id: string, options: EvalOptions): Promise<void> {
  const { as: user, tenant, out, turns, judge } = options;
  if (!existsSync(options.definition)) {
    const text = `There is no file ${options.definition}. Name the module that exports assistant ${assistant} with --definition.`;
    throw new UsageError(text);
  }
  const module = specifier(out === undefined ? FOLDER : dirname(out), options.definition);
  const { name, source, tests, omitted } = await inspectMesh(options, (mesh) =>
    testFileOf(mesh, assistant, { id, user, tenant }, { module, turns, judge }),
  );
  const file = out ?? join(FOLDER, name);
  await mkdir(dirname(file), { recursive: true });
  await writeFile(file, source, { flag: "wx" }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "EEXIST") throw error;
    throw new UsageError(`${file} exists already. Delete it, or name another file with --out.`);
  });
  if (options.json) return printJson({ file, tests, omitted });
  print(`Wrote ${plural(tests, "test")}. Run: node --test ${shellWord(file)}`);
  if (omitted > 0) note(`The first ${omitted} answers have no test: raise --turns.`);
  note("The file holds the customer's words. Remove personal data before you commit it.");
}

/** The specifier by which a file in `folder` imports `module`. It is a URL, in which `%`, `#` and `?` have a meaning. */
function specifier(folder: string, module: string): string {
  const path = relative(resolve(folder), resolve(module));
  if (isAbsolute(path)) return pathToFileURL(path).href; // on another drive
  const url = path.replaceAll(sep, "/").replaceAll(/[%#?]/g, encodeURIComponent);
  return url.startsWith("../") ? url : `./${url}`;
}
