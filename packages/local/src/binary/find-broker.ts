import { constants } from "node:fs";
import { access } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { assertPosix } from "../processes/platform.ts";
import { bestCached, brokerCache } from "./broker-cache.ts";
import { OLDEST_BROKER, compareVersions } from "@plexus/core";
import { checkBroker, testedVersion } from "./broker-version.ts";
import { fetchFromDebian } from "./fetch-debian.ts";
import { fetchFromImage } from "./fetch-image.ts";
import { fetchRelease, releaseUrl } from "./fetch-release.ts";

/** Where a broker binary came from. */
export type BrokerSource = "env" | "path" | "cache" | "debian" | "release" | "docker";

/** A nats-server on this machine. */
export type BrokerBinary = {
  /** Absolute path of a nats-server that runs on this machine. */
  path: string;
  /** The server's version, which is "2.15.1" or later. */
  version: string;
  source: BrokerSource;
};

/** Where `findBroker` may look. */
export type FindBrokerOptions = {
  /** Whether to download a binary if none is found. Default true. With false, the network is never used. */
  fetch?: boolean;
  /** The sources to try; their order is fixed. Default: all. */
  sources?: readonly BrokerSource[];
  /** The environment from which PLEXUS_NATS_SERVER, PATH and XDG_CACHE_HOME are read. Default `process.env`. */
  env?: NodeJS.ProcessEnv;
  /** URL of a mirror of the official releases, holding `v<version>/<file>`. */
  releaseUrl?: string;
};

type Context = { env: NodeJS.ProcessEnv; cache: string; releaseUrl: string | undefined };
/** Returns the path of a binary from one source, or throws an error that says why the source has none. */
type Locate = (context: Context) => Promise<string>;

const downloads: [BrokerSource, Locate][] = [
  ["debian", ({ cache, env }) => fetchFromDebian(cache, env)],
  ["release", (c) => fetchRelease(c.cache, c.env, c.releaseUrl)],
  ["docker", ({ cache, env }) => fetchFromImage(cache, env)],
];

/**
 * Finds a nats-server ≥ 2.15.1: `PLEXUS_NATS_SERVER`, `nats-server` on PATH, or the per-user cache.
 * If there is none, it downloads the newest tested version: from the Debian mirror that apt uses
 * (signatures verified), the official release (checksum pinned), or the official Docker image.
 * If `PLEXUS_NATS_SERVER` is set and names an unusable file, no other source is tried.
 * @throws Error that lists the sources tried, why each failed, and how to install a binary on this platform
 */
export async function findBroker(options: FindBrokerOptions = {}): Promise<BrokerBinary> {
  assertPosix();
  const env = options.env ?? process.env;
  const cache = brokerCache(env);
  const tried: string[] = [];
  const wanted = (source: BrokerSource) => options.sources?.includes(source) ?? true;

  const attempt = async (source: BrokerSource, locate: Locate) => {
    try {
      const path = await locate({ env, cache, releaseUrl: options.releaseUrl });
      return { path, version: await checkBroker(path, cache), source };
    } catch (error) {
      tried.push(`${source}: ${(error as Error).message}`);
      return undefined;
    }
  };

  const ordered = env["PLEXUS_NATS_SERVER"];
  if (ordered && wanted("env")) {
    const found = await attempt("env", async () => ordered);
    if (found) return found;
    throw failure(
      "PLEXUS_NATS_SERVER names no usable nats-server",
      tried,
      "unset PLEXUS_NATS_SERVER",
    );
  }
  const own = wanted("path") && (await attempt("path", () => findOnPath("nats-server", env)));
  if (own) return own;

  const cached = wanted("cache") && (await attempt("cache", () => bestCached(cache)));
  if (cached) return cached;

  let best: BrokerBinary | undefined;
  const allowed = options.fetch === false ? [] : downloads.filter(([source]) => wanted(source));
  if (allowed.length > 0)
    reportProgress(`fetching nats-server ${testedVersion} into ${cache} (once)`);
  for (const [source, locate] of allowed) {
    const found = await attempt(source, locate);
    if (found?.version === testedVersion) return found;
    // Debian offers only one version. If that is not the tested version, keep it as a fallback and try the remaining sources.
    if (found && (!best || compareVersions(found.version, best.version) > 0)) best = found;
  }
  if (best) {
    reportProgress(`nats-server ${testedVersion} cannot be fetched; using ${best.version}`);
    return best;
  }
  if (options.fetch === false) tried.push("download: not allowed (fetch is false)");
  throw failure("No usable nats-server was found", tried, remedy());
}

/** Reports progress on stderr, because a download takes half a minute and would look like a hang. */
function reportProgress(line: string): void {
  process.stderr.write(`plexus: ${line}\n`);
}

function failure(what: string, tried: string[], command: string): Error {
  const list = tried.map((line) => `  - ${line}`).join("\n");
  return new Error(
    `${what} (${OLDEST_BROKER} or newer is needed). Tried:\n${list}\nFix it with: ${command}`,
  );
}

async function findOnPath(program: string, env: NodeJS.ProcessEnv): Promise<string> {
  const folders = (env["PATH"] ?? "").split(delimiter).filter((folder) => folder !== "");
  folders.push("/usr/local/sbin", "/usr/sbin"); // Debian installs servers in folders that are only on root's PATH
  for (const folder of folders) {
    const path = join(folder, program);
    try {
      // The first executable match wins.
      await access(path, constants.X_OK);
      return path;
    } catch {
      // not in this folder
    }
  }
  throw new Error(`there is no ${program} on PATH`);
}

/** Returns advice on how to install a nats-server where `findBroker` looks. */
function remedy(): string {
  if (process.platform === "darwin") return "brew install nats-server";
  const page = `${releaseUrl.replace(/download$/, "tag")}/v${testedVersion}`;
  return `a nats-server from ${page}, on PATH or named in PLEXUS_NATS_SERVER`;
}
