import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { PATIENTLY, failingKinds } from "./kinds.ts";

const meshes = useMeshes();
const TIMEOUT_MS = 500;

const Clock = agent("clock", {
  capabilities: { left: { input: z.void(), output: z.number(), idempotent: true } },
});

test("code that a finished handler has left running no longer has its deadline", async () => {
  const mesh = await meshes.join();
  await mesh.host(Clock, { left: (_, { timeLeftMs }) => timeLeftMs! });
  const failures = await failingKinds(async (kind) => {
    let late: Promise<unknown> | undefined;
    const look = async () => ({
      leftMs: await mesh.get(Clock).left(),
      boundsModelCalls: mesh.handling() !== undefined,
    });
    const handler = async () =>
      void (late ??= sleep(TIMEOUT_MS + 100)
        .then(look)
        .catch(String));
    await kind.host(mesh, handler, { timeout: TIMEOUT_MS });
    await kind.send(mesh, 1);
    await vi.waitUntil(() => late !== undefined, PATIENTLY);
    const isLong = expect.toSatisfy((ms: number) => ms > 10 * TIMEOUT_MS);
    expect(await late).toEqual({ leftMs: isLong, boundsModelCalls: false });
  });
  expect(failures).toEqual({});
});
