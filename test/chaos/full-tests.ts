import { spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { CAMPAIGNS } from "../suite/campaigns.ts";
import type { Campaign } from "./campaign.ts";

const root = join(import.meta.dirname, "..", "..");

/** The test files that have a full size, one after the other. They have seeds and sizes of their own. */
export const fullTests: Campaign = {
  summary: "the tests of which `npm test` runs a short form or none, at their full size",
  async run() {
    const files = globSync("{packages,test}/**/*.test.ts", {
      cwd: root,
      exclude: ["**/node_modules"],
    }).filter(
      (file) =>
        file in CAMPAIGNS || readFileSync(join(root, file), "utf8").includes('/support/size.ts"'),
    );
    const vitest = join(root, "node_modules", "vitest", "vitest.mjs");
    const child = spawn(process.execPath, [vitest, "run", "--no-file-parallelism", ...files], {
      cwd: root,
      env: { ...process.env, PLEXUS_TEST_FULL: "1" },
      stdio: ["ignore", process.stderr, process.stderr],
    });
    const [code] = (await once(child, "exit")) as [number | null];
    return { ok: code === 0, lines: [`${files.length} files`], figures: { files: files.length } };
  },
};
