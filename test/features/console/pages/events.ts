import { MeshError, agent, sleep, topic } from "@plexus/core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { pauseAfter } from "../../../support/loops.ts";
import { gate, upTo } from "../../../support/mesh.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const schema = z.object({ account: z.string(), n: z.number() });
const Entries = topic("entries.{account}", { schema, durable: true });
const Ledger = agent("ledger", { capabilities: { book: { on: Entries } } });

export function eventsPages(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());

  it("finds a key's events, and retries its dead letters in order", async () => {
    const { mesh, page } = t;
    const [steps, release] = [[] as number[], gate()];
    const row = (hasText: RegExp) => page.getByRole("row").filter({ hasText });
    await mesh.host(Ledger, {
      async book({ n }) {
        if (n < 4 && steps.length === 0) throw new MeshError("INVALID_INPUT", "A bug.");
        steps.push(n);
        await (n === 4 ? release.opened : sleep(20));
        steps.push(n);
      },
    });
    for (const n of [1, 2, 3, 4, 5, 6])
      await mesh.publish(Entries, { account: "acme", n }, { id: `entry-${n}` });
    await expect.poll(() => steps).toEqual([4]);
    await mesh.topics.skip(Entries, "ledger.book", { sequence: 5 });
    await t.visit("/tasks");
    await page.getByPlaceholder("Id, key or error text").fill("acme");
    await row(/entry-5.*skipped/).waitFor();
    await row(/entry-6.*waiting/).waitFor();
    await t.check("events-found");

    await row(/entry-2/)
      .getByRole("link")
      .click();
    await page.getByText("acme", { exact: true }).first().waitFor();
    await page.getByRole("button", { name: "Retry", exact: true }).click();
    await page.getByText("no other event of its key").first().waitFor();
    expect(await page.getByText("Last error").count()).toBe(0);
    await t.visit("/tasks?q=acme");
    await page.getByRole("button", { name: "Retry all" }).click();
    await page.getByRole("dialog").getByText("2 dead letters").waitFor();
    await page.getByRole("dialog").getByRole("button", { name: "Retry all" }).click();
    await expect.poll(() => mesh.topics.lag(Entries)).toMatchObject([{ ackPending: 4 }]);
    release.open();
    await expect.poll(() => steps).toEqual([4, 4, 1, 1, 2, 2, 3, 3, 6, 6]);
  });

  it("leads from a topic's event to its tasks, and keeps agents without a host on the map", async () => {
    const { mesh, page } = t;
    const Bills = topic("bills.{account}", { schema, durable: true });
    const Payer = agent("payer", { capabilities: { pay: { on: Bills } } });
    const Mailer = agent("mailer", {
      capabilities: { send: { input: z.string(), output: z.void(), durable: true } },
    });
    const paid = gate();
    await (await mesh.host(Mailer, { send() {} })).drain();
    const payer = await mesh.host(Payer, {
      async pay(_, context) {
        await context.effect(["transfer"], () => "T-1");
        if (context.attempt === 1) throw new Error("The bank is closed.");
        await mesh.submit(Mailer, "send", "Paid.", { key: context.id });
        paid.open();
      },
    });
    await mesh.publish(Bills, { account: "initech", n: 7 });
    await paid.opened;
    await payer.drain();
    await t.visit(`/topics/${encodeURIComponent(Bills.name)}`);
    await page.getByRole("link", { name: "Follow" }).click();
    const tree = page.getByRole("list", { name: "Steps of the request" });
    await tree.getByRole("link", { name: "payer.pay" }).click();
    await page.getByRole("cell", { name: "The bank is closed." }).waitFor();
    await tree.getByText("transfer").waitFor();
    expect(await tree.getByRole("link").allTextContents()).toEqual([
      "bills.initech",
      "payer.pay",
      "mailer.send",
    ]);
    await t.check("task-of-event");

    for (const n of [8, 9]) await mesh.publish(Bills, { account: "initech", n });
    await t.visit("/agents");
    await page.locator(".node.bad", { hasText: /payer.*no host, 2 waiting/ }).waitFor();
    await page.getByRole("link", { name: /mailer.*no host, 1 waiting/ }).waitFor();
    await t.check("map-without-host");
  });

  it("shows an approver the later events of the key, as text", async () => {
    const { mesh, page } = t;
    const Notes = topic("notes.{account}", {
      schema: z.object({ account: z.string(), text: z.string() }),
      durable: true,
    });
    await mesh.host(agent("clerk", { capabilities: { read: { on: Notes } } }), {
      async read({ text }, { event }) {
        if (event!.id === "note-1") await mesh.questions.post(text, { schema: z.boolean() });
      },
    });
    await mesh.publish(Notes, { account: "acme", text: "Close the account?" }, { id: "note-1" });
    await t.visit("/questions");
    const card = page.getByRole("article", { name: "Close the account?" });
    await card.getByText("no later events").waitFor();
    await mesh.publish(Notes, { account: "acme", text: "Keep it <b>open</b>!" });
    await card.getByText("its key has 1 later event.").waitFor();
    await card.getByText("Keep it <b>open</b>!").waitFor();
    expect(await card.locator("b", { hasText: "open" }).count()).toBe(0);
    await t.check("inbox-later-events");
    await card.getByRole("button", { name: "Reject" }).click();
  });

  it("lists a paused loop under Needs attention, continues it and stops it", async () => {
    const { mesh, page } = t;
    const Echoes = topic("echoes.{account}", { schema, durable: true });
    await mesh.host(agent("parrot", { capabilities: { repeat: { on: Echoes } } }), {
      async repeat({ account, n }, context) {
        if (n === 1) await pauseAfter(mesh, 3);
        context.emit(Echoes, { account, n: n + 1 });
      },
    });
    await mesh.publish(Echoes, { account: "acme", n: 0 });
    const counts = async () => (await mesh.tasks.search({ agent: "parrot" })).counts;
    const patient = { timeout: 45_000 };
    await expect.poll(counts, patient).toMatchObject({ completed: 5 });
    await t.visit("/");
    const row = page.getByRole("row", { name: /^echoes.*#1.*parrot.repeat/ });
    await row.waitFor();
    await t.check("cascade");
    await row.getByRole("button", { name: "Continue" }).click();
    await expect.poll(counts, patient).toMatchObject({ completed: 8 });
    await row.getByRole("cell", { name: "6", exact: true }).waitFor();
    await row.getByRole("button", { name: "Stop the cascade" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Stop the cascade" }).click();
    await expect.poll(counts).toMatchObject({ canceled: 1 });
    await row.waitFor({ state: "detached" });
  });

  it("groups a search by first event with exact keys first, and fits eight agents on the map", async () => {
    const { mesh, page } = t;
    const stages = upTo(8).map((n) => topic(`stage${n}.{account}`, { schema, durable: true }));
    for (const [at, on] of stages.entries()) {
      await mesh.host(agent(`station${at}`, { capabilities: { pass: { on } } }), {
        pass(part, context) {
          if (part.n === 0) throw new MeshError("INVALID_INPUT", "Shelf lu77 is empty.");
          if (at < 7) context.emit(stages[at + 1]!, part);
        },
      });
    }
    // The search also reads errors, whose random ids may have any digits, but no l or u.
    await mesh.publish(stages[0]!, { account: "lu77", n: 1 });
    await mesh.publish(stages[6]!, { account: "lu77", n: 2 });
    await expect
      .poll(() => mesh.tasks.list({ agent: "station7", state: "completed" }))
      .toHaveLength(2);
    await mesh.publish(stages[7]!, { account: "5", n: 0 });
    await t.visit("/tasks?q=lu77");
    await page.getByRole("row", { name: /station7.pass 5 .*Shelf lu77/ }).waitFor();
    const rows = await page
      .getByRole("table", { name: "Tasks" })
      .getByRole("row")
      .allTextContents();
    const headings = rows.flatMap((row, at) => (row.startsWith("First") ? `${at} ${row}` : []));
    expect(headings).toEqual([
      expect.stringMatching(/^1 First event stage[06]/),
      expect.stringMatching(/^(10 First event stage6|4 First event stage0)/),
      expect.stringMatching(/^13 First event stage7/),
    ]);
    await t.check("search-by-first-event");
    await t.visit("/why/lu77");
    await page.getByRole("link", { name: "stage0.{account}#1" }).click();
    await page.getByRole("link", { name: "station7.pass" }).waitFor();

    await t.visit("/agents?q=station");
    const map = page.getByRole("group", { name: "Map of the agents" });
    await map.locator(".node", { hasText: "station7" }).waitFor();
    const hidden = `((map) => map.scrollWidth - map.clientWidth + map.scrollHeight - map.clientHeight)(
      document.querySelector(".diagram"))`;
    await expect.poll(() => page.evaluate(hidden)).toBe(0);
    await t.check("map-of-eight");
  });
}
