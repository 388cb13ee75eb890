import { agent, topic, type Listening } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { inTurn, useMeshes } from "../../../../../test/support/mesh.ts";

const meshes = useMeshes();
const Scans = topic("scans", { schema: z.number(), durable: true });
const SOON = { timeout: 10_000 };

async function scan(...numbers: number[]): Promise<void> {
  const mesh = await meshes.join();
  await inTurn(numbers, (n) => mesh.publish(Scans, n));
}

async function listen(name: string, seen: number[], on: Partial<Listening<typeof Scans>> = {}) {
  const contract = agent(name, { capabilities: { file: { on: { topic: Scans, ...on } } } });
  return (await meshes.join()).host(contract, { file: (n) => void seen.push(n) });
}

test("the first listeners of a topic get its stored events once, also if replicas start together", async () => {
  await scan(1, 2);
  const Archive = agent("archive", { capabilities: { file: { on: Scans }, index: { on: Scans } } });
  const [filed, indexed] = [[] as number[], [] as number[]];
  const replicas = [await meshes.join(), await meshes.join(), await meshes.join()];
  await Promise.all(
    replicas.map((mesh) =>
      mesh.host(Archive, { file: (n) => void filed.push(n), index: (n) => void indexed.push(n) }),
    ),
  );
  await scan(3);
  await expect.poll(() => filed, SOON).toEqual([1, 2, 3]);
  await expect.poll(() => indexed, SOON).toEqual([1, 2, 3]);
});

test("a renamed listener must say where it begins, and leaves no position until it does", async () => {
  const seen: number[] = [];
  const former = await listen("archive", seen);
  await scan(1);
  await expect.poll(() => seen, SOON).toEqual([1]);
  await former.drain();
  await scan(2);
  await expect(listen("vault", seen)).rejects.toThrow(/from: "all".*replaces: "archive.file"/);
  await expect(listen("vault", seen, { replaces: "archiv.file" })).rejects.toThrow("is new");
  await listen("vault", seen, { replaces: "archive.file" });
  await expect.poll(() => seen, SOON).toEqual([1, 2]);
});

test("a named subscription follows the same rule, and needs no from once it exists", async () => {
  await scan(1);
  const mesh = await meshes.join();
  const seen: number[] = [];
  const take = (n: number) => void seen.push(n);
  const first = await mesh.subscribe(Scans, take, { name: "ocr" });
  await expect.poll(() => seen, SOON).toEqual([1]);
  await first.unsubscribe();
  await expect(mesh.subscribe(Scans, take, { name: "ocr2" })).rejects.toThrow("ocr may have");
  await expect(listen("archive", seen)).rejects.toThrow('replaces: "ocr"');
  await listen("archive", [], { from: "new" });
  await mesh.subscribe(Scans, take, { name: "ocr" });
  await scan(2);
  await expect.poll(() => seen, SOON).toEqual([1, 2]);
});
