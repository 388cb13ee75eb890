import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdir, readFile, rename, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { OLDEST_BROKER, isSupportedBroker } from "@plexus/core";
import { run } from "../processes/run.ts";

/** The newest nats-server that the tests have run on, and the one that is downloaded. Its checksums are in fetch-release.ts. */
export const testedVersion = "2.15.1";

type Checked = Record<string, { size: number; mtimeMs: number; version: string }>;

/**
 * Checks that a file is a recent enough nats-server. The version is cached by the file's size and modification time, so later checks take a
 * millisecond.
 * @returns the version, such as "2.15.1"
 * @throws Error that says what is wrong with the file
 */
export async function checkBroker(path: string, cache: string): Promise<string> {
  const found = await stat(path).catch(() => undefined);
  if (found === undefined) throw new Error(`${path} does not exist`);
  const { size, mtimeMs } = found;
  const record = join(cache, "checked.json");
  const checked = await readChecked(record);
  let known = checked[path];

  if (known?.size !== size || known.mtimeMs !== mtimeMs) {
    known = { size, mtimeMs, version: await readVersion(path) };
    await writeChecked(record, { ...checked, [path]: known });
  }
  if (!isSupportedBroker(known.version)) {
    throw new Error(`${path} is version ${known.version}, older than ${OLDEST_BROKER}`);
  }
  return known.version;
}

/** @throws Error if the file's SHA-256 differs from `expected` (in hex). */
export async function verifySha256(path: string, expected: string): Promise<void> {
  const hash = createHash("sha256");
  await pipeline(createReadStream(path), hash);
  const actual = hash.digest("hex");
  if (actual !== expected) {
    throw new Error(`${path} has the wrong checksum: SHA-256 is ${actual}, must be ${expected}`);
  }
}

/** Runs the binary with `--version`, and returns the version. @throws Error if the output is not that of nats-server */
export async function readVersion(path: string): Promise<string> {
  let output: string;
  try {
    output = await run(path, ["--version"], { timeoutMs: 10_000 });
  } catch (error) {
    throw new Error(`does not run: ${(error as Error).message}`, { cause: error });
  }
  const version = /nats-server: v(\d+\.\d+\.\d+\S*)/.exec(output)?.[1];
  if (version === undefined) {
    throw new Error(`${path} is no nats-server: --version printed "${output.trim().slice(0, 80)}"`);
  }
  return version;
}

async function readChecked(record: string): Promise<Checked> {
  try {
    return JSON.parse(await readFile(record, "utf8")) as Checked;
  } catch {
    return {}; // first use, or unreadable: check again
  }
}

async function writeChecked(record: string, checked: Checked): Promise<void> {
  try {
    await mkdir(dirname(record), { recursive: true });
    const temporary = `${record}.${process.pid}.${Math.random().toString(36).slice(2)}`;
    await writeFile(temporary, JSON.stringify(checked));
    await rename(temporary, record); // processes that check at the same time never see half a file
  } catch {
    // Ignore a failed write: without the cached version, the next check only takes longer.
  }
}
