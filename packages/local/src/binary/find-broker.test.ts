import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, utimes, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { compareVersions } from "@plexus/core";
import { checkBroker, testedVersion } from "./broker-version.ts";
import { startBroker } from "../broker/broker.ts";
import { fetchRelease, releaseName } from "./fetch-release.ts";
import { type BrokerSource, findBroker, type FindBrokerOptions } from "./find-broker.ts";

const isDebian =
  existsSync("/etc/os-release") && /^ID=debian$/m.test(readFileSync("/etc/os-release", "utf8"));
let directory: string;
let servers: Server[] = [];

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "plexus-test-"));
});
afterEach(async () => {
  for (const server of servers) server.close();
  servers = [];
  await rm(directory, { recursive: true });
});

/** Writes a program that answers `--version` like nats-server of that version. */
async function fakeServer(name: string, version: string): Promise<string> {
  const path = join(directory, name);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, `#!/bin/sh\necho "nats-server: v${version}"\n`, { mode: 0o755 });
  return path;
}

/** Searches only the given sources, with a cache and a PATH of the test's own. */
function find(sources: BrokerSource[], options: FindBrokerOptions = {}) {
  const env = {
    PATH: join(directory, "bin"),
    XDG_CACHE_HOME: join(directory, "cache"),
    ...options.env,
  };
  return findBroker({ ...options, sources, env });
}

const cacheFolder = () => join(directory, "cache", "plexus", "nats-server");

test("PLEXUS_NATS_SERVER goes before anything else", async () => {
  const path = await fakeServer("mine", "2.99.1");
  const found = await findBroker({ env: { PLEXUS_NATS_SERVER: path, XDG_CACHE_HOME: directory } });
  expect(found).toEqual({ path, version: "2.99.1", source: "env" });
});

test("a PLEXUS_NATS_SERVER that is too old, broken or missing is an error that says so", async () => {
  const attempt = (path: string) =>
    findBroker({ env: { PLEXUS_NATS_SERVER: path, XDG_CACHE_HOME: directory } });
  const old = await fakeServer("old", "2.15.0");
  await expect(attempt(old)).rejects.toThrow(
    `- env: ${old} is version 2.15.0, older than 2.15.1\nFix it with: unset PLEXUS_NATS_SERVER`,
  );
  const failing = join(directory, "failing");
  await writeFile(failing, "#!/bin/sh\necho no luck >&2; exit 1\n", { mode: 0o755 });
  await expect(attempt(failing)).rejects.toThrow(/env: does not run: .*failing: no luck/);
  const other = join(directory, "other");
  await writeFile(other, "#!/bin/sh\necho some other program\n", { mode: 0o755 });
  await expect(attempt(other)).rejects.toThrow(/other is no nats-server/);
  await expect(attempt(join(directory, "none"))).rejects.toThrow(/none does not exist/);
});

test("when nothing serves, the error lists each source, its reason and one command", async () => {
  await fakeServer("bin/nats-server", "2.9.0");
  const failure = await find(["path", "cache"], { fetch: false }).then(
    () => "found one",
    (error: Error) => error.message,
  );
  expect(failure).toContain(
    `- path: ${join(directory, "bin", "nats-server")} is version 2.9.0, older than 2.15.1`,
  );
  expect(failure).toContain(`- cache: ${cacheFolder()} holds no nats-server`);
  expect(failure).toContain("- download: not allowed (fetch is false)");
  expect(failure).toMatch(/\nFix it with: \S+/);
});

const cached = (version: string) =>
  fakeServer(join("cache", "plexus", "nats-server", version, "nats-server"), version);

test("a nats-server on PATH goes before the cache, unless it is too old", async () => {
  const inCache = await cached(testedVersion);
  const path = await fakeServer("bin/nats-server", "2.20.0");
  expect(await find(["path", "cache"])).toMatchObject({ path, source: "path" });
  await fakeServer("bin/nats-server", "2.9.0");
  expect(await find(["path", "cache"])).toMatchObject({ path: inCache, source: "cache" });
});

test("of the cached versions the tested one is used, or else the newest", async () => {
  await Promise.all(["2.9.0", "2.14.2", "2.40.0"].map(cached));
  expect(await find(["cache"])).toMatchObject({ version: "2.40.0" });
  const path = await cached(testedVersion);
  expect(await find(["cache"])).toEqual({ path, version: testedVersion, source: "cache" });
});

