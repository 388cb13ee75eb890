import { MeshError, agent, sleep, topic, type Listening } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, inTurn, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import type { Mesh } from "../../mesh.ts";
import type { Delivery } from "../../transport/pulling/delivery.ts";
import { EVENT, RECHECK, TURN } from "../tasks/message.ts";
import { mayBeCopy } from "../tasks/ownership/copies.ts";
import { sessions } from "../../session-of.ts";
import { PositionLog } from "./position-log.ts";
import { positionSubject } from "./subscription.ts";

const meshes = useMeshes();

const Ticket = z.object({ customer: z.string(), n: z.number() });
const Tickets = topic("tickets.{customer}", { schema: Ticket, durable: true });
type Ticket = z.infer<typeof Ticket>;
const triage = (options: Pick<Listening, "afterDeadLetter"> = {}) =>
  agent("triage", { capabilities: { sort: { on: { topic: Tickets, ...options } } } });
const refusal = new MeshError("INVALID_INPUT", "Closed.");
const publish = (mesh: Mesh, ...numbers: number[]) =>
  inTurn(numbers, (n) => mesh.publish(Tickets, { customer: "a", n }, { id: `e-${n}` }));
const letters = async (mesh: Mesh, count: number) => {
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(count);
  return mesh.tasks.deadLetters.list();
};

/** A handler that fails until it is mended, and notes when events begin and end. Event 9 runs until it is released. */
function handler() {
  const state = { isBroken: true, steps: [] as string[], release: gate() };
  const sort = async ({ n }: Ticket) => {
    if (state.isBroken) throw refusal;
    state.steps.push(`${n}`);
    await (n === 9 ? state.release.opened : sleep(20));
    state.steps.push("end");
  };
  return Object.assign(state, { sort });
}
const oneByOne = (...numbers: number[]) => numbers.flatMap((n) => [`${n}`, "end"]);
const setAside = (mesh: Mesh, count: number) =>
  expect
    .poll(async () => (await mesh.tasks.search({ text: "no other event of its key" })).total)
    .toBe(count);

test("retries in bulk run one at a time and in the topic's order, however they are listed", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  for (const host of [mesh, await meshes.join()]) await host.host(triage(), { sort: one.sort });
  await publish(mesh, ...upTo(6));
  const all = (await letters(mesh, 6)).map(({ id }) => ({ id, agent: "triage" }));
  one.isBroken = false;
  expect((await mesh.tasks.bulk("retry", all.toReversed())).done).toHaveLength(6);
  await expect.poll(() => one.steps).toEqual(oneByOne(...upTo(6)));
});

test("retries wait for their key's running event, and go before its waiting ones", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  await mesh.host(triage(), { sort: one.sort });
  await publish(mesh, 1, 2, 3);
  const [first, second, third] = await letters(mesh, 3);
  one.isBroken = false;
  await publish(mesh, 9, 10);
  await expect.poll(() => one.steps).toEqual(["9"]);
  const { deadLetters } = mesh.tasks;
  const corrected = await deadLetters.retry(second!.id, { input: { customer: "a", n: 7 } });
  await deadLetters.retry(first!.id);
  const canceled = await deadLetters.retry(third!.id);
  await setAside(mesh, 3);
  await expect.poll(() => mesh.topics.lag(Tickets)).toMatchObject([{ ackPending: 4 }]);
  await canceled.cancel();
  one.release.open();
  await corrected.result();
  await expect.poll(() => one.steps).toEqual(oneByOne(9, 1, 7, 10));
});

