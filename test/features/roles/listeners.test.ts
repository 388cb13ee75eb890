import { MeshError, agent, role, topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { gate, silent } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";
import { sized } from "../../support/size.ts";

const schema = z.object({ customer: z.string(), n: z.number() });
const Tickets = topic("tickets.{customer}", { schema, durable: true, protection: "confidential" });
const Notes = topic("notes.{customer}", { schema, durable: true });
const Triage = agent("triage", {
  capabilities: {
    sort: { on: { topic: Tickets, replaces: "old" } },
    note: { on: { topic: Notes, where: { customer: "a" } } },
  },
});

test("hosting an agent is all that its listeners need, and a handler learns only a proven publisher", async () => {
  const roles = [
    role("triage", { hosts: [Triage] }),
    role("web", { publishes: [Tickets, Notes], subscribes: [Tickets] }),
    role("operator", { submits: [Triage], operates: ["inspect"] }),
    role("stale", {
      hosts: [
        agent("triage", {
          capabilities: { sort: { input: schema, output: schema, durable: true } },
        }),
      ],
    }),
  ];
  const options = { log: silent, protection: "none", cluster: sized(false, true) } as const;
  await using site = await startSecured(roles, options);
  const [host, web] = [await site.join("triage", "triage"), await site.join("web", "web")];
  const seen: string[] = [];
  await (await web.subscribe(Tickets, () => undefined, { name: "old" })).unsubscribe();
  await web.publish(Tickets, { customer: "a", n: 0 });
  const refused = (await site.join("stale", "stale")).host(Triage, { sort() {}, note() {} });
  await expect(refused).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await host.host(Triage, {
    sort({ n }, { principal, attempt, event }) {
      if (attempt === 1) throw new Error("once more");
      seen.push(`${event?.key} ${n} by ${principal}`);
    },
    note: (_, { principal }) => seen.push(`note by ${principal}`),
  });
  await web.publish(Tickets, { customer: "a", n: 1 });
  await expect.poll(() => seen).toEqual(["a 0 by web", "a 1 by web"]);
  await web.publish(Notes, { customer: "a", n: 0 });
  await expect.poll(() => seen[2]).toBe("note by undefined");

  const operator = await site.join("operator", "operator");
  await operator.topics.rewind(Tickets, "triage.sort", { sequence: 2 });
  await expect.poll(() => seen[3]).toBe("a 1 by web");
  expect(await web.topics.lag(Tickets)).toMatchObject([{ subscription: "old" }]);
});

test("a role that may not discard dead letters can skip and rewind, and no event runs an extra time", async () => {
  const on = { topic: Tickets, afterDeadLetter: "wait", gather: { events: 1 } } as const;
  const Ledger = agent("ledger", { capabilities: { book: { on } } });
  const roles = [
    role("ledger", { hosts: [Ledger] }),
    role("web", { publishes: [Tickets] }),
    role("operator", { submits: [Ledger], operates: ["inspect"], subscribes: [Tickets] }),
    role("mender", { deadLetters: [Ledger] }),
    role("viewer", { reads: [Ledger], operates: ["inspect"] }),
  ];
  await using site = await startSecured(roles, { log: silent, protection: "none" });
  const join = (name: string) => site.join(name, name);
  const [host, web, viewer] = [await join("ledger"), await join("web"), await join("viewer")];
  const [operator, mender] = [await join("operator"), await join("mender")];
  const seen: string[] = [];
  let isBroken = true;
  await host.host(Ledger, {
    book([entry], { principal }) {
      if (isBroken) throw new MeshError("INVALID_INPUT", "A bug.");
      seen.push(`${entry!.customer}${entry!.n} by ${principal}`);
    },
  });
  for (const [n, customer] of ["b", "a", "a", "b"].entries())
    await web.publish(Tickets, { customer, n }, { id: `e-${n}` });
  const { deadLetters } = mender.tasks;
  await expect.poll(() => deadLetters.list()).toHaveLength(2);
  isBroken = false;
  await operator.topics.rewind(Tickets, "ledger.book", { sequence: 2 });
  await expect.poll(() => seen).toEqual(["a1 by web", "a2 by web"]);
  const refused = viewer.topics.skip(Tickets, "ledger.book", "all");
  await expect(refused).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(await operator.topics.skip(Tickets, "ledger.book", "all")).toMatchObject({ events: 1 });
  await mender.tasks.bulk("retry", await mender.tasks.eligible("retry"));
  const states = async (text: string) =>
    (await viewer.tasks.search({ text })).tasks.map(({ state }) => state).toSorted();
  await expect.poll(() => states("e-1")).toEqual(["canceled", "completed"]);
  await expect.poll(() => states("e-0")).toEqual(["completed"]);
  expect(seen.slice(2)).toEqual(["b0 by web"]);
});

test("a search shows a waiting event only to roles that may read the listener, and its id only with the topic", async () => {
  const Ledger = agent("ledger", { capabilities: { book: { on: Tickets } } });
  const roles = [
    role("ledger", { hosts: [Ledger], publishes: [Tickets] }),
    role("operator", { reads: [Ledger], subscribes: [Tickets] }),
    role("viewer", { reads: [Ledger] }),
    role("stranger", { subscribes: [Tickets] }),
  ];
  await using site = await startSecured(roles, { log: silent, protection: "none" });
  const join = (name: string) => site.join(name, name);
  const [host, operator, release] = [await join("ledger"), await join("operator"), gate()];
  await host.host(Ledger, { book: () => release.opened });
  for (const n of [1, 2]) await host.publish(Tickets, { customer: "acme", n }, { id: `e-${n}` });
  const reason = "Another event of its key has not ended.";
  await expect
    .poll(() => operator.tasks.search({ text: "e-2" }))
    .toMatchObject({ events: [{ id: "e-2", reason }] });
  expect(await (await join("viewer")).tasks.search({ text: "acme" })).toMatchObject({
    events: [{ sequence: 2, id: undefined, reason }],
    incomplete: [expect.stringContaining("needs it in subscribes")],
  });
  const refused = (await join("stranger")).tasks.search({ text: "acme" });
  await expect(refused).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  release.open();
});
