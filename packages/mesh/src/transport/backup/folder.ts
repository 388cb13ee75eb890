import { createHash, hash } from "node:crypto";
import { createReadStream } from "node:fs";
import { mkdir, open, readFile, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { ConsumerConfig, StreamConfig, StreamState } from "@nats-io/jetstream";
import {
  MAX_TEXT_BYTES,
  MeshError,
  isDeeperJson,
  longerThanLimit,
  splitLines,
  tooDeep,
} from "@plexus/core";
import { z } from "zod";
import { newerVersionIn } from "../streams/mesh-version.ts";

const MANIFEST = "backup.json";
/** The format that this release writes, and the newest that it restores. */
const FORMAT = 3;

const isObject = (value: unknown): boolean => typeof value === "object" && value !== null;
const Part = z.object({
  file: z.string().regex(/^\d+-[\w-]+\.(?:snapshot|tail)$/),
  bytes: z.number(),
  sha256: z.string(),
});
const SavedStream = z.object({
  config: z.custom<StreamConfig>(isObject),
  state: z.custom<StreamState>(isObject),
  snapshot: Part,
  /** The files with the messages that the stream stored after its snapshot began. */
  tails: z.array(Part),
  /** The highest sequence of this stream that records elsewhere in the backup may refer to. */
  reach: z.number().optional(),
  /** The last sequence at the backup's instant, if the snapshot has later messages. */
  end: z.number().optional(),
  /** The durable consumers of a topic, each with the sequence up to which it had finished just before the backup's instant. */
  acknowledged: z.array(z.tuple([z.string(), z.number()])).optional(),
  /** The durable consumers that the snapshot lacks, each with the sequence up to which it had finished. */
  consumers: z
    .array(z.object({ config: z.custom<ConsumerConfig>(isObject), floor: z.number() }))
    .optional(),
});
const Manifest = z.object({
  mesh: z.string(),
  began: z.string(),
  ended: z.string(),
  /** Backups of earlier releases have copied each stream as of another time, and lack this. */
  instant: z.object({ at: z.string(), missedIn: z.array(z.string()) }).optional(),
  /** The version of nats-server. */
  server: z.string(),
  streams: z.array(SavedStream),
  inMemory: z.array(z.string()),
});
const TailMessage = z.object({
  subject: z.string(),
  sequence: z.number(),
  /** When the message was stored, in ms since the epoch by the broker's clock. Backups of earlier releases lack this. */
  storedAt: z.number().optional(),
  headers: z.array(z.tuple([z.string(), z.array(z.string())])),
  /** The payload in base64. */
  data: z.string(),
});

/** One line of a tail file: a message that was stored after its stream's snapshot began. */
export type TailMessage = z.infer<typeof TailMessage>;
/** A file of a backup. */
export type Part = z.infer<typeof Part>;
export type SavedStream = z.infer<typeof SavedStream>;
export type Manifest = z.infer<typeof Manifest>;

/** A stream that was restored from its snapshot, with its last sequence at that point. */
export interface Restored extends SavedStream {
  readonly last: number;
}

/** Appends bytes to a backup file. */
export type Write = (bytes: Uint8Array) => Promise<void>;

/** The folder of a backup in progress. It becomes a valid backup once its manifest is written. */
export class NewFolder {
  readonly #path: string;
  readonly #files: string[] = [];

  private constructor(path: string) {
    this.#path = path;
  }

  /** Throws `INVALID_INPUT` unless the folder is new or empty. */
  static async make(path: string): Promise<NewFolder> {
    const found = await mkdir(path, { recursive: true, mode: 0o700 })
      .then(() => readdir(path))
      .catch((cause: Error) => {
        const text = `${path} cannot take a backup: ${cause.message}`;
        throw new MeshError("INVALID_INPUT", text, { cause });
      });
    if (found.length === 0) return new NewFolder(path);
    throw new MeshError("INVALID_INPUT", `${path} is not empty. Give each backup a new folder.`);
  }

  add(stream: string, kind: "snapshot" | "tail", fill: (write: Write) => Promise<void>) {
    const number = String(this.#files.length + 1).padStart(3, "0");
    return this.#write(
      `${number}-${stream.replaceAll(/[^\w-]/g, "_").slice(0, 100)}.${kind}`,
      fill,
    );
  }

  async finish(backup: Manifest): Promise<void> {
    const whole = { format: FORMAT, sha256: hash("sha256", JSON.stringify(backup)), backup };
    await this.#write(MANIFEST, (write) => write(Buffer.from(JSON.stringify(whole, null, 2))));
    await using folder = await open(this.#path);
    await folder.sync();
  }

  /** Deletes the files written so far. */
  async discard(): Promise<void> {
    for (const file of this.#files.toReversed()) await rm(join(this.#path, file), { force: true });
  }

  async #write(file: string, fill: (write: Write) => Promise<void>): Promise<Part> {
    await using handle = await open(join(this.#path, file), "wx", 0o600);
    this.#files.push(file);
    const digest = createHash("sha256");
    let bytes = 0;
    await fill(async (chunk) => {
      digest.update(chunk);
      bytes += chunk.length;
      await handle.appendFile(chunk);
    }).catch(async (error: unknown) => {
      await rm(join(this.#path, file));
      throw error;
    });
    await handle.sync();
    return { file, bytes, sha256: digest.digest("hex") };
  }
}

export function partsOf({ snapshot, tails }: SavedStream): Part[] {
  return [snapshot, ...tails];
}

/** Reads a backup's manifest. Throws `INVALID_INPUT` if it is missing, damaged or newer. */
export async function readManifest(path: string): Promise<Manifest> {
  const found = await stat(join(path, MANIFEST)).catch(() => undefined);
  if (found && found.size > MAX_TEXT_BYTES) throw unusable(path, longerThanLimit(MANIFEST));
  const text = await readFile(join(path, MANIFEST), "utf8").catch(
    async (cause: NodeJS.ErrnoException) => {
      const isFolder = (await stat(path).catch(() => undefined))?.isDirectory();
      const why = isFolder
        ? `it has no ${MANIFEST}, which a backup gets when it is complete`
        : "there is no such folder";
      const absent = cause.code === "ENOENT" || cause.code === "ENOTDIR";
      throw unusable(path, absent ? why : cause.message);
    },
  );
  const whole = Object(jsonIn(path, MANIFEST, text)) as {
    format?: unknown;
    sha256?: unknown;
    backup?: unknown;
  };
  if (typeof whole.format === "number" && whole.format > FORMAT)
    throw unusable(path, "a newer Plexus has made it. Upgrade this one");
  const { data } = Manifest.safeParse(whole.backup);
  if (!data || whole.sha256 !== hash("sha256", JSON.stringify(whole.backup)))
    throw unusable(path, `${MANIFEST} is damaged`);
  const [newer] = data.streams.flatMap(({ config }) => newerVersionIn(config) ?? []);
  if (newer === undefined) return data;
  throw unusable(path, `its mesh has version ${newer}, of a newer Plexus. Upgrade this one`);
}

/** Checks a file's size and checksum. Throws `INVALID_INPUT` if either differs from the manifest. */
export async function verifyPart(
  path: string,
  { file, bytes, sha256 }: Part,
  onRead: (bytes: number) => void,
): Promise<void> {
  const { size } = await stat(join(path, file)).catch((cause: NodeJS.ErrnoException) => {
    throw unusable(path, cause.code === "ENOENT" ? `${file} is missing` : cause.message);
  });
  if (size !== bytes) throw unusable(path, `${file} has ${size} bytes in place of ${bytes}`);
  const digest = createHash("sha256");
  for await (const chunk of createReadStream(join(path, file)) as AsyncIterable<Buffer>) {
    digest.update(chunk);
    onRead(chunk.length);
  }
  if (digest.digest("hex") !== sha256)
    throw unusable(path, `${file} is damaged, as its checksum shows`);
}

/** Yields the messages of a tail file. Throws `INVALID_INPUT` for a line that is too long, nested too deeply, or malformed. */
export async function* readTailFile(
  path: string,
  { file }: Part,
  onRead: (bytes: number) => void,
): AsyncGenerator<TailMessage, void, undefined> {
  const place = (line: number): string => `line ${line} of ${file}`;
  const refusal = (line: number): MeshError => unusable(path, longerThanLimit(place(line)));
  let number = 0;
  for await (const line of splitLines(createReadStream(join(path, file), "utf8"), refusal)) {
    onRead(line.length + 1);
    const { data } = TailMessage.safeParse(jsonIn(path, place(++number), line));
    if (data === undefined) throw unusable(path, `${place(number)} is damaged`);
    yield data;
  }
}

function jsonIn(path: string, what: string, text: string): unknown {
  if (isDeeperJson(text)) throw unusable(path, tooDeep(what).message.replace(/\.$/, ""));
  try {
    return JSON.parse(text);
  } catch {
    throw unusable(path, `${what} is damaged`);
  }
}

function unusable(path: string, why: string): MeshError {
  return new MeshError("INVALID_INPUT", `${path} is no usable backup: ${why}.`);
}
