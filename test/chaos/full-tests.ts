import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { CAMPAIGNS } from "../suite/campaigns.ts";
import { startProcess } from "../support/processes.ts";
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
    const command = [process.execPath, vitest, "run", "--no-file-parallelism", ...files];
    const { code } = await startProcess(command, {
      cwd: root,
      env: { ...process.env, PLEXUS_TEST_FULL: "1" },
      stdout: process.stderr.fd,
      stderr: process.stderr.fd,
    }).exited;
    return { ok: code === 0, lines: [`${files.length} files`], figures: { files: files.length } };
  },
};
