import { MeshError, agent, currentWork } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { fired, useMeshes } from "../../support/mesh.ts";
import { PATIENTLY, failingKinds, type Handler } from "./kinds.ts";

const meshes = useMeshes();
const fault = () => new MeshError("AGENT_FAILED", "Not yet.", { retryable: true });

const Clerk = agent("clerk", {
  capabilities: { ping: { input: z.void(), output: z.void(), idempotent: true } },
});

test("the attempt's number survives a deploy", async () => {
  const failures = await failingKinds(async (kind) => {
    const attempts: number[] = [];
    const handler: Handler = async (_, { signal }) => {
      const count = attempts.push(currentWork().execution!.attempt);
      if (count < 3) throw fault();
      if (count === 3) throw await fired(signal);
    };
    const mesh = await meshes.join();
    const host = await kind.host(mesh, handler, { drainTimeout: 1 });
    await kind.send(mesh, 1);
    await vi.waitUntil(() => attempts.length === 3, PATIENTLY);
    await host[Symbol.asyncDispose]();
    await kind.host(await meshes.join(), handler);
    await vi.waitUntil(() => attempts.length === 4, PATIENTLY);
    expect(attempts).toEqual([1, 2, 3, 3]);
  });
  expect(failures).toEqual({});
});

test("retries do not use up a request's calls", async () => {
  const mesh = await meshes.join();
  await mesh.host(Clerk, { ping() {} });
  const failures = await failingKinds(async (kind, name) => {
    const ends: string[] = [];
    await kind.host(mesh, async () => {
      const calls = Promise.all([1, 2, 3].map(() => mesh.get(Clerk).ping()));
      if (ends.push(await calls.then(() => "answered", String)) < 4) throw fault();
    });
    const Door = agent(`door-${name}`, {
      capabilities: { open: { input: z.void(), output: z.void() } },
    });
    await mesh.host(Door, { open: async () => void (await kind.send(mesh, 1)) });
    await mesh.get(Door).open(undefined, { budget: { calls: 5 } });
    await vi.waitUntil(() => ends.length === 4, PATIENTLY);
    expect(new Set(ends)).toEqual(new Set(["answered"]));
  });
  expect(failures).toEqual({});
});
