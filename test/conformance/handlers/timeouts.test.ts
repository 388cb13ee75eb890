// Of the five kinds, only tasks and listeners have a time limit.
import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, useMeshes } from "../../support/mesh.ts";
import { KINDS, PATIENTLY, failingKinds, porter, type Handler } from "./kinds.ts";

const meshes = useMeshes();
const TIMED = ["task", "listener"] as const;
/** The handler's own submissions count toward it, and the first one creates its child's queue. */
const TIMEOUT_MS = 4_000;
const options = { timeout: TIMEOUT_MS, drainTimeout: 1 };

const Child = agent("child", {
  capabilities: { nap: { input: z.number(), output: z.void(), durable: true } },
});

/** Submits a task that no host takes. */
const awaitForever = async (mesh: Mesh) => (await mesh.submit(Child, "nap", 0)).result();

test("a timeout pauses while the handler only waits for a child, and then runs on", async () => {
  const mesh = await meshes.join();
  await mesh.host(Child, { nap: () => sleep(1.2 * TIMEOUT_MS) });
  const failures = await failingKinds(async (kind) => {
    const seen: unknown[] = [];
    const handler: Handler = async (_piece, context) => {
      const { signal } = context;
      if (seen.push("began") > 1) return;
      await mesh.get(Child).nap(0);
      await context.effect("nap", () => mesh.get(Child).nap(1));
      seen.push(signal.aborted, await fired(signal));
    };
    await kind.host(mesh, handler, options);
    await kind.send(mesh, 1);
    await vi.waitUntil(() => seen.length > 1, PATIENTLY);
    expect(seen.slice(0, 3)).toMatchObject(["began", false, { code: "TIMEOUT" }]);
  }, TIMED);
  expect(failures).toEqual({});
});

test("a timeout runs while an effect hangs beside the wait for a child", async () => {
  const mesh = await meshes.join();
  const failures = await failingKinds(async (kind) => {
    let reason: unknown;
    const handler: Handler = async (_piece, context) => {
      if (reason) return;
      const hang = async () => void (reason = await fired(context.signal));
      await Promise.all([awaitForever(mesh), sleep(200).then(() => context.effect("hang", hang))]);
    };
    await kind.host(mesh, handler, options);
    await kind.send(mesh, 1);
    await vi.waitFor(() => expect(reason).toMatchObject({ code: "TIMEOUT" }), PATIENTLY);
  }, TIMED);
  expect(failures).toEqual({});
});

test("a deadline ends the wait for a child", async () => {
  const mesh = await meshes.join();
  await KINDS.task.host(mesh, () => awaitForever(mesh), options);
  const task = await mesh.submit(porter(), "run", 1, { deadline: 2 * TIMEOUT_MS });
  await expect(task.result()).rejects.toMatchObject({ code: "TIMEOUT", retryable: false });
});
