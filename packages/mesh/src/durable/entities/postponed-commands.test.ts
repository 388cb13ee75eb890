import { MeshError, entity } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { metric, upTo, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const patient = { timeout: 30_000 };

const shelf = (forgettable = false) =>
  entity("shelf", {
    partitions: 1,
    forgettable,
    state: z.number(),
    initial: 0,
    events: { put: z.null() },
    fold: { put: (count) => count + 1 },
    commands: { put: { input: z.string(), output: z.number() } },
  });
const Shelf = shelf();

async function host(check: (item: string, id: string) => void, contract = Shelf) {
  const mesh = await meshes.join();
  const hosted = await mesh.host(contract, {
    put(item, context) {
      check(item, context.id);
      context.emit("put", null);
      return context.state;
    },
  });
  return { mesh, hosted };
}

test("a postponed command holds up only its key, and the next owner repeats nothing that has overtaken it", async () => {
  const done: string[] = [];
  const { mesh, hosted } = await host((item) => {
    if (item === "first")
      throw new MeshError("BREAKER_OPEN", "no", { details: { retryAfterMs: 600_000 } });
  });
  const [ada, bob] = [mesh.get(Shelf, "ada"), mesh.get(Shelf, "bob")];
  await ada.put.send("first");
  const second = await ada.put.send("second");
  expect(await (await bob.put.send("overtakes")).result()).toBe(1);
  expect(await metric(mesh, "plexus_work_open", { state: "provider" })).toBe(1);
  expect(await (await meshes.join()).get(Shelf, "ada").put("of another caller")).toBe(1);
  // A key remembers 1,256 ids.
  for (const _ of upTo(13)) await Promise.all(upTo(100).map(() => bob.put("direct")));
  await hosted.drain();
  await host((item) => done.push(item));
  expect(await second.result()).toBe(3);
  expect(await bob.put("last")).toBe(1_302);
  expect(done).toEqual(["first", "second", "last"]);
}, 120_000);

test.each([false, true])(
  "a failed command is a dead letter whose retry runs it under its id, and a refusal is none (forgettable: %s)",
  async (forgettable) => {
    const contract = shelf(forgettable);
    const ids: string[] = [];
    const { mesh } = await host((item, id) => {
      if (item === "anvil") throw new MeshError("INVALID_INPUT", "too heavy");
      if (ids.push(id) < 3) throw new Error("the vase is private");
    }, contract);
    const ada = mesh.get(contract, "ada");
    await expect((await ada.put.send("anvil")).result()).rejects.toThrow("too heavy");
    await expect((await ada.put.send("vase", { id: "v" })).result()).rejects.toThrow("private");
    const { deadLetters } = mesh.tasks;
    for (const attempts of [2, 3]) {
      await expect.poll(() => deadLetters.list(), patient).toHaveLength(1);
      const [letter] = await deadLetters.list();
      expect(letter!.message.includes("private")).toBe(!forgettable);
      await deadLetters.retry(letter!.id);
      await expect.poll(() => ids, patient).toHaveLength(attempts);
      await mesh.tasks
        .get(letter!.id)
        .result()
        .catch(() => undefined);
    }
    expect(ids).toEqual(["v", "v", "v"]);
    await expect.poll(async () => (await ada.at(new Date())).state, patient).toBe(1);
    expect(await deadLetters.list()).toEqual([]);
  },
);
