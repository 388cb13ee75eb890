import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { sleep, topic } from "@plexus/core";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { backUpMesh } from "../../packages/mesh/src/transport/backup/back-up.ts";
import { restoreMesh } from "../../packages/mesh/src/transport/backup/restore.ts";
import { eraseMesh } from "../../packages/mesh/src/transport/streams/erase-mesh.ts";
import { useMeshes } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";
import { outcome } from "./support/processes.ts";

const meshes = useMeshes();
const Readings = topic("readings", { schema: z.string(), durable: true });
const streams = async () => (await jetstreamManager(await meshes.nats())).streams;
const info = async () => (await streams()).info(`${meshes.name}-evt-readings`);

const publishAsBefore = (keep: string, ...readings: string[]) =>
  openStore(
    meshes,
    "0.9.0",
    `topic-${keep}`,
    (old) => outcome(old.start("meter", keep, ...readings), "published"),
    { movesEvents: true },
  );

test("a topic of 0.9.0 is migrated with its limits", async () => {
  const migrated = { keepMs: 3_600_000, maxBytes: 1e6, deleteUnhandledAfterMs: undefined };
  await publishAsBefore("1h", "a");
  const mesh = await meshes.join();
  expect(await mesh.topics.list()).toMatchObject([{ deleteUnhandledAfterMs: 3_600_000 }]);
  await mesh.publish(Readings, "b");
  expect((await info()).config).toMatchObject({
    discard: "new",
    metadata: { "plexus-makes-room": "true" },
  });
  expect(await mesh.topics.list()).toMatchObject([{ ...migrated, events: 2 }]);
}, 120_000);

test("a backup of such a topic keeps its unhandled events, although they are older than keep by now", async () => {
  const folder = await mkdtemp(join(tmpdir(), "plexus-topic-limits-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const access = { servers: [meshes.broker.url], timeoutMs: 5_000 };
  await publishAsBefore("5s", "a", "b");
  const expiresAt = Date.now() + 5_000;
  await backUpMesh(meshes.name, folder, access);
  await eraseMesh(meshes.name, access);
  await sleep(Math.max(0, expiresAt - Date.now()) + 250);
  await restoreMesh(folder, access);

  const mesh = await meshes.join();
  const seen: string[] = [];
  await mesh.subscribe(Readings, (one) => void seen.push(one), { name: "billing" });
  await mesh.topics.resume(Readings, "billing");
  await expect.poll(() => seen, { timeout: 20_000 }).toEqual(["a", "b"]);
  await expect.poll(async () => (await info()).state.messages, { timeout: 20_000 }).toBe(0);
}, 120_000);
