import { agent, memoryBudget } from "@plexus/core";
import { beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { gate, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { TaskContext } from "../../index.ts";

const meshes = useMeshes();
const LIMIT = 2e6;
const PAGE = 100_000;
const PATIENTLY = { timeout: 30_000 };
const durable = { retry: { attempts: 2, first: "5ms", max: "5ms" } } as const;
const Reader = agent("reader", {
  capabilities: { read: { input: z.number(), output: z.unknown(), durable } },
});

let reservedBefore: number;
const reserved = (): number => memoryBudget.uses.task.bytes - reservedBefore;
beforeEach(() => {
  const limit = vi.spyOn(memoryBudget, "limit", "get").mockReturnValue(LIMIT);
  reservedBefore = memoryBudget.uses.task.bytes;
  return () => limit.mockRestore();
});

let fetched: number;
beforeEach(() => void (fetched = 0));

async function readPages(context: TaskContext, count: number, bytes = PAGE): Promise<number> {
  let length = 0;
  for (const page of upTo(count))
    length += (await context.effect(["page", page], () => (fetched++, "x".repeat(bytes)))).length;
  return length;
}

function failOnce({ attempt }: TaskContext): void {
  if (attempt === 1) throw new Error("Please try again.");
}

test("resumed tasks with large records wait for room before they read them, and others pass", async () => {
  const mesh = await meshes.join();
  const resumed: number[] = [];
  await mesh.host(Reader, {
    async read(pages, context) {
      if (context.attempt > 1) resumed.push(pages);
      const length = await readPages(context, pages);
      failOnce(context);
      return length;
    },
  });
  using full = memoryBudget.reserve("task", "records", LIMIT);
  const large = await Promise.all([8, 9, 10].map((pages) => mesh.submit(Reader, "read", pages)));
  for (const task of large)
    await expect
      .poll(() => task.status(), PATIENTLY)
      .toMatchObject({ attempt: 2, waitsFor: { code: "OVERLOADED" } });
  expect(await (await mesh.submit(Reader, "read", 1)).result()).toBe(PAGE);
  await large[0]!.cancel();
  await expect(large[0]!.result()).rejects.toMatchObject({ code: "CANCELED" });
  expect(resumed).toEqual([1]);

  full[Symbol.dispose]();
  expect([await large[1]!.result(), await large[2]!.result()]).toEqual([9 * PAGE, 10 * PAGE]);
  expect(fetched).toBe(1 + 8 + 9 + 10);
  await expect.poll(reserved, PATIENTLY).toBeLessThanOrEqual(0);
});

test("a resumed handler holds no room for the results that it has received, nor for those inside them", async () => {
  const mesh = await meshes.join();
  const end = gate();
  let waiting = 0;
  await mesh.host(Reader, {
    async read(_, context) {
      await readPages(context, 6);
      await context.effect(["book"], () => readPages(context, 6));
      failOnce(context);
      waiting++;
      await end.opened;
    },
  });
  const tasks = await Promise.all(upTo(3).map((site) => mesh.submit(Reader, "read", site)));
  await expect.poll(() => waiting, PATIENTLY).toBe(3);
  const held = reserved();
  end.open();
  await Promise.all(tasks.map((task) => task.result()));
  expect(held).toBeLessThan(PAGE);
  expect(fetched).toBe(3 * 12);
});

test("tasks that exceed the budget all resume, even if each waits for the other before its first effect", async () => {
  const mesh = await meshes.join();
  const both = gate();
  const heldAtStart: number[] = [];
  await mesh.host(Reader, {
    async read(_, context) {
      if (context.attempt > 1) {
        if (heldAtStart.push(reserved()) === 2) both.open();
        await both.opened;
      }
      const length = await readPages(context, 5, 500_000);
      failOnce(context);
      return length;
    },
  });
  const tasks = await Promise.all(upTo(2).map((site) => mesh.submit(Reader, "read", site)));
  expect(await Promise.all(tasks.map((task) => task.result()))).toEqual([2.5e6, 2.5e6]);
  expect(heldAtStart[0]).toBeGreaterThan(LIMIT);
});

test("large records win their races again, and serve an enclosing effect that is retried", async () => {
  const mesh = await meshes.join();
  const winners: string[] = [];
  await mesh.host(Reader, {
    async read(_, context) {
      const won = gate();
      const loser = context.effect(["loser"], () => won.opened.then(() => "loser"));
      const winner = context.effect(["winner"], () => "winner".padEnd(3 * PAGE));
      const io = new Promise<string>((resolve) => setImmediate(resolve, "I/O"));
      const rivals = context.attempt === 1 ? [loser, winner] : [io, loser, winner];
      winners.push((await Promise.race(rivals)).trim());
      won.open();
      await loser;
      const book = (fails: boolean) =>
        context.effect(["book"], async () => {
          const length = await readPages(context, 2);
          if (fails) throw new Error("Please try again.");
          return length;
        });
      return book(true).catch(() => book(context.attempt === 1));
    },
  });
  expect(await (await mesh.submit(Reader, "read", 0)).result()).toBe(2 * PAGE);
  expect({ winners, fetched }).toEqual({ winners: ["winner", "winner"], fetched: 2 });
});

test("an adapter that asks twice for a large result gets it twice", async () => {
  const mesh = await meshes.join();
  await mesh.host(Reader, {
    async read(_, context) {
      const page = () => context.effect("page", () => "x".repeat(2 * PAGE), { use: 0 });
      const { length } = await page();
      failOnce(context);
      return length + (await page()).length;
    },
  });
  expect(await (await mesh.submit(Reader, "read", 0)).result()).toBe(4 * PAGE);
});
