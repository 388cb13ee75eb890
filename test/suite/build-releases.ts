// Runs before each test file, and builds the releases that the file names. A build blocks the worker for many seconds. In the middle of a
// test, that would silence the proxies, model servers and meshes that live in the worker, and the test's other processes would time out.
import { readFileSync } from "node:fs";
import { expect } from "vitest";

const source = readFileSync(expect.getState().testPath!, "utf8");
if (/\/released-build\.ts"|(?:"\.|\/upgrade)\/processes\.ts"/.test(source)) {
  const { buildReleases, releasesNamedIn } = await import("../upgrade/released-build.ts");
  buildReleases(releasesNamedIn(source));
}
