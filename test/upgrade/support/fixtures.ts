// A test states how a release writes its fixture, but normally only reads the committed file.
// With PLEXUS_WRITE_FIXTURES=1, it builds the release and writes the file first, if that is missing.
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import type { Role } from "@plexus/core";
import { startBroker, type BrokerOptions } from "@plexus/testing";
import { onTestFinished } from "vitest";
import type { TestMeshes } from "../../support/mesh.ts";
import { OldRelease, oldPlexus } from "./old-release.ts";
import type { Place } from "./processes.ts";
import type { Release } from "./releases.ts";
import { loadStore, saveStore } from "./store.ts";

/** The contents of a folder by their paths, with one character for each byte. */
export type Files = Record<string, string>;

const SMALLEST = { params: { [constants.ZSTD_c_compressionLevel]: 19 } };

/** Reads the JSON value that `write` has once returned. */
export async function fixture<T>(release: Release, name: string, write: () => Promise<T>) {
  const file = join(import.meta.dirname, "..", "fixtures", release, `${name}.json.zst`);
  if (!fs.existsSync(file)) {
    if (process.env["PLEXUS_WRITE_FIXTURES"] !== "1")
      throw new Error(`${file} is missing. Run this test with PLEXUS_WRITE_FIXTURES=1.`);
    const json = JSON.stringify(await write());
    fs.mkdirSync(dirname(file), { recursive: true });
    fs.writeFileSync(file, zstdCompressSync(json, SMALLEST));
  }
  return JSON.parse(zstdDecompressSync(fs.readFileSync(file)).toString()) as T;
}

/**
 * Makes the test's mesh the one that `write` has left when the release's programs were killed.
 * Resolves with what `write` has returned.
 */
export async function openStore<Notes>(
  meshes: TestMeshes,
  release: Release,
  name: string,
  write: (old: OldRelease) => Promise<Notes>,
  { movesEvents, ...options }: BrokerOptions & { movesEvents?: true } = {},
): Promise<Notes> {
  const mesh = `${name}-${release.replaceAll(".", "-")}`;
  const { notes, store } = await fixture(release, name, async () => {
    await using broker = await startBroker(options);
    await using old = await OldRelease.open(release, { broker, name: mesh });
    const written = await write(old);
    await old.kill();
    return { notes: written, store: await saveStore(mesh, accessTo(broker)) };
  });
  await loadStore(mesh, accessTo(meshes.broker), store, movesEvents);
  meshes.rename(mesh);
  return notes;
}

/** A secured mesh whose keys are in a temporary folder. */
export interface SecuredPlace extends Place {
  /** The folder of `plexus auth`. */
  readonly dir: string;
  /** The file of credentials of `admin`, or of the user that has the name of its role. */
  readonly creds: (user: string) => string;
}

/** Like {@link openStore}, with the keys, credentials and broker of the release's `plexus auth`. */
export async function openSecuredStore<Notes>(
  release: Release,
  name: string,
  rolesOf: (old: OldRelease) => Role[],
  write: (old: OldRelease, place: SecuredPlace) => Promise<Notes>,
) {
  const { notes, store, files, home } = await fixture(release, name, async () => {
    const folder = temporaryFolder();
    const auth = (...args: string[]) =>
      oldPlexus(release, "auth", ...args, "--dir", join(folder, "auth"));
    await using declaring = await OldRelease.open(release);
    const roles = rolesOf(declaring);
    fs.writeFileSync(join(folder, "roles.mjs"), `export default ${JSON.stringify(roles)};`);
    await auth("init", join(folder, "roles.mjs"), "--resolver-dir", join(folder, "accounts"));
    const place = await startSecuredBroker(folder);
    await auth("push", "--server", place.broker.url);
    for (const role of roles) await auth("issue", role.name, "--role", role.name, "--ttl", "never");
    await using old = await OldRelease.open(release, place);
    const written = await write(old, place);
    await old.kill();
    const saved = await saveStore(place.name, accessTo(place.broker, place.creds("admin")));
    return { notes: written, store: saved, files: readFiles(folder), home: folder };
  });
  const folder = writeFiles(files);
  const config = join(folder, "auth", "broker.conf");
  fs.writeFileSync(config, fs.readFileSync(config, "utf8").replaceAll(home, folder));
  const place = await startSecuredBroker(folder);
  await loadStore(place.name, accessTo(place.broker, place.creds("admin")), store);
  return { ...place, notes };
}

async function startSecuredBroker(folder: string) {
  const dir = join(folder, "auth");
  const broker = await startBroker({ config: fs.readFileSync(join(dir, "broker.conf"), "utf8") });
  onTestFinished(async () => broker[Symbol.asyncDispose]());
  const creds = (user: string) => join(dir, "creds", `${user}.creds`);
  return { broker, name: "plexus", dir, creds };
}

function accessTo({ url }: Place["broker"], creds?: string) {
  return { servers: [url], timeoutMs: 10_000, ...(creds && { creds }) };
}

export function readFiles(folder: string): Files {
  const found = fs.readdirSync(folder, { recursive: true, withFileTypes: true });
  const paths = found.filter((one) => one.isFile()).map((one) => join(one.parentPath, one.name));
  return Object.fromEntries(
    paths.map((path) => [relative(folder, path), fs.readFileSync(path, "latin1")]),
  );
}

/** Returns the temporary folder into which it has written the files. */
export function writeFiles(files: Files): string {
  const folder = temporaryFolder();
  for (const [path, contents] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, path)), { recursive: true, mode: 0o700 });
    fs.writeFileSync(join(folder, path), contents, { encoding: "latin1", mode: 0o600 });
  }
  return folder;
}

export function temporaryFolder(): string {
  const folder = fs.mkdtempDisposableSync(join(tmpdir(), "plexus-fixture-"));
  onTestFinished(() => folder.remove());
  return folder.path;
}
