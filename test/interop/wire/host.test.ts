import { readFileSync } from "node:fs";
import { join } from "node:path";
import { agent } from "@plexus/core";
import type { TaskHandle } from "@plexus/mesh";
import { spawnNode } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../support/mesh.ts";

/* The host that is written from the page of the wire format, in a mesh of ordinary processes. */

const HOST = join(import.meta.dirname, "host.ts");
const FOR_EVER = 3_600_000;
const meshes = useMeshes();
const Words = agent("words", {
  capabilities: {
    count: { input: z.string(), output: z.number() },
    spell: {
      input: z.object({ word: z.unknown(), pauseMs: z.number().optional() }),
      output: z.string(),
      durable: true,
    },
  },
});

const code = (expected: string) => expect.objectContaining({ code: expected });
const working = (task: TaskHandle, instance: string) =>
  expect
    .poll(() => task.status(), { timeout: 30_000 })
    .toMatchObject({ state: "working", instance });

test("the small host imports only Node, a NATS client and MessagePack", () => {
  const imported = [...readFileSync(HOST, "utf8").matchAll(/(?:from |import\(?\s?)"(.+?)"/g)];
  expect(imported.map(([, name]) => name!).filter((name) => !name.startsWith("node:"))).toEqual([
    "@msgpack/msgpack",
    "@nats-io/transport-node",
  ]);
});

test("the small host is found, answers calls, works on tasks, and loses none when it is killed", async () => {
  const mesh = await meshes.join();
  const early = await mesh.submit(Words, "spell", { word: "early" }, { key: "k", priority: "low" });
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  await using host = spawnNode(HOST, { env });
  await mesh.agents.waitFor(Words);
  const { instance } = mesh.agents.list(Words)[0]!;

  // Calls of one turn share a frame.
  const words = mesh.get(Words);
  expect(await Promise.all(["", "a", "a ü c"].map((one) => words.count(one)))).toEqual([0, 1, 3]);
  await expect(mesh.agents.invoke("words", "count", 7)).rejects.toThrow(code("INVALID_INPUT"));
  expect((await mesh.agents.inspect(instance)).description.capabilities).toMatchObject({
    count: { input: { type: "string" }, durable: false },
    spell: { durable: true },
  });
  expect((await mesh.agents.balance(Words)).instances).toHaveLength(1);
  await mesh.agents.figures(Words);

  expect(await early.result()).toBe("e-a-r-l-y");
  expect(await early.status()).toMatchObject({ state: "completed", capability: "spell", instance });
  await expect(mesh.submit(Words, "spell", { word: "other" }, { key: "k" })).rejects.toThrow(
    code("CONFLICT"),
  );
  const lanes = [{ tenant: "a.b" }, { placement: "roundRobin" }, { delay: 1 }] as const;
  const submitted = lanes.map((options) => mesh.submit(Words, "spell", { word: "ab" }, options));
  for (const task of await Promise.all(submitted)) expect(await task.result()).toBe("a-b");

  const wrong = await mesh.submit(Words, "spell", { word: 7 });
  await expect(wrong.result()).rejects.toThrow(code("INVALID_INPUT"));
  expect(await mesh.tasks.deadLetters.get(wrong.id)).toMatchObject({
    reason: "INVALID_INPUT",
    input: { word: 7 },
  });
  const mended = await mesh.tasks.deadLetters.retry(wrong.id, { input: { word: "ok" } });
  expect(await mended.result()).toBe("o-k");

  // The host takes one task of a lane at a time, so the second begins only if the first has stopped.
  const canceled = await mesh.submit(Words, "spell", { word: "no", pauseMs: FOR_EVER });
  await working(canceled, instance);
  await canceled.cancel();
  const orphan = await mesh.submit(Words, "spell", { word: "last", pauseMs: FOR_EVER });
  await working(orphan, instance);

  const open = words.spell({ word: "open", pauseMs: FOR_EVER }).catch((error: unknown) => error);
  await expect.poll(async () => (await mesh.agents.inspect(instance)).running).toBe(1);
  process.kill(host.pid, "SIGKILL");
  expect(await open).toEqual(code("AGENT_LOST"));
  const taken: unknown[] = [];
  await mesh.host(Words, { count: () => 0, spell: ({ word }) => (taken.push(word), "taken over") });
  expect(await orphan.result()).toBe("taken over");
  expect(taken).toEqual(["last"]);
});

test("the small host is not taken for an older release, and gets no large value", async () => {
  const mesh = await meshes.join();
  const env = { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name };
  await using _ = spawnNode(HOST, { env });
  await mesh.agents.waitFor(Words);
  await meshes.join();

  const word = "x".repeat(2_000_000);
  const words = mesh.get(Words, { placement: "roundRobin" });
  await expect(words.count(word)).rejects.toThrow(code("MESSAGE_TOO_LARGE"));
  const task = await mesh.submit(Words, "spell", { word });
  expect((await task.status()).waitsFor?.message).toContain("none of its hosts can read");

  await mesh.host(Words, { count: () => -1, spell: () => "by Plexus" });
  expect([await words.count(word), await words.count(word)]).toEqual([-1, -1]);
  expect(await task.result()).toBe("by Plexus");
});