test("native Windows is told to use WSL", async () => {
  using _ = vi.spyOn(process, "platform", "get").mockReturnValue("win32");
  await expect(find(["path"])).rejects.toThrow(/not on native Windows.*WSL/);
  await expect(startBroker({ binary: await fakeServer("own", "2.15.1") })).rejects.toThrow("WSL");
});

test("a file that was checked is not run again, one that changed is", async () => {
  const path = await fakeServer("server", "2.16.0");
  const cache = join(directory, "cache");
  const time = new Date(1_700_000_000_000);
  await utimes(path, time, time);
  expect(await checkBroker(path, cache)).toBe("2.16.0");
  await fakeServer("server", "2.17.0");
  await utimes(path, time, time); // same size; with the old time back it passes for the same file
  expect(await checkBroker(path, cache)).toBe("2.16.0");
  await utimes(path, new Date(), new Date());
  expect(await checkBroker(path, cache)).toBe("2.17.0");
});

test("versions compare by number", () => {
  expect(compareVersions("2.9.25", "2.14.0")).toBeLessThan(0);
  expect(compareVersions("2.14.0", "2.14.0")).toBe(0);
  expect(compareVersions("3.0.0-RC.1", "2.14.9")).toBeGreaterThan(0);
});

/** Serves a release archive with a stand-in server, and the given checksum file. */
async function serveRelease(sums: (sha256: string, archive: string) => string): Promise<string> {
  const name = releaseName();
  await fakeServer(join("release", name, "nats-server"), testedVersion);
  execFileSync("tar", [
    "-czf",
    join(directory, "a.tar.gz"),
    "-C",
    join(directory, "release"),
    name,
  ]);
  const archive = await readFile(join(directory, "a.tar.gz"));
  const sha256 = createHash("sha256").update(archive).digest("hex");
  const files: Record<string, string | Buffer> = {
    [`/v${testedVersion}/SHA256SUMS`]: sums(sha256, `${name}.tar.gz`),
    [`/v${testedVersion}/${name}.tar.gz`]: archive,
  };
  const server = createServer((request, response) => {
    const body = files[request.url ?? ""];
    response.writeHead(body === undefined ? 404 : 200).end(body);
  });
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("a release archive is fetched, verified and unpacked into the cache", async () => {
  const releaseUrl = await serveRelease(
    (sha256, archive) => `${"0".repeat(64)}  x\n${sha256}  ${archive}\n`,
  );
  const path = await fetchRelease(cacheFolder(), process.env, releaseUrl, {});
  expect(await find(["cache"])).toEqual({ path, version: testedVersion, source: "cache" });
  expect(await readdir(cacheFolder())).toEqual([testedVersion, "checked.json"]);
});

test("a release whose archive and SHA256SUMS were both swapped is refused", async () => {
  const releaseUrl = await serveRelease((sha256, archive) => `${sha256}  ${archive}\n`);
  await expect(
    find(["release"], { releaseUrl, env: { PATH: process.env["PATH"] } }),
  ).rejects.toThrow(/release: .* has the wrong checksum/);
  expect(await readdir(cacheFolder())).toEqual([]);
});

test("a release archive with another checksum is refused and leaves nothing in the cache", async () => {
  const releaseUrl = await serveRelease((_, archive) => `${"1".repeat(64)}  ${archive}\n`);
  await expect(find(["release"], { releaseUrl })).rejects.toThrow(
    /release: .* has the wrong checksum/,
  );
  expect(await readdir(cacheFolder())).toEqual([]);
});

test("a release without a checksum for the archive, or that cannot be reached, is refused", async () => {
  const releaseUrl = await serveRelease(() => "");
  await expect(find(["release"], { releaseUrl })).rejects.toThrow(
    /SHA256SUMS does not list nats-server-v/,
  );
  const wrong = { releaseUrl: `${releaseUrl}/nowhere` };
  await expect(find(["release"], wrong)).rejects.toThrow(
    /nowhere\/v[\d.]+\/SHA256SUMS answered 404/,
  );
  const closed = { releaseUrl: "http://127.0.0.1:9" };
  await expect(find(["release"], closed)).rejects.toThrow(/cannot be reached/);
});

/** Writes a shell script onto the test's PATH. */
async function standIn(name: string, script: string): Promise<FindBrokerOptions> {
  await mkdir(join(directory, "bin"), { recursive: true });
  await writeFile(join(directory, "bin", name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { env: { PATH: `${join(directory, "bin")}:${process.env["PATH"]}` } };
}

const dockerCalls = () => readFile(join(directory, "calls"), "utf8").catch(() => "");

/** A docker whose image has the tested version, or whose engine does not answer. */
async function docker(answers: boolean): Promise<FindBrokerOptions> {
  const binary = await fakeServer("image/nats-server", testedVersion);
  const work = `case $1 in create) echo c0ffee ;; cp) cp ${binary} "$3" ;; esac`;
  return standIn(
    "docker",
    `echo "$1 $2" >> ${join(directory, "calls")}\n${answers ? work : "exit 1"}`,
  );
}

describe.runIf(process.platform === "linux")("with stand-ins for docker and apt", () => {
  test("the binary is copied out of the Docker image and the container removed", async () => {
    const found = await find(["docker"], await docker(true));
    expect(found).toMatchObject({ version: testedVersion, source: "docker" });
    expect(await dockerCalls()).toBe(
      `version --format\ncreate nats:${testedVersion}\ncp c0ffee:/nats-server\nrm c0ffee\n`,
    );
  });

  test("a cached binary that is too old is replaced, unless nothing may be fetched", async () => {
    await cached("2.14.0");
    const options = await docker(true);
    const next = (fetch: boolean) => find(["cache", "docker"], { ...options, fetch });
    await expect(next(false)).rejects.toThrow("is version 2.14.0, older than 2.15.1");
    expect(await next(true)).toMatchObject({ version: testedVersion, source: "docker" });
    expect(await next(true)).toMatchObject({ version: testedVersion, source: "cache" });
  });

  test("another version from Debian serves only if the tested one cannot be had", async () => {
    await fakeServer("deb/usr/sbin/nats-server", "2.31.0");
    await standIn("dpkg", `cp -r ${join(directory, "deb")} "$3"`);
    await standIn(
      "apt-get",
      `case "$*" in indextargets*) echo "file:/none/|main|sid|Debian|Debian" ;; *download*) : > a.deb ;; esac`,
    );
    const sources: BrokerSource[] = ["debian", "docker"];
    expect(await find(sources, await docker(false))).toMatchObject({
      version: "2.31.0",
      source: "debian",
    });
    expect(await find(sources, await docker(true))).toMatchObject({ version: testedVersion });
  });
});

test.runIf(isDebian)(
  "the Debian mirror is found on a machine that has never run apt-get update",
  async () => {
    const [lists, sources, settings] = ["lists", "sources.list", "apt.conf"].map((name) =>
      join(directory, name),
    );
    await mkdir(lists!);
    await writeFile(
      sources!,
      `deb file:${directory}/other stable main\ndeb file:${directory}/debian stable main\n`,
    );
    await writeFile(
      settings!,
      `Dir::State::lists "${lists}"; Dir::Etc::sourcelist "${sources}"; Dir::Etc::sourceparts "-";`,
    );
    const env = { PATH: process.env["PATH"], APT_CONFIG: settings };
    // The mirror is an empty folder: what counts is that apt is sent there.
    await expect(find(["debian"], { env })).rejects.toThrow(`file:${directory}/debian sid`);
  },
);

test("a machine without apt-get and docker gets that as the reason", async () => {
  await expect(find(["debian", "docker"])).rejects.toThrow(
    /- debian: apt-get: not installed\n {2}- docker: (docker: not installed|the image holds)/,
  );
});

// Needs the network, so only on request.
test.runIf(process.env["PLEXUS_TEST_DOWNLOADS"])(
  "Debian's package runs out of the cache, without being installed",
  { timeout: 120_000 },
  async () => {
    const { path, source } = await find(["debian"], { env: { PATH: process.env["PATH"] } });
    expect(source).toBe("debian");
    const kept = join(directory, "nats-server");
    await cp(path, kept);
    await using broker = await startBroker({ binary: kept });
    expect((await fetch(`${broker.monitorUrl}/healthz`)).status).toBe(200);
  },
);
