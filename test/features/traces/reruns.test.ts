import { MeshError, agent, role, topic } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { plexus } from "../../support/cli.ts";
import { silent, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 30_000 };
const retry = (...args: string[]) =>
  plexus(["dlq", "retry", ...args, "--server", meshes.broker.url, "--mesh", meshes.name]);
const durable = { retry: { attempts: 1 } };
const job = { input: z.string(), output: z.string(), durable };
const Travel = agent("travel", { capabilities: { plan: job } });
const letters = (mesh: Mesh) =>
  expect.poll(async () => (await mesh.tasks.deadLetters.list()).length, PATIENT);

/** Hosts a loop that fails unless its last answer is "Done.". A call is written as `tool item`. */
async function travel(approve = async () => true) {
  const [mesh, ran, stack] = [await meshes.join(), [] as string[], new AsyncDisposableStack()];
  const provider = stack.use(await startModelServer());
  const llm = stack.use(await openModels({ model: { model: "stub", baseUrl: provider.url } }));
  const tools = ["book", "broken", "guarded"].map((name) =>
    tool(name, {
      description: name,
      input: z.object({ item: z.string() }),
      approve: name === "guarded",
      run({ item }) {
        ran.push(item);
        if (name === "broken") throw new Error("No confirmation has come.");
        return "Booked.";
      },
    }),
  );
  await mesh.host(Travel, {
    async plan(prompt, effects) {
      const options = { effects, key: ["trip", prompt], onApproval: approve, maxSteps: 6 } as const;
      const { text } = await llm.run("travel", { prompt, tools }, options);
      if (text !== "Done.") throw new Error("Unusable.");
      return text;
    },
  });
  let calls = 0;
  const callOf = (call: string) => {
    const [name = "", item] = call.split(" ");
    return { id: `call-${calls++}`, name, input: { item } };
  };
  const answers = (...steps: (string | string[])[]) => {
    for (const step of steps)
      if (typeof step === "string") provider.next({ kind: "reply", text: step });
      else provider.next({ kind: "reply", toolCalls: step.map(callOf) });
  };
  const fail = async (...steps: (string | string[])[]) => {
    answers(...steps);
    const { id } = await mesh.submit(Travel, "plan", "Oslo");
    await letters(mesh).toBe(1);
    return { id, result: () => mesh.tasks.get(id).result() };
  };
  return Object.assign(stack, { ran, answers, fail });
}

test("each rerun asks again only after the last tool that has run or failed", async () => {
  await using trip = await travel();
  const { id, result } = await trip.fail(["book train", "book hotel"], ["broken taxi"], "Hm");
  trip.answers(["book hotel", "book museum"], "Er");
  const first = await retry(id, "--run", "trip");
  expect(first.stderr.match(/^(runs|may run) again.*/gm)).toEqual(["runs again: trip.3.model"]);
  await expect(result()).rejects.toThrow("Unusable");
  trip.answers("Done.");
  const second = await retry(id, "--run", "trip");
  expect(second.stderr.match(/^(runs|may run) again.*/gm)).toEqual(["runs again: trip.4.model"]);
  expect(await result()).toBe("Done.");
  expect(trip.ran).toEqual(["train", "hotel", "taxi", "museum"]);
});

test("a rerun from a named step says first that its tools may run again", async () => {
  await using trip = await travel();
  const { id, result } = await trip.fail(["book train"], ["book hotel"], "Hm");
  const unconfirmed = await retry(id, "--run", "trip.2.model");
  expect(unconfirmed.code).toBe(2);
  expect(unconfirmed.stderr).toMatch(/kept: +trip.1.tool.0\n.*\nmay run again: trip.2.tool.0/);
  trip.answers(["book hostel", "book hotel"], "Done.");
  const { stdout } = await retry(id, "--run", "trip.2.model", "--yes", "--json");
  expect(JSON.parse(stdout)).toMatchObject({ mayRunAgain: ["trip.2.tool.0"] });
  expect(await result()).toBe("Done.");
  expect(trip.ran).toEqual(["train", "hotel", "hostel"]);
});

test.each([
  { beside: [], said: /may run again: trip.2.tool.0 \(guarded\)/, last: "cabin" },
  { beside: ["book hotel"], said: /all are kept.*--run trip.1.model/, last: "suite" },
])("an unanswered approval beside $beside ends with the $last", async ({ beside, said, last }) => {
  let isAway = true;
  await using trip = await travel(async () => {
    await expect.poll(() => trip.ran.length).toBeGreaterThan(beside.length);
    if (!isAway) return true;
    const { tasks } = await meshes.join();
    const [task] = await tasks.list();
    const recorded = async () => (await tasks.effects(task!.id, "travel")).length;
    await expect.poll(recorded, PATIENT).toBe(3 + beside.length);
    throw new Error("Nobody is there.");
  });
  const { id, result } = await trip.fail(["book train"], ["guarded suite", ...beside]);
  isAway = false;
  trip.answers(...(beside.length === 0 ? [["guarded cabin"]] : []), "Done.");
  expect((await retry(id, "--run", "trip", "--yes")).stderr).toMatch(said);
  expect(await result()).toBe("Done.");
  expect(trip.ran.slice(1 + beside.length)).toEqual([last]);
});

const Bookings = topic("bookings", { schema: z.string(), durable: true });
const Bank = agent("bank", { capabilities: { debit: job } });
const Desk = agent("desk", { capabilities: { book: { on: Bookings, durable }, sell: job } });