test.each(["before", "while"])(
  "retries that no host saw keep their order if the last event failed %s its host stopped",
  async (when) => {
    const [mesh, one, started, release] = [await meshes.join(), handler(), gate(), gate()];
    const broken = await mesh.host(triage(), {
      async sort({ n }) {
        if (n === 3) started.open();
        if (n === 3 && when === "while") await release.opened;
        throw refusal;
      },
    });
    await publish(mesh, 1, 2, 3);
    await started.opened;
    const inHand = when === "before" ? { ackPending: 0 } : {};
    await expect.poll(() => mesh.topics.lag(Tickets)).toMatchObject([inHand]);
    await Promise.all([broken.drain(), sleep(200).then(() => release.open())]);
    await letters(mesh, 3);
    await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
    await publish(mesh, 4);
    one.isBroken = false;
    await mesh.host(triage(), { sort: one.sort });
    await expect.poll(() => one.steps).toEqual(oneByOne(1, 2, 3, 4));
  },
);

const contracts = (key: (ticket: Ticket) => string) => {
  const Mails = topic("mails", { schema: Ticket, durable: true, key });
  return [Mails, agent("triage", { capabilities: { sort: { on: Mails } } })] as const;
};

test("after a key function is mended, the retry waits for the key that it now gives", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  const [[, Buggy], [Mails, Mended]] = [contracts(() => JSON.parse("")), contracts(() => "k")];
  const old = await mesh.host(Buggy, { sort: one.sort });
  await mesh.publish(Mails, { customer: "a", n: 1 });
  const [letter] = await letters(mesh, 1);
  await old.drain();
  one.isBroken = false;
  await mesh.host(Mended, { sort: one.sort });
  await mesh.publish(Mails, { customer: "a", n: 9 });
  await expect.poll(() => one.steps).toEqual(["9"]);
  const retried = await mesh.tasks.deadLetters.retry(letter!.id);
  await expect.poll(() => mesh.topics.lag(Mails)).toMatchObject([{ ackPending: 2, runnable: 1 }]);
  one.release.open();
  await retried.result();
  expect(one.steps).toEqual(oneByOne(9, 1));
  expect((await retried.status()).handles).toMatchObject({ key: "k" });
});

test("a correction that changes the key releases the key that waits, and waits for the new one", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  const [Mails] = contracts(({ customer }) => customer);
  const on = { topic: Mails, afterDeadLetter: "wait" } as const;
  await mesh.host(agent("triage", { capabilities: { sort: { on } } }), { sort: one.sort });
  await mesh.publish(Mails, { customer: "typo", n: 1 });
  const [letter] = await letters(mesh, 1);
  one.isBroken = false;
  await mesh.publish(Mails, { customer: "a", n: 9 });
  await expect.poll(() => one.steps).toEqual(["9"]);
  const input = { customer: "a", n: 1 };
  const corrected = await mesh.tasks.deadLetters.retry(letter!.id, { input });
  await mesh.publish(Mails, { customer: "typo", n: 2 });
  await expect.poll(() => one.steps).toEqual(["9", "2", "end"]);
  one.release.open();
  await corrected.result();
  expect(one.steps).toEqual(["9", "2", "end", "end", "1", "end"]);
  expect((await corrected.status()).handles).toMatchObject({ key: "a" });
});

test.each(["value", "bytes"])("a key that waits is held by an event with bad %s", async (bad) => {
  const [mesh, one] = [await meshes.join(), handler()];
  one.isBroken = false;
  await mesh.host(triage({ afterDeadLetter: "wait" }), { sort: one.sort });
  if (bad === "bytes") await (await meshes.nats()).request(`${meshes.name}.evt.tickets.a`, "?");
  else await mesh.publish(await mesh.topics.get(Tickets.name), { customer: "a", n: "one" });
  await publish(mesh, 2);
  const stuck = () => mesh.topics.stuck(Tickets, "triage.sort");
  await expect.poll(stuck).toMatchObject([{ key: "a", state: "dead_letter", waiting: 1 }]);
  const [letter] = await letters(mesh, 1);
  await mesh.tasks.deadLetters.retry(letter!.id, { input: { customer: "a", n: 1 } });
  await expect.poll(() => one.steps).toEqual(oneByOne(1, 2));
});

