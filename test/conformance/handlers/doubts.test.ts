import { agent, doubtfulEffect } from "@plexus/core";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";
import { PATIENTLY, failingKinds } from "./kinds.ts";

const meshes = useMeshes();

const Cashier = agent("cashier", {
  capabilities: { pay: { input: z.void(), output: z.void(), durable: true } },
});

test("work that passes on a child's doubtful effect is an ordinary dead letter", async () => {
  const mesh = await meshes.join();
  await mesh.host(Cashier, { pay: () => Promise.reject(doubtfulEffect("charge")) });
  const failures = await failingKinds((kind) =>
    kind
      .host(mesh, async () => (await mesh.submit(Cashier, "pay", undefined)).result())
      .then(() => kind.send(mesh, 1)),
  );
  expect(failures).toEqual({});
  const parents = async () =>
    (await mesh.tasks.deadLetters.list()).filter((one) => one.agent !== Cashier.name);
  await vi.waitFor(async () => expect(await parents()).toHaveLength(5), PATIENTLY);
  expect(new Set((await parents()).map(({ reason }) => reason))).toEqual(new Set(["AGENT_FAILED"]));
});
