import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { cp, mkdtemp, readFile, readdir, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";
import { MeshError, agent, sleep, state, topic } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../../../../test/support/cli.ts";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { eraseMesh } from "../streams/erase-mesh.ts";
import { backUpMesh } from "./back-up.ts";
import { NewFolder, readManifest, type Manifest } from "./folder.ts";
import type { BackupProgress } from "./progress.ts";
import { restoreMesh, verifyBackup } from "./restore.ts";
import { readTail } from "./tail.ts";
import { BackupConnection } from "./backup-connection.ts";

const t = useMeshes();
const Notes = state("notes", { schema: z.string() });
const Desk = agent("desk", {
  capabilities: { work: { input: z.string(), output: z.string(), durable: true } },
});
let home: string;
beforeAll(async () => void (home = await mkdtemp(join(tmpdir(), "plexus-backup-"))));
afterAll(() => rm(home, { recursive: true, force: true }));

const access = () => ({ servers: [t.broker.url], timeoutMs: 5_000 });
const folder = (name = "backup") => join(home, t.name, name);
const backUp = (options = {}) => backUpMesh(t.name, folder(), access(), options);
const restore = (options = {}) => restoreMesh(folder(), access(), options);
const erase = () => eraseMesh(t.name, access());
const manager = async () => jetstreamManager(await t.nats());
const streams = async () =>
  (await Array.fromAsync((await manager()).streams.names())).filter((one) => one.includes(t.name));

/** A mesh with a state and a queued task, of which no process is left. */
async function store(): Promise<string> {
  const mesh = await t.join();
  await mesh.state(Notes).set("a", "kept");
  const { id } = await mesh.submit(Desk, "work", "queued");
  await mesh.close();
  return id;
}

/** Calls `act` once, when the first bytes of a stream have been written or sent. */
function during(phase: BackupProgress["phase"], stream: string, act: () => void) {
  let before: number | undefined;
  let acted = false;
  return (progress: BackupProgress): void => {
    if (acted || progress.phase !== phase || progress.stream !== stream) return;
    before ??= progress.bytes;
    acted = progress.bytes > before;
    if (acted) act();
  };
}

/** More than the broker sends ahead, so that it comes to what lies behind them only after the first chunk is answered. */
async function pad(subject: (n: number) => string): Promise<void> {
  const nats = await t.nats();
  for (let n = 0; n < 16; n++) await nats.request(subject(n), randomBytes(1_000_000));
}

test("a key that is overwritten while its snapshot is taken is not lost", async () => {
  const mesh = await t.join();
  await mesh.bucket("b").put("first", 0);
  await mesh.close();
  const [nats, key] = [await t.nats(), `$KV.${t.name}-b.`];
  await pad((n) => `${key}pad${n}`);
  const { seq } = (await nats.request(`${key}budget`, "old")).json<{ seq: number }>();
  const condition = headers();
  condition.set("Nats-Expected-Last-Subject-Sequence", String(seq));
  const overwrite = (): void => {
    nats.publish(`${key}other`, "new");
    nats.publish(`${key}budget`, "new", { headers: condition });
  };
  await backUp({ onProgress: during("backup", `KV_${t.name}-b`, overwrite) });
  await erase();
  await restore();
  const query = { last_by_subj: `${key}budget` };
  const found = await (await manager()).streams.getMessage(`KV_${t.name}-b`, query);
  expect(found?.string()).toBe("new");
});

test("the newest messages are read in small batches if the broker allows no large ones", async () => {
  await using broker = await startBroker({
    config: { jetstream: { limits: { max_request_batch: 2 } } },
  });
  await using nats = await connect({ servers: broker.url });
  const { config } = await (
    await jetstreamManager(nats)
  ).streams.add({ name: "notes", subjects: ["note"] });
  for (const text of ["a", "b", "c", "d", "e"]) await nats.request("note", text);
  await using connection = await BackupConnection.open(t.name, {
    ...access(),
    servers: [broker.url],
  });
  let lines = "";
  await readTail(
    connection,
    config,
    0,
    async (bytes) => void (lines += Buffer.from(bytes).toString()),
  );
  expect(lines.match(/(?<="sequence":)\d+/g)).toEqual(["1", "2", "3", "4", "5"]);
});

test("a task that moves in its queue while the snapshot is taken is restored once", async () => {
  const mesh = await t.join();
  const early = await mesh.submit(Desk, "work", "early", { delay: "1h" });
  await pad((n) => `${t.name}.task.pad.${n}`);
  const late = await mesh.submit(Desk, "work", "late", { delay: "1h" });
  await mesh.close();
  const [nats, api, queue] = [await t.nats(), await manager(), `${t.name}-tasks`];
  const queued = (id: string) =>
    api.streams.getMessage(queue, { last_by_subj: `${t.name}.task.*.*.*.*.${id}` });
  const delayed = [(await queued(early.id))!, (await queued(late.id))!];
  const fire = (): void => {
    for (const { subject, header, data } of delayed) {
      nats.publish(header.get("Nats-Schedule-Target"), data);
      nats.publish(`$JS.API.STREAM.PURGE.${queue}`, JSON.stringify({ filter: subject }), {
        reply: "ignored",
      });
    }
  };
  await backUp({ onProgress: during("backup", queue, fire) });
  await erase();
  await restore();
  expect((await api.streams.info(queue)).state.messages).toBe(16 + 2);
  const next = await t.join();
  await next.host(Desk, { work: (text) => text });
  const results = [early, late].map(({ id }) => next.tasks.get(id).result());
  expect(await Promise.all(results)).toEqual(["early", "late"]);
});

test("a recorded effect is not repeated, although the snapshot does not know of the task's delivery", async () => {
  let charged = 0;
  const mesh = await t.join();
  const { promise: recorded, resolve } = Promise.withResolvers<void>();
  await mesh.host(
    Desk,
    {
      async work(_, context) {
        await context.effect("charge", () => `charge ${++charged}`);
        resolve();
        await once(context.signal, "abort");
        throw context.signal.reason;
      },
    },
    { drainTimeout: 10 },
  );
  const { id } = await mesh.submit(Desk, "work", "");
  await recorded;
  await mesh.close();
  const [{ consumers }, queue] = [await manager(), `${t.name}-tasks`];
  for (const { name } of await Array.fromAsync(consumers.list(queue)))
    await consumers.delete(queue, name);
  await backUp();
  await erase();
  await restore();
  const next = await t.join();
  await next.host(Desk, {
    work: (_, context) => context.effect("charge", () => `charge ${++charged}`),
  });
  expect(await next.tasks.get(id).result()).toBe("charge 1");
  expect(charged).toBe(1);
});

test("a named subscription goes on where it was, with the events of the time of the snapshot", async () => {
  const News = topic("news", { schema: z.string(), durable: true });
  const heard: string[] = [];
  const listen = async () => {
    const mesh = await t.join();
    const subscription = await mesh.subscribe(News, (text) => void heard.push(text), {
      name: "desk",
    });
    return { mesh, subscription };
  };
  const { mesh, subscription } = await listen();
  await mesh.publish(News, "heard");
  await expect.poll(() => heard).toEqual(["heard"]);
  await subscription[Symbol.asyncDispose]();
  await mesh.publish(News, "waiting");
  await mesh.close();
  const [nats, stream] = [await t.nats(), `${t.name}-evt-news`];
  const { subject, data } = (await (await manager()).streams.getMessage(stream, { seq: 2 }))!;
  await backUp({ onProgress: during("backup", stream, () => nats.publish(subject, data)) });
  await erase();
  await restore();
  await (await listen()).mesh.publish(News, "new");
  await expect.poll(() => heard.at(-1), { timeout: 30_000 }).toBe("new");
  expect([...new Set(heard)]).toEqual(["heard", "waiting", "new"]);
  expect(heard.filter((text) => text === "heard")).toHaveLength(1);
});

const edit = (name: string, change: (text: string) => string) => async (path: string) =>
  writeFile(join(path, name), change(await readFile(join(path, name), "latin1")), "latin1");

test("a damaged or incomplete backup is refused before the broker is changed", async () => {
  await store();
  await backUp();
  await erase();
  const { file } = (await readManifest(folder())).streams.at(-1)!.snapshot;
  expect((await stat(join(folder(), file))).mode & 0o077).toBe(0);
  const damages: [string, (path: string) => Promise<void>][] = [
    ["there is no such folder", (path) => rm(path, { recursive: true })],
    ["it has no backup.json", (path) => rm(join(path, "backup.json"))],
    ["backup.json is damaged", (path) => truncate(join(path, "backup.json"), 99)],
    ["backup.json is damaged", edit("backup.json", (text) => text.replace("workqueue", "limits"))],
    ["a newer Plexus", edit("backup.json", (text) => text.replace('"format": 3', '"format": 4'))],
    [`${file} is missing`, (path) => rm(join(path, file))],
    [`${file} has 20 bytes in place of`, (path) => truncate(join(path, file), 20)],
    [`${file} is damaged`, edit(file, (text) => `?${text.slice(1)}`)],
  ];
  for (const [index, [why, damage]] of damages.entries()) {
    const copy = folder(`copy-${index}`);
    await cp(folder(), copy, { recursive: true });
    await damage(copy);
    await expect(verifyBackup(copy)).rejects.toThrow(why);
    await expect(restoreMesh(copy, access())).rejects.toThrow(why);
  }
  await expect(restore({ mesh: "other" })).rejects.toThrow("cannot rename a mesh");
  const future = await NewFolder.make(folder("future"));
  await future.finish({ ...(await readManifest(folder())), server: "2.99.0", streams: [] });
  await expect(restoreMesh(folder("future"), access())).rejects.toThrow("Upgrade the broker");
  expect(await streams()).toEqual([]);
});

const refused = async (path: string, why: RegExp): Promise<void> => {
  const refusal = { code: "INVALID_INPUT", message: expect.stringMatching(why) as string };
  await expect(restoreMesh(path, access())).rejects.toMatchObject(refusal);
};

test("a manifest or a line of a tail that is too long or nested too deep is refused by name, before the broker is changed", async () => {
  await store();
  await backUp();
  await erase();
  const manifest = await readManifest(folder());
  const nested = "[".repeat(100_000) + "]".repeat(100_000);
  const sound = `${JSON.stringify({ subject: "a", sequence: 1, headers: [], data: "" })}\n`;
  const mebibyte = Buffer.alloc(2 ** 20, "x");
  const tails: [RegExp, Buffer[]][] = [
    [/line 2 of \S+\.tail is nested more than 100 levels deep/, [Buffer.from(nested)]],
    [/line 2 of \S+\.tail is longer than the limit of 256 MiB/, Array<Buffer>(257).fill(mebibyte)],
    [/line 2 of \S+\.tail is damaged/, [Buffer.from("{}")]],
  ];
  for (const [index, [why, pieces]] of tails.entries()) {
    const copy = await NewFolder.make(folder(`tail-${index}`));
    const snapshot = await copy.add("one", "snapshot", () => Promise.resolve());
    const tail = await copy.add("one", "tail", async (write) => {
      for (const piece of [Buffer.from(sound), ...pieces]) await write(piece);
    });
    await copy.finish({
      ...manifest,
      streams: [{ ...manifest.streams[0]!, snapshot, tails: [tail] }],
    });
    await refused(folder(`tail-${index}`), why);
  }
  await edit("backup.json", (text) => text.replace('"config": {', `$&"deep":${nested},`))(folder());
  await refused(folder(), /backup.json is nested more than 100 levels deep/);
  await truncate(join(folder(), "backup.json"), 257 * 2 ** 20);
  await refused(folder(), /backup.json is longer than the limit of 256 MiB/);
  expect(await streams()).toEqual([]);
});

test("a broker that holds the mesh, or has its processes, is refused; empty streams are not", async () => {
  await store();
  await backUp();
  const live = await t.join();
  await live.state(Notes).set("a", "newer");
  await expect(restore()).rejects.toThrow(`already holds mesh ${t.name}`);
  expect(await live.state(Notes).get("a")).toMatchObject({ value: "newer" });
  await live.close();
  await erase();

  const early = await t.join();
  await early.host(Desk, { work: (text) => text });
  await expect(restore()).rejects.toThrow("are connected to the broker");
  await early.close();
  await expect.poll(() => restore().then(() => "restored")).toBe("restored");
  expect(await (await t.join()).state(Notes).get("a")).toMatchObject({ value: "kept" });
});

test("a restore that was broken off keeps processes out, and can be repeated", async () => {
  const id = await store();
  await pad((n) => `${t.name}.task.pad.${n}`);
  await backUp();
  await erase();
  for (const stream of [`${t.name}-state-notes`, `${t.name}-tasks`]) {
    const broken = new AbortController();
    const onProgress = during("restore", stream, () => broken.abort(new Error("Ctrl-C")));
    await expect(restore({ signal: broken.signal, onProgress })).rejects.toThrow("Ctrl-C");
    await expect(t.join()).rejects.toThrow("its restore was broken off");
  }
  const where = ["--server", t.broker.url, "--monitor", t.broker.monitorUrl, "--mesh", t.name];
  expect((await plexus(["doctor", ...where])).stdout).toMatch(/^problem +restore .*repeat it/m);
  await expect(backUpMesh(t.name, folder("half"), access())).rejects.toThrow("being restored");
  await restore();
  const mesh = await t.join();
  await mesh.host(Desk, { work: (text) => text });
  expect(await mesh.tasks.get(id).result()).toBe("queued");
  expect(await mesh.state(Notes).get("a")).toMatchObject({ value: "kept" });
});

test("a backup takes only its own mesh, overwrites nothing, and leaves no file if it fails", async () => {
  await expect(backUp()).rejects.toThrow("nothing to back up");
  await store();
  await (await t.join({ mesh: `${t.name}-b` })).state(Notes).set("a", "of another");
  await (await t.join()).bucket("quick", { storage: "memory" }).put("a", 1);
  const broken = new AbortController();
  const onProgress = during("backup", `${t.name}-tasks`, () => broken.abort(new Error("Ctrl-C")));
  await expect(backUp({ signal: broken.signal, onProgress })).rejects.toThrow("Ctrl-C");
  expect(await readdir(folder())).toEqual([]);
  const made = await backUp();
  expect(made.streams.map(({ stream }) => stream.split(`${t.name}-`)[1])).toEqual([
    "dead",
    "results",
    "effects",
    "state-notes",
    "tasks",
    "leases",
  ]);
  expect(made.inMemory).toContain(`KV_${t.name}-quick`);
  await expect(backUp()).rejects.toThrow("is not empty");
  expect(await verifyBackup(folder())).toEqual(made);
});

test("a listener that works during the backup continues after the restore, and repeats no event that had ended before", async () => {
  const Numbers = topic("numbers", { schema: z.number(), durable: true, key: () => "one" });
  const Counter = agent("counter", { capabilities: { count: { on: Numbers } } });
  const [before, after]: [number[], number[]] = [[], []];
  const mesh = await t.join();
  await mesh.host(Counter, { count: (n) => sleep(20).then(() => before.push(n)) });
  await Promise.all(upTo(100).map((n) => mesh.publish(Numbers, n)));
  await expect.poll(() => before.length).toBeGreaterThan(5);
  let reached: number | undefined;
  await backUp({
    onProgress({ stream }: BackupProgress) {
      if (stream?.includes("-evt-")) reached ??= before.length;
    },
  });
  await mesh.close();
  await erase();
  await restore();
  // Delete the snapshot's results, as if the backup were older than results are kept.
  const { config, state: saved } = (await readManifest(folder())).streams.find((one) =>
    one.config.name.endsWith("-results"),
  )!;
  await (await manager()).streams.purge(config.name, { seq: saved.last_seq + 1 });
  const restored = await t.join();
  await restored.publish(Numbers, 100);
  await restored.host(Counter, { count: (n) => after.push(n) }, { taskConcurrency: 1 });
  await expect.poll(() => after.at(-1), { timeout: 60_000 }).toBe(100);
  expect(Math.min(...after)).toBeGreaterThanOrEqual(5);
  expect(after).toEqual(expect.arrayContaining(upTo(101).slice(reached)));
  expect(new Set(after).size).toBe(after.length);
});

test("a task that has ended without its acknowledgment keeps its result in a backup that is older than results are kept", async () => {
  const [nats, { streams: broker }] = [await t.nats(), await manager()];
  const results = `${t.name}-results`;
  const mesh = await t.join();
  const host = await mesh.host(Desk, { work: (text) => text });
  const submit = (key: string) => mesh.submit(Desk, "work", key, { key });
  const [ended, acknowledged] = [await submit("ended"), await submit("acknowledged")];
  await Promise.all([ended.result(), acknowledged.result()]);
  await host.drain();
  // Queue the first task again, and store its result after it.
  const subject = `${t.name}.done.${ended.id}`;
  const { data } = (await broker.getMessage(results, { last_by_subj: subject }))!;
  await broker.purge(results, { filter: subject });
  await submit("ended");
  await nats.request(subject, data);
  await mesh.close();
  await backUp();
  await erase();
  const file = join(folder(), "backup.json");
  const whole = JSON.parse(await readFile(file, "utf8")) as { backup: Manifest; sha256: string };
  const { config } = whole.backup.streams.find((one) => one.config.name === results)!;
  Object.assign(config, { max_age: 8e9, duplicate_window: 1e9 });
  whole.sha256 = hash("sha256", JSON.stringify(whole.backup));
  await writeFile(file, JSON.stringify(whole));
  await sleep(8_000);

  // The other streams of a real backup take long enough for the broker to delete what has expired.
  const never = new Int32Array(new SharedArrayBuffer(4));
  const linger = () => void Atomics.wait(never, 0, 0, 2_000);
  await restore({ onProgress: during("restore", `${t.name}-tasks`, linger) });
  const kept = async () => (await broker.info(results, { subjects_filter: ">" })).state.subjects;
  await expect.poll(kept).toEqual({ [subject]: 1 });
  expect((await broker.info(results)).config.max_age).toBe(8e9);
});

test("an event that fails for good during the backup keeps its dead letter", async () => {
  const Numbers = topic("numbers", { schema: z.number(), durable: true });
  const Counter = agent("counter", { capabilities: { count: { on: Numbers } } });
  const [mesh, started, failure] = [await t.join(), gate(), gate()];
  const count = async () => {
    started.open();
    await failure.opened;
    throw new MeshError("INVALID_INPUT", "Closed.");
  };
  await mesh.host(Counter, { count });
  await mesh.publish(Numbers, 1);
  await started.opened;
  await pad((n) => `${t.name}.task.pad.${n}`);
  await backUp({ onProgress: during("backup", `${t.name}-tasks`, () => failure.open()) });
  await mesh.close();
  await erase();
  await restore();
  const restored = await t.join();
  await restored.host(Counter, { count });
  await expect.poll(() => restored.tasks.deadLetters.list()).toHaveLength(1);
});

test("a restore removes the age that earlier releases gave to dead letters", async () => {
  await store();
  const all = (await manager()).streams;
  await all.update(`${t.name}-dead`, { max_age: 14 * 86_400e9 });
  await backUp();
  await erase();
  await restore();
  expect((await all.info(`${t.name}-dead`)).config.max_age).toBe(0);
});
