import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type pLimit from "p-limit";
import type pMap from "p-map";
import type PQueue from "p-queue";
import { build } from "rolldown";

const folder = join(import.meta.dirname, "../../../.cache/bundled-pools");

/** Bundles and minifies a library, as the build of a server does, so that its stack frames name no package. */
async function bundled<Library>(name: string): Promise<Library> {
  const input = fileURLToPath(import.meta.resolve(name));
  const { output } = await build({
    input,
    platform: "node",
    write: false,
    output: { minify: true },
  });
  const [draft, file] = [join(folder, crypto.randomUUID()), join(folder, `${name}.mjs`)];
  mkdirSync(folder, { recursive: true });
  writeFileSync(draft, output[0].code);
  renameSync(draft, file);
  // `require` bypasses the test runner, which would transform the bundle.
  return (createRequire(file)(file) as { default: Library }).default;
}

export const BUNDLED = {
  pMap: await bundled<typeof pMap>("p-map"),
  pLimit: await bundled<typeof pLimit>("p-limit"),
  PQueue: await bundled<typeof PQueue>("p-queue"),
};
