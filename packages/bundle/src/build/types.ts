import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path/posix";
import { LIBRARIES, isExternal, root } from "./layout.ts";

const IMPORT = /(^(?:import|export) .*from |^import |import\()"([^"]+)"/gm;
/** What the types need, whatever the user's tsconfig.json lists. */
const REFERENCES = `/// <reference types="node" />
/// <reference lib="es2024" />
/// <reference lib="esnext.disposable" />
`;

/** Copies the declarations that programs can reach, with `@plexus/*` turned into relative paths. */
export function copyTypes(dir: string): void {
  const entries = Object.values(LIBRARIES);
  const files = new Set(entries);
  for (const file of files) {
    const text = readFileSync(join(root, "packages", `${file}.d.ts`), "utf8")
      .replace(/^\/\/# sourceMappingURL=.*/m, "")
      .replaceAll(IMPORT, (whole, before: string, specifier: string) => {
        if (isExternal(specifier)) return whole;
        const target = targetOf(specifier, file);
        files.add(target);
        return `${before}"./${relative(dirname(placeOf(file)), placeOf(target))}.js"`;
      });
    const path = join(dir, `${placeOf(file)}.d.ts`);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, entries.includes(file) ? REFERENCES + text : text);
  }
}

function targetOf(specifier: string, file: string): string {
  if (specifier.startsWith(".")) return join(dirname(file), specifier.replace(/\.[jt]s$/, ""));
  if (specifier.startsWith("@plexus/")) return `${specifier.slice("@plexus/".length)}/dist/index`;
  if (specifier === "prom-client") return "../node_modules/prom-client/index"; // bundled, and part of the API
  throw new Error(`The types of ${file} need ${specifier}, on which the package does not depend.`);
}

function placeOf(file: string): string {
  return file.replace("/dist/", "/").replace("../node_modules/", "");
}
