// TypeDoc and API Extractor need the JavaScript compiler API, which TypeScript 7 lacks. This uses its API to the native compiler.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { API, type Project } from "typescript/sync";
import { root } from "../build/layout.ts";

/** A running compiler, and the folder of the files that it was given. */
export interface Compiler extends Disposable {
  readonly project: Project;
  readonly folder: string;
}

/**
 * Starts the compiler on modules that may import `plexus`, as a user's strict project does.
 * @param files the text of each module, by its file name
 * @param from whether `plexus` means the sources, which need no build, or the declarations in `dist`
 */
export function compile(files: Record<string, string>, from: "sources" | "build"): Compiler {
  mkdirSync(join(root, ".cache"), { recursive: true });
  const folder = mkdtempSync(join(root, ".cache", "api-"));
  const config = join(folder, "tsconfig.json");
  const compilerOptions = {
    composite: false,
    declaration: false,
    declarationMap: false,
    noEmit: true,
    noUnusedLocals: false,
    noUnusedParameters: false,
    moduleDetection: "force",
    customConditions: from === "sources" ? ["plexus-source"] : [],
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  writeFileSync(config, JSON.stringify({ extends: "../../tsconfig.base.json", compilerOptions }));
  const api = new API({ cwd: root });
  return {
    folder,
    project: api.createSnapshot({ openProjects: [config] }).getProjects()[0]!,
    [Symbol.dispose]() {
      api.close();
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
