import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const root = join(import.meta.dirname, "..");

function otherVersions(version: string): string[] {
  const script = `import { otherVersions } from "./scripts/version.mjs";
    console.log(JSON.stringify(otherVersions("${version}")));`;
  const args = ["--input-type=module", "--eval", script];
  return JSON.parse(
    execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" }),
  ) as string[];
}

test("all packages, the lock file, the chart and the pages have one version", () => {
  const { version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    version: string;
  };
  expect(otherVersions(version)).toEqual([]);
  const seen = [
    "package-lock.json",
    "packages/core/package.json",
    "deploy/chart/Chart.yaml",
    "docs/getting-started.md",
  ];
  expect(otherVersions("9.9.9")).toEqual(
    expect.arrayContaining(seen.map((file) => `${file} has ${version}`)),
  );
});
