import { jetstreamManager } from "@nats-io/jetstream";
import { role, sleep, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../test/support/secured.ts";
import { sessionOf } from "../../session-of.ts";
import { IdStore } from "../../transport/stores/id-store.ts";
import { Streams } from "../../transport/streams/streams.ts";
import type { Mesh } from "../../mesh.ts";

const meshes = useMeshes();
const Loans = topic("loans", { schema: z.number(), durable: true });
const WINDOW_MS = 500;

const streamsOf = (mesh: Mesh) => new Streams(sessionOf(mesh).requireOpen().link);
const stored = async (mesh: Mesh, kind = "evt-loans") =>
  (await streamsOf(mesh).info(`${mesh.mesh}-${kind}`))?.state.messages;

/** Lets the broker's own window of duplicates pass. */
async function outwaitWindow(mesh: Mesh): Promise<void> {
  await streamsOf(mesh).update(`${mesh.mesh}-evt-loans`, { duplicate_window: WINDOW_MS * 1e6 });
  await sleep(3 * WINDOW_MS);
}

/** Leaves an id's record as a publisher does that dies before it confirms the id. */
async function announce(mesh: Mesh, id: string): Promise<void> {
  const subject = new IdStore(sessionOf(mesh).requireOpen().link, mesh.mesh).subject("loans", id);
  await (await meshes.nats()).request(subject);
}

test("only stated ids are recorded, and their events keep their place among the others", async () => {
  const mesh = await meshes.join();
  await mesh.publish(Loans, 0);
  expect(await stored(mesh, "ids")).toBeUndefined();
  const publish = (n: number) => mesh.publish(Loans, n, n % 2 ? { id: `loan ${n}` } : {});
  await Promise.all([1, 2, 3, 3, 4].map(publish));
  const seen: number[] = [];
  await (
    await mesh.subscribe(Loans, (n) => void seen.push(n), { from: "all" })
  ).caughtUp;
  expect(seen).toEqual(upTo(5));
  expect(await stored(mesh, "ids")).toBe(2);
});

test("a late repeat is dropped if its event was stored, wherever the first publisher has died", async () => {
  const first = await meshes.join();
  await first.publish(Loans, 1, { id: "confirmed" });
  await first.publish(Loans, 2, { id: "stored" });
  await first.close();
  const admin = await meshes.join();
  await announce(admin, "stored");
  await announce(admin, "never stored");
  await outwaitWindow(admin);
  const mesh = await meshes.join();
  for (const id of ["confirmed", "stored"]) await mesh.publish(Loans, 0, { id });
  expect(await stored(mesh)).toBe(2);
  await mesh.publish(Loans, 3, { id: "never stored" });
  expect(await stored(mesh)).toBe(3);
});

test("an id does not outlive the stream of its event", async () => {
  const mesh = await meshes.join();
  await mesh.publish(Loans, 1, { id: "a" });
  await mesh.close();
  await sleep(10);
  await (await jetstreamManager(await meshes.nats())).streams.delete(`${meshes.name}-evt-loans`);
  const next = await meshes.join();
  await next.publish(Loans, 1, { id: "a" });
  expect(await stored(next)).toBe(1);
});

test("a role that may only publish has its late repeats dropped", async () => {
  await using site = await startSecured([role("bank", { publishes: [Loans] })], { log: silent });
  const bank = await site.join("bank", "bank");
  await bank.publish(Loans, 1, { id: "a" });
  await outwaitWindow(site.admin);
  await bank.publish(Loans, 1, { id: "a" });
  expect(await stored(site.admin)).toBe(1);
});
