import { agent, role, topic } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 30_000 };
const loans = { schema: z.object({ loan: z.string() }), durable: true } as const;
const Loans = topic("loans.{loan}", loans);
const Recalls = topic("recalls.{loan}", loans);
const Lender = agent("lender", {
  capabilities: {
    approve: { on: Loans },
    remind: { input: z.string(), output: z.void(), durable: true },
  },
});
const Counter = agent("counter", { capabilities: { recall: { on: Recalls } } });

/** Hosts a lender whose loans wait for a person and for a reminder, and returns the loans it pays. */
async function lend(mesh: Mesh): Promise<string[]> {
  const paid: string[] = [];
  await mesh.host(Lender, {
    async approve({ loan }, { id }) {
      await mesh.submit(Lender, "remind", loan, { key: id, delay: "1h" });
      await mesh.questions.ask(`Pay ${loan}?`, { key: loan, schema: z.boolean() });
      paid.push(loan);
    },
    remind() {},
  });
  return paid;
}

async function recallsOneOfTwo(lender: Mesh, counter: Mesh, desk: Mesh) {
  const [paid, stops] = [await lend(lender), [] as string[]];
  await counter.host(Counter, {
    async recall({ loan }) {
      stops.push((await counter.tasks.stopCascade(`loan ${loan}`, { topic: Loans })).stopped);
    },
  });
  const open = async () => (await desk.questions.list()).questions;
  for (const loan of ["a", "b"]) await desk.publish(Loans, { loan }, { id: `loan ${loan}` });
  await expect.poll(open, PATIENT).toHaveLength(2);
  await desk.publish(Recalls, { loan: "a" }, { id: "loan a" });
  await desk.publish(Recalls, { loan: "a" });
  await desk.publish(Recalls, { loan: "c" });
  await expect.poll(open, PATIENT).toHaveLength(1);
  await desk.questions.answer((await open())[0]!.id, true);
  const counts = async () => (await desk.tasks.search()).counts;
  await expect.poll(counts, PATIENT).toMatchObject({ completed: 3, canceled: 2, dead: 1 });
  const letters = await desk.tasks.deadLetters.list();
  return { paid, stops: stops.map((one) => one.split("@")[0]), letters };
}

const RECALLED = {
  paid: ["b"],
  stops: ["loans.{loan}#1", "loans.{loan}#1"],
  letters: [
    { reason: "NO_TASK", message: 'Topic loans.{loan} has no event with the id "loan c".' },
  ],
};

test("a listener withdraws a case that waits for a person and a delay, also twice", async () => {
  const mesh = await meshes.join();
  expect(await recallsOneOfTwo(mesh, await meshes.join(), mesh)).toMatchObject(RECALLED);
});

test("a role withdraws a case with the rights that it states, and learns of missing ones", async () => {
  const [operates, subscribes] = [["halt"], [Loans]] as const;
  await using secured = await startSecured(
    [
      role("lending", { hosts: [Lender], operates: ["questions"] }),
      role("counter", { hosts: [Counter], operates, subscribes, submits: [Lender] }),
      role("blind", { operates, publishes: [Recalls] }),
      role("reader", { subscribes }),
      role("least", { operates, subscribes }),
    ],
    { log: silent },
  );
  const join = (name: string) => secured.join(name, name);
  const desk = await secured.join("desk", "admin");
  const outcome = await recallsOneOfTwo(await join("lending"), await join("counter"), desk);
  expect(outcome).toMatchObject(RECALLED);

  const stop = async (name: string) =>
    (await join(name)).tasks.stopCascade("loan b", { topic: Loans });
  await expect(stop("blind")).rejects.toMatchObject({
    code: "UNAUTHORIZED",
    message: expect.stringContaining("subscribes: [loans.{loan}]"),
  });
  await expect(stop("reader")).rejects.toThrow('operates: ["halt"]');
  expect((await stop("least")).stopped).toMatch("loans.{loan}#2@");
}, 60_000);

test("a key that equals an id does not hide the older event with that id", async () => {
  const mesh = await meshes.join();
  await mesh.publish(Loans, { loan: "a" }, { id: "7" });
  await Promise.all(upTo(600).map(() => mesh.publish(Loans, { loan: "7" })));
  expect((await mesh.tasks.stopCascade("7")).stopped).toMatch("loans.{loan}#1@");
});

test("an event that a listener has published is stopped alone only if it is detached", async () => {
  const mesh = await meshes.join();
  await mesh.host(Counter, {
    async recall({ loan }) {
      await mesh.publish(Loans, { loan }, { id: "attached" });
      await mesh.publish(Loans, { loan }, { id: "detached", detached: true });
    },
  });
  await mesh.publish(Recalls, { loan: "a" });
  const stop = async (id: string) => (await mesh.tasks.stopCascade(id, { topic: Loans })).stopped;
  await expect.poll(() => stop("detached"), PATIENT).toMatch("loans.{loan}#2@");
  expect(await stop("attached")).toMatch("recalls.{loan}#1@");
});

test("an id that two topics have needs its topic", async () => {
  const mesh = await meshes.join();
  for (const one of [Loans, Recalls]) await mesh.publish(one, { loan: "a" }, { id: "a" });
  await expect(mesh.tasks.stopCascade("a")).rejects.toThrow("give stopCascade the option topic");
  const { stopped } = await mesh.tasks.stopCascade("a", { topic: Recalls });
  expect(stopped).toMatch("recalls.{loan}#1@");
});

test.each<[string, unknown, object]>([
  ["NO_TASK", "a", {}],
  ["NO_TASK", "a", { topic: Loans }],
  ["INVALID_INPUT", 17, {}],
  ["INVALID_INPUT", "", {}],
  ["INVALID_INPUT", "a", Loans],
  ["INVALID_INPUT", "a", { topic: "loans" }],
])("a stop rejects with %s for the id %j (%#)", async (code, id, options) => {
  const { tasks } = await meshes.join();
  await expect(tasks.stopCascade(id as string, options)).rejects.toMatchObject({ code });
});
