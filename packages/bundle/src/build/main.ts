// Builds the repository's root `dist` folder from the built packages.
import { chmodSync, cpSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { llmsTxt } from "../manual/llms-txt.ts";
import { bundleCode } from "./code.ts";
import { isPacked, manifestOf, root } from "./layout.ts";
import { notices } from "./notices.ts";
import { bundleTypes } from "./types.ts";
import { writeWheel } from "./wheel.ts";

const dist = join(root, "dist");
const data = join(root, "node_modules", "vega-datasets", "data");

rmSync(dist, { recursive: true, force: true });
const bundled = await bundleCode(join(dist, "lib"));
for (const bin of ["plexus.js", "create-plexus.js"]) chmodSync(join(dist, "lib", bin), 0o755);
await bundleTypes(join(dist, "types"));
for (const file of ["sp500-2000.csv", "stocks.csv", "us-employment.csv"]) {
  cpSync(join(data, file), join(dist, "data", file));
}
writeFileSync(join(dist, "NOTICES.md"), notices([...bundled, data]));
cpSync(join(root, "packages", "bundle", "templates"), join(dist, "templates"), { recursive: true });
writeWheel(join(dist, "python"));
writeFileSync(
  join(dist, "llms.txt"),
  llmsTxt(root, (path) => (isPacked(path) ? `../${path}` : undefined)),
);

// The command line finds its version one folder above its code, as in its own package.
const { version } = manifestOf(root);
writeFileSync(join(dist, "package.json"), JSON.stringify({ version, type: "module" }));
