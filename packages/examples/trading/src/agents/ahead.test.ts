import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { Ahead } from "./ahead.ts";

function setUp(limit: number) {
  const errors: unknown[] = [];
  const done: string[] = [];
  const ahead = new Ahead(limit, (error) => errors.push(error));
  const note = (name: string): undefined => void done.push(name);
  return { ahead, note, done, errors };
}

test("what is there already continues at once", () => {
  const { ahead, note, done } = setUp(1);
  expect(ahead.add("a", note)).toBeUndefined();
  expect(done).toEqual(["a"]);
});

test("several items are done at once, each continues when it is done, and the limit asks to wait for any of them", async () => {
  const { ahead, note, done } = setUp(2);
  const [a, b] = [Promise.withResolvers<string>(), Promise.withResolvers<string>()];
  expect(ahead.add(a.promise, note)).toBeUndefined();
  const room = ahead.add(b.promise, note);
  expect(room).toBeInstanceOf(Promise);
  b.resolve("b");
  await room;
  expect(done).toEqual(["b"]);
  a.resolve("a");
  await ahead.idle();
  expect(done).toEqual(["b", "a"]);
});

test("a failure is told and holds up no other work", async () => {
  const { ahead, note, done, errors } = setUp(1);
  await ahead.add(Promise.reject(new Error("no")), note);
  await ahead.add(Promise.resolve("a"), () => {
    throw new Error("neither");
  });
  await ahead.add(Promise.resolve("b"), note);
  expect(errors).toEqual([new Error("no"), new Error("neither")]);
  expect(done).toEqual(["b"]);
});

test("tasks of one lane run one after the other, lanes side by side", async () => {
  const log: string[] = [];
  const lanes = new Ahead(100, () => undefined);
  const task = (name: string, ms: number) => async (): Promise<void> => {
    log.push(`${name} starts`);
    await sleep(ms);
    log.push(`${name} ends`);
  };
  void lanes.addInLane("a", task("a1", 30));
  void lanes.addInLane("a", task("a2", 1));
  void lanes.addInLane("b", task("b1", 1));
  await lanes.idle();
  expect(log.filter((line) => line.startsWith("a"))).toEqual([
    "a1 starts",
    "a1 ends",
    "a2 starts",
    "a2 ends",
  ]);
  expect(log.indexOf("b1 ends")).toBeLessThan(log.indexOf("a1 ends"));
});

test("a full house asks to wait until there is room again", async () => {
  const lanes = new Ahead(2, () => undefined);
  const { promise, resolve } = Promise.withResolvers<void>();
  expect(lanes.addInLane("a", () => promise)).toBeUndefined();
  const room = lanes.addInLane("b", () => promise);
  expect(room).toBeInstanceOf(Promise);
  resolve();
  await room;
  expect(lanes.pending).toBeLessThan(2);
});

test("a task that throws is told about and does not hold up its lane", async () => {
  const errors: unknown[] = [];
  const lanes = new Ahead(10, (error) => errors.push(error));
  void lanes.addInLane("a", () => Promise.reject(new Error("no")));
  let ran = false;
  void lanes.addInLane("a", async () => {
    ran = true;
  });
  await lanes.idle();
  expect(errors).toHaveLength(1);
  expect(ran).toBe(true);
});
