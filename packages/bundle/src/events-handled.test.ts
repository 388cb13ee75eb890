import { MeshError, agent, sleep, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../test/support/mesh.ts";
import { eventsHandled } from "./events-handled.ts";

const meshes = useMeshes();

const Early = topic("early", { schema: z.number(), durable: true });
const Late = topic("late", { schema: z.number(), durable: true });
const Ledger = agent("ledger", {
  capabilities: { add: { on: { topic: Late, from: "all", afterDeadLetter: "wait" } } },
});

test("waits through a cycle of listeners and a retried task, but not for a delay", async () => {
  const [mesh, sent] = [await meshes.join(), [] as number[]];
  const send = { input: z.number(), output: z.void(), durable: true } as const;
  const Chain = agent("chain", { capabilities: { down: { on: Late }, up: { on: Early }, send } });
  await mesh.host(Chain, {
    down: (n, context) => context.emit(Early, n - 1),
    async up(n, context) {
      if (n > 0) return context.emit(Late, n);
      await mesh.submit(Chain, "send", 1, { key: "now" });
      await mesh.submit(Chain, "send", 2, { key: "later", delay: "1h" });
    },
    send(n, { attempt }) {
      if (attempt === 1) throw new Error("not yet");
      sent.push(n);
    },
  });
  await mesh.publish(Late, 5);
  await eventsHandled(mesh);
  expect(sent).toEqual([1]);
});

test("waits for a named agent that has yet to start", async () => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  await mesh.subscribe(Late, () => {}, { name: "other" });
  await mesh.publish(Late, 1);
  const hosting = sleep(400).then(() => mesh.host(Ledger, { add: (n) => seen.push(n) }));
  await eventsHandled(mesh, { agents: [Ledger] });
  expect(seen).toEqual([1]);
  await hosting;
});

test("fails with a dead letter, also if later events wait behind it", async () => {
  const mesh = await meshes.join();
  await mesh.host(Ledger, { add: () => Promise.reject(new MeshError("INVALID_INPUT", "too big")) });
  for (const n of [1, 2]) await mesh.publish(Late, n);
  await expect(eventsHandled(mesh, { timeout: "1h" })).rejects.toMatchObject({
    message: expect.stringMatching(/ledger\.add, event 1: .*too big/),
    details: { deadLetters: [{ agent: "ledger" }] },
  });
});

test.each(["unchanged", "corrected"])("waits for a dead letter that is retried %s", async (how) => {
  const [mesh, seen] = [await meshes.join(), [] as number[]];
  let isMended = false;
  await mesh.host(agent("till", { capabilities: { ring: { on: Early } } }), {
    ring: (n) => (isMended ? seen.push(n) : Promise.reject(new MeshError("INVALID_INPUT", "shut"))),
  });
  await mesh.publish(Early, 7);
  await expect(eventsHandled(mesh)).rejects.toThrow("shut");
  isMended = true;
  const [letter] = await mesh.tasks.deadLetters.list();
  await mesh.tasks.deadLetters.retry(letter!.id, how === "corrected" ? { input: 7 } : undefined);
  await eventsHandled(mesh);
  expect(seen).toEqual([7]);
});

test("says what is open when its time is up", async () => {
  const mesh = await meshes.join();
  await expect(eventsHandled(mesh, { timeout: 100 })).rejects.toThrow("no listener has started");
  await mesh.host(Ledger, { add() {} });
  await mesh.topics.pause(Late, "ledger.add");
  await mesh.publish(Late, 1);
  await expect(eventsHandled(mesh, { timeout: 100 })).rejects.toThrow("has 1 open (paused)");
});