test("a rewind discards the dead letters that it covers, and only those", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  await mesh.host(triage({ afterDeadLetter: "wait" }), { sort: one.sort });
  await mesh.publish(Tickets, { customer: "b", n: 0 });
  await publish(mesh, 1, 2);
  await letters(mesh, 2);
  one.isBroken = false;
  await mesh.topics.rewind(Tickets, "triage.sort", { sequence: 2 });
  await expect.poll(() => one.steps).toEqual(oneByOne(1, 2));
  expect(await letters(mesh, 1)).toMatchObject([{ handles: { key: "b" } }]);
});

test("a waiting retry moves with an agent that is isolated", async () => {
  const [mesh, one] = [await meshes.join(), handler()];
  const Triage = triage({ afterDeadLetter: "wait" });
  const first = await mesh.host(triage(), { sort: one.sort });
  await publish(mesh, 1);
  const [early] = await letters(mesh, 1);
  // The next host would hold the key for a dead letter that the stored position still lists.
  const tasks = sessions.get(mesh)!.tasks.services("triage");
  const position = () =>
    new PositionLog(tasks, positionSubject(tasks, "triage", "sort", Tickets.name)).read();
  await expect.poll(async () => (await position())?.keys.size).toBe(0);
  await first.drain();
  const second = await mesh.host(Triage, { sort: one.sort });
  await publish(mesh, 2, 4);
  const [, holding] = await letters(mesh, 2);
  await mesh.tasks.deadLetters.retry(early!.id);
  await setAside(mesh, 1);
  await second.drain();
  const isolated = await meshes.join({ isolated: true });
  await isolated.isolate({ agents: ["triage"] });
  one.isBroken = false;
  await isolated.host(Triage, { sort: one.sort });
  await isolated.tasks.deadLetters.retry(holding!.id);
  await expect.poll(() => one.steps).toEqual(oneByOne(2, 1, 4));
});

test("an event is found by its id or key, whether it is handled, dead or queued", async () => {
  const mesh = await meshes.join();
  await mesh.host(triage(), { sort: ({ n }) => (n === 1 ? Promise.reject(refusal) : n) });
  await publish(mesh, 0, 1);
  await letters(mesh, 1);
  await mesh.topics.pause(Tickets, "triage.sort");
  await mesh.publish(Tickets, { customer: "b", n: 2 }, { id: "e-2" });
  const states = async (text: string) =>
    (await mesh.tasks.search({ text })).tasks.flatMap(
      ({ state, handles }) => `${handles?.id} ${state}`,
    );
  await expect.poll(() => states("e-2")).toEqual(["e-2 submitted"]);
  expect(await states("e-0")).toEqual(["e-0 completed"]);
  expect((await states("a")).toSorted()).toEqual(["e-0 completed", "e-1 rejected"]);
});

const stored = (headers: Record<string, string>) =>
  ({ storedAt: 60_000, header: (name: string) => headers[name] }) as Delivery;

test("an old task that has got its turn is not held back as a possible copy", () => {
  const retried = { [EVENT]: "{}", [RECHECK]: "1" };
  expect(mayBeCopy(stored(retried), 0)).toBe(true);
  expect(mayBeCopy(stored({ ...retried, [TURN]: "1" }), 0)).toBe(false);
});

test("a retry that fails again during a drain does not pass an older retry", async () => {
  const [mesh, one, began, release] = [await meshes.join(), handler(), gate(), gate()];
  const retryAll = async () => mesh.tasks.bulk("retry", await letters(mesh, 2));
  let runs = 0;
  const first = await mesh.host(triage(), {
    async sort() {
      if (++runs < 4) throw refusal;
      began.open();
      await release.opened;
      throw refusal;
    },
  });
  await publish(mesh, 1, 2);
  await retryAll();
  await began.opened;
  const drained = first.drain();
  await sleep(100); // the dispatcher ends before the handler does
  release.open();
  await drained;
  await retryAll();
  one.isBroken = false;
  await mesh.host(triage(), { sort: one.sort });
  await expect.poll(() => one.steps).toEqual(oneByOne(1, 2));
});
