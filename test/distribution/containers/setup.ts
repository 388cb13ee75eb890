import { mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { getContainerRuntimeClient } from "testcontainers";
import type { TestProject } from "vitest/node";
import { IMAGES, buildImages, type Images } from "./images.ts";
import { removeLeftovers } from "./leftovers.ts";

declare module "vitest" {
  interface ProvidedContext {
    /** Undefined: there is no engine, and the tests with containers are skipped. */
    images: Images | undefined;
    /** A file that appears when they are built: empty, or with the reason why they are not. */
    outcome: string | undefined;
  }
}

/** Runs before all tests, and begins to build what those with containers run. built.ts waits for it. */
export default async function setup(project: TestProject) {
  process.env["TESTCONTAINERS_RYUK_DISABLED"] = "true"; // it would have to be pulled; leftovers.ts does its work
  const reason = await whyNot();
  if (reason !== undefined) {
    if (process.env["CI"]) throw new Error(reason);
    console.warn(`\nTests with containers are skipped: ${reason}\n`);
    return undefined;
  }
  await removeLeftovers();
  const folder = await mkdtemp(join(tmpdir(), "plexus-images-"));
  const outcome = join(folder, "outcome");
  project.provide("images", IMAGES);
  project.provide("outcome", outcome);
  const building = buildImages()
    .then(() => "", String)
    .then((failure) => writeFile(`${outcome}.new`, failure))
    .then(() => rename(`${outcome}.new`, outcome));
  return () => building.then(() => rm(folder, { recursive: true }));
}

async function whyNot(): Promise<string | undefined> {
  if (process.platform !== "linux")
    return "their images are made of this machine's programs, so it takes Linux.";
  try {
    await getContainerRuntimeClient();
    return undefined;
  } catch {
    return "no Docker engine answers. Start one (`systemctl start docker`), or run `npm test -- --all` as root on Debian, which offers to.";
  }
}
