import { chmod, mkdir, mkdtemp, readdir, rename, rm } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { compareVersions } from "@plexus/core";
import { readVersion, testedVersion } from "./broker-version.ts";

/** The per-user cache of broker binaries: `<cache>/<version>/nats-server`. */
export function brokerCache(env: NodeJS.ProcessEnv): string {
  return join(env["XDG_CACHE_HOME"] || join(homedir(), ".cache"), "plexus", "nats-server");
}

/** Path of the cached binary of the tested version, or else of the newest. @throws Error when there is none */
export async function bestCached(cache: string): Promise<string> {
  const entries = await readdir(cache).catch(() => []);
  const versions = entries.filter((name) => /^\d+\./.test(name)).toSorted(compareVersions);
  const best = versions.find((version) => version === testedVersion) ?? versions.at(-1);
  if (best === undefined) throw new Error(`${cache} holds no nats-server`);
  return join(cache, best, "nats-server");
}

/**
 * Adds a binary to the cache. `unpack` must put the binary into the given scratch directory and return its path. Several processes may do
 * this at the same time.
 * @returns the binary's path in the cache
 */
export async function addToCache(
  cache: string,
  unpack: (scratch: string) => Promise<string>,
): Promise<string> {
  await mkdir(cache, { recursive: true });
  const scratch = await mkdtemp(join(cache, "fetch-"));
  try {
    const binary = await unpack(scratch);
    await chmod(binary, 0o755);
    const home = join(cache, await readVersion(binary));
    await mkdir(home, { recursive: true });
    const path = join(home, "nats-server");
    await rename(binary, path);
    return path;
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}
