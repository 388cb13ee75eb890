import { existsSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import type { Assistant } from "@plexus/assistant";
import { loadModule } from "../arguments/load-module.ts";
import { assertFile } from "../arguments/read-text.ts";
import { findMeshFile } from "../dev/mesh-file.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import type { ReplayOptions } from "./options.ts";

const FILE_NAMES = ["assistant.ts", "assistant.mts", "assistant.js", "assistant.mjs"];

/**
 * Loads the assistant definition to test. It does not search the modules of the mesh file, because loading one starts a host. Returns
 * undefined if each turn's recorded definition is to be replayed with another model.
 */
export async function workingCopy(
  name: string,
  { definition, recorded, model, meshFile = findMeshFile() }: ReplayOptions,
): Promise<
  | { readonly path: string; readonly assistant: Assistant; readonly definitions: Assistant[] }
  | undefined
> {
  if (recorded) return undefined;
  const folder = relative(".", meshFile ? dirname(meshFile) : ".");
  const path = definition ?? FILE_NAMES.map((one) => join(folder, one)).find(existsSync);
  if (path === undefined) {
    if (model !== undefined) return undefined;
    throw new UsageError(
      `Name a candidate: --definition <module> that exports assistant ${name}, or --model <name>.`,
    );
  }
  await assertFile(path);
  const all = Object.values(await loadModule(path)).filter(isAssistant);
  const assistant = all.find((one) => one.name === name);
  if (assistant) return { path, assistant, definitions: all };
  const others = all.length > 0 ? ` It exports ${all.map((one) => one.name).join(", ")}.` : "";
  throw new UsageError(
    `${path} exports no assistant ${name}.${others} Give --definition <module>, or --recorded with --model.`,
  );
}

function isAssistant(value: unknown): value is Assistant {
  return (Object(value) as Partial<Assistant>).kind === "assistant";
}
