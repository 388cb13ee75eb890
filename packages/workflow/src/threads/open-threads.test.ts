import { expect, test, vi } from "vitest";
import { OpenThreads } from "./open-threads.ts";

const moved = new Error("moved");

test("a thread that is left while it is being acquired is given up once its session begins", async () => {
  const threads = new OpenThreads<{ leave(): void }, string>();
  const [acquired, released] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
  const leave = vi.fn<() => void>();
  const open = threads.open("t", async (register) => {
    await acquired.promise;
    register({ leave });
    return released.promise;
  });
  const order: string[] = [];
  const left = threads.leave(["t", "unknown"], moved).then(() => order.push("left"));
  await new Promise(setImmediate);
  expect(threads.get("t")).toBe(open);
  expect(open.session).toBeUndefined();
  acquired.resolve();
  await new Promise(setImmediate);
  expect(leave.mock.calls).toEqual([[moved, 10_000, undefined]]);
  order.push("released");
  released.resolve("done");
  expect([await open.ended, threads.get("t")]).toEqual(["done", undefined]);
  await left;
  expect(order).toEqual(["released", "left"]);
});

test("a thread that cannot be acquired leaves the table, and fails only those who await its outcome", async () => {
  const threads = new OpenThreads();
  const { opened, ended } = threads.open("t", () => Promise.reject(moved));
  const left = threads.leave(["t"], moved);
  await opened;
  expect(threads.get("t")).toBeUndefined();
  await expect(left).resolves.toBeUndefined();
  await expect(ended).rejects.toBe(moved);
});
