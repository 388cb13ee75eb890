// Runs before each test file, and builds the releases that the file names. A build blocks the worker for many seconds. In the middle of a
// test, that would silence the proxies, model servers and meshes that live in the worker, and the test's other processes would time out.
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";

const source = readFileSync(expect.getState().testPath!, "utf8");
if (/\/released-build\.ts"|(?:"\.|\/upgrade)\/processes\.ts"/.test(source)) {
  const { buildReleases, hasRelease, releasedBuild, releasesNamedIn } =
    await import("../upgrade/released-build.ts");
  const releases = releasesNamedIn(source);
  buildReleases(releases);
  if (hasRelease) await joinLibraries(releases.map((commit) => releasedBuild(commit)));
}

/** Joins the libraries of these builds for the file's processes, if the run joins today's. */
async function joinLibraries(builds: readonly string[]): Promise<void> {
  const joined = JSON.parse(process.env["JOINED_SOURCES"] ?? "[]") as [string, string][];
  if (joined.length === 0) return;
  const { joinPackage } = await import("./join.ts");
  for (const cwd of builds)
    for (const name of globSync("packages/{core,mesh,llm,workflow,assistant}", { cwd }))
      joined.push(await joinPackage(join(cwd, name, "dist/index.js"), join(cwd, name, ".cache")));
  vi.stubEnv("JOINED_SOURCES", JSON.stringify(joined));
}
