import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { build, type Plugin } from "rolldown";
import { dts } from "rolldown-plugin-dts";
import { LIBRARIES, isExternal, root } from "./layout.ts";

/** The libraries that the declarations need, regardless of the user's tsconfig.json. */
const REFERENCES = `/// <reference types="node" />
/// <reference lib="es2024" />
/// <reference lib="esnext.disposable" />
`;

const declarationOf = (file: string): string => join(root, "packages", `${file}.d.ts`);

/** Finds the built declarations, and refuses those of a library that users do not have. */
const built: Plugin = {
  name: "built",
  resolveId: {
    order: "pre",
    handler(specifier, importer) {
      if (importer === undefined) return specifier;
      if (specifier.startsWith("."))
        return join(dirname(importer), specifier.replace(/(?:\.[jt]s)?$/, ".d.ts"));
      if (specifier.startsWith("@plexus/"))
        return fileURLToPath(import.meta.resolve(specifier)).replace(/\.js$/, ".d.ts");
      throw new Error(
        `The types of ${importer} need ${specifier}, on which the package does not depend.`,
      );
    },
  },
};

/** Bundles the declarations that programs can reach. Entries share chunks, so each class is one type. */
export async function bundleTypes(dir: string): Promise<void> {
  await build({
    cwd: root,
    input: Object.fromEntries(
      Object.entries(LIBRARIES).map(([name, file]) => [name, declarationOf(file)]),
    ),
    tsconfig: false,
    external: isExternal,
    plugins: [built, dts({ dtsOnly: true, generator: "oxc", tsconfig: false })],
    checks: { pluginTimings: false },
    output: { dir, format: "esm", postBanner: REFERENCES, minifyInternalExports: false },
  });
}
