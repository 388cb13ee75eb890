import { existsSync } from "node:fs";
import { join } from "node:path";
import { root } from "./child.mjs";
import { install } from "./install.mjs";
import { main } from "./main.mjs";
import { build, tools } from "./prepare.mjs";

/* `npm run build`, and what npm runs before it packs this repository or installs it from git. */

await main(async () => {
  if (process.env.PLEXUS_INSTALLING === root) return 0; // the set-up has started npm, and builds afterwards
  if (!existsSync(join(root, "node_modules", "rolldown"))) await install();
  await build(tools());
  return 0;
});