/** A booking awaits a deposit, which succeeds, and the rest, which fails until it is mended. */
async function failedBooking(desk: Mesh, bank: Mesh, ops: Mesh, kind: "book" | "sell") {
  const state = { isMended: false, debits: [] as string[], holds: 0, booked: 0 };
  await bank.host(Bank, {
    async debit(part, context) {
      await context.effect(["hold"], () => ++state.holds);
      if (part === "rest" && !state.isMended) throw new Error("The account is locked.");
      return String(state.debits.push(part));
    },
  });
  const book = async () => {
    for (const part of ["deposit", "rest"]) {
      const task = await desk.submit(Bank, "debit", part, { key: part });
      if (!(await task.result().catch(() => false)))
        throw new MeshError("AGENT_FAILED", "Unpaid.", { retryable: false });
    }
    return String(++state.booked);
  };
  await desk.host(Desk, { book: async () => void (await book()), sell: book });
  await (kind === "book" ? desk.publish(Bookings, "a") : desk.submit(Desk, "sell", "a"));
  await letters(ops).toBe(2);
  const all = await ops.tasks.deadLetters.list();
  const idOf = (name: string) => all.find((one) => one.agent === name)!.id;
  state.isMended = true;
  return { state, booking: idOf("desk"), debit: idOf("bank") };
}

test.each([
  { kind: "book", failure: "expired" },
  { kind: "book", failure: "discarded" },
  { kind: "sell", failure: "discarded" },
  { kind: "sell", failure: "dead" },
] as const)(
  "a retry of $kind names and drops a failure that is $failure",
  async (one) => {
    const mesh = await meshes.join(one.failure === "expired" ? { tasks: { results: "4s" } } : {});
    const { state, booking, debit } = await failedBooking(mesh, mesh, mesh, one.kind);
    if (one.failure !== "dead") await mesh.tasks.deadLetters.discard(debit);
    const isStored = () =>
      mesh.tasks
        .get(debit)
        .status()
        .then(Boolean, () => false);
    await expect.poll(isStored, PATIENT).toBe(one.failure !== "expired");
    const plain = await retry(booking, "--json");
    expect(plain.stderr).toMatch(/\(bank.debit\) decides the retry.\n.*--drop-failures/);
    expect(JSON.parse(plain.stdout)).toMatchObject({ keptFailures: [debit] });
    await letters(mesh).toBe(one.failure === "dead" ? 2 : 1);
    expect(state.debits).toEqual(["deposit"]);
    expect((await retry(booking, "--drop-failures")).code).toBe(0);
    await expect.poll(() => state.booked, PATIENT).toBe(1);
    expect(state.debits).toEqual(["deposit", "rest"]);
    expect(state.holds).toBeLessThanOrEqual(one.failure === "expired" ? 3 : 2);
    await letters(mesh).toBe(0);
  },
  60_000,
);

test("a retry of all drops failures and runs the failed task once", async () => {
  const mesh = await meshes.join();
  const { state } = await failedBooking(mesh, mesh, mesh, "book");
  expect((await retry("--all")).stderr).not.toContain("failure");
  expect((await retry("--all", "--yes", "--drop-failures")).code).toBe(0);
  await expect.poll(() => state.booked, PATIENT).toBe(1);
  expect(state.debits).toEqual(["deposit", "rest"]);
});

test("an operator who may not read effects drops a failure", async () => {
  const roles = [
    role("selling", { hosts: [Desk], submits: [Bank], publishes: [Bookings] }),
    role("banking", { hosts: [Bank] }),
    role("ops", { deadLetters: [Desk, Bank] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [desk, bank] = [await secured.join("d", "selling"), await secured.join("b", "banking")];
  const ops = await secured.join("o", "ops");
  const { state, booking, debit } = await failedBooking(desk, bank, ops, "book");
  await ops.tasks.deadLetters.discard(debit);
  expect(await ops.tasks.keptFailures(booking)).toMatchObject([{ id: debit }]);
  const both = { input: "b", dropFailures: true };
  await expect(ops.tasks.deadLetters.retry(booking, both)).rejects.toThrow("leave dropFailures");
  await ops.tasks.deadLetters.retry(booking, { dropFailures: true });
  await expect.poll(() => state.booked, PATIENT).toBe(1);
  expect(state.debits).toEqual(["deposit", "rest"]);
}, 60_000);

test("a retry drops the failure that the handler has thrown, and none that it has not awaited", async () => {
  const mesh = await meshes.join();
  const debits: string[] = [];
  let isMended = false;
  await mesh.host(Bank, {
    debit(part) {
      if (!isMended) throw new Error("The account is locked.");
      return String(debits.push(part));
    },
  });
  await mesh.host(Travel, {
    async plan() {
      await mesh.submit(Bank, "debit", "tip", { key: "tip" });
      return (await mesh.submit(Bank, "debit", "fare", { key: "fare" })).result();
    },
  });
  const { id } = await mesh.submit(Travel, "plan", "Oslo");
  await letters(mesh).toBe(3);
  isMended = true;
  expect(await mesh.tasks.keptFailures(id)).toHaveLength(1);
  await (await mesh.tasks.deadLetters.retry(id, { dropFailures: true })).result();
  expect(debits).toEqual(["fare"]);
  await letters(mesh).toBe(1);
});
