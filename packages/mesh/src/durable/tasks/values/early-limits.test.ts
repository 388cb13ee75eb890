import { agent, entity, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import type { TaskContext } from "../../../runtime/handler-context.ts";

const meshes = useMeshes();
const Scans = topic("scans", { schema: z.instanceof(Uint8Array), durable: true });
const Clerk = agent("clerk", {
  capabilities: { work: { input: z.null(), output: z.void(), durable: true } },
});

async function run(handler: (context: TaskContext) => void | Promise<void>): Promise<void> {
  const mesh = await meshes.join();
  await mesh.host(Clerk, { work: (_, context) => handler(context) });
  return (await mesh.submit(Clerk, "work", null)).result();
}

test("emit throws at the event that takes a handler's events beyond their limit", async () => {
  let emitted = 0;
  const running = run((context) => {
    for (; emitted < 140; emitted++) context.emit(Scans, new Uint8Array(1_000_000));
  });
  await expect(running).rejects.toThrow("The events that one handler emits may have 128 MiB");
  expect(emitted).toBe(134);
});

test("a direct call stores no outbox, so it may emit more", async () => {
  const mesh = await meshes.join();
  await mesh.host(Clerk, {
    work(_, context) {
      for (let n = 0; n < 140; n++) context.emit(Scans, new Uint8Array(1_000_000));
      throw new Error("All are taken."); // spares the broker the events
    },
  });
  await expect(mesh.get(Clerk).work(null)).rejects.toThrow("All are taken.");
});

test("an effect whose name no record can hold does not run", async () => {
  const ran: number[] = [];
  const running = run(async (context) => {
    for (const length of [21_845, 21_846])
      await context.effect(["é".repeat(length)], () => ran.push(length));
  });
  await expect(running).rejects.toThrow("The name of an effect may have 21845 characters");
  expect(ran).toEqual([21_845]);
});

test("emit throws at the event that a command's record cannot hold, and the command is kept", async () => {
  const Album = entity("album", {
    state: z.number(),
    initial: 0,
    events: { added: z.string() },
    fold: { added: (count) => count + 1 },
    commands: { add: { input: z.number(), output: z.number() } },
  });
  const mesh = await meshes.join();
  let reached = 0;
  await mesh.host(Album, {
    add(count, context) {
      for (reached of upTo(count)) context.emit("added", "x".repeat(100_000));
      return context.state;
    },
  });
  await (await mesh.get(Album, "a").add.send(30)).result().catch(() => undefined);
  expect(reached).toBe(10);
  await expect
    .poll(() => mesh.tasks.deadLetters.list())
    .toMatchObject([{ reason: "MESSAGE_TOO_LARGE" }]);
  expect(await mesh.get(Album, "a").add(10)).toBe(10);
});
