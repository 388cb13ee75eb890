import { MeshError, agent, topic } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { silent } from "../../../support/mesh.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const Orders = topic("orders", { schema: z.number(), durable: true });
const Tickets = topic("tickets.{customer}", {
  schema: z.object({ customer: z.string() }),
  durable: true,
});
const Triage = agent("triage", {
  capabilities: {
    sort: { on: { topic: Tickets, afterDeadLetter: "wait" }, durable: { retry: { attempts: 1 } } },
  },
});

export function topicsPage(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());
  const see = (text: string) => t.page.getByText(text).first().waitFor();
  const link = (name: string) => t.page.getByRole("link", { name, exact: true }).first();
  const press = (name: string) => t.page.getByRole("button", { name, exact: true }).last().click();
  const text = async (name: string) =>
    (await t.page.getByRole("table", { name }).locator("tbody").innerText()).replaceAll(
      /\s+/g,
      " ",
    );

  it("draws processes that host nothing, and pauses, rewinds and removes a named subscription", async () => {
    const { mesh, page } = t;
    await using shop = await connect({
      servers: t.broker.url,
      name: "shop",
      log: silent,
      http: false,
    });
    const handled: number[] = [];
    const billing = await mesh.subscribe(Orders, (n) => handled.push(n), { name: "billing" });
    await t.visit("/topics");
    await t.confirm("Pause");
    await see("paused");
    for (const n of [1, 2, 3]) await shop.publish(Orders, n);
    await t.visit("/data/topics/orders");
    await page.getByRole("img", { name: "shop, process, leads to orders" }).waitFor();
    expect(await text("Subscriptions")).toMatch(/billing .* paused 3 0 [\d.]+ \w+ 0 0 Resume/);
    expect(handled).toEqual([]);
    await link("billing, subscription").click();
    await see("No key is stuck");
    await t.confirm("Resume");
    await expect.poll(() => handled).toEqual([1, 2, 3]);

    await press("Rewind");
    await page.getByLabel("Back to").selectOption("sequence");
    await page.getByRole("textbox").fill("0");
    await press("Rewind");
    await see("Write 1 or more.");
    await t.check("rewind");
    await page.getByRole("textbox").fill("2");
    await press("Rewind");
    await see("Rewound billing.");
    await expect.poll(() => handled.slice(3)).toEqual([2, 3]);
    await press("Rewind");
    await page.getByLabel("Back to").selectOption("time");
    await page.getByLabel("your time zone").fill("2020-01-01T08:00");
    await press("Rewind");
    await expect.poll(() => handled.slice(5)).toEqual([1, 2, 3]);

    await t.confirm("Remove");
    await see("CONFLICT");
    await billing.unsubscribe();
    await press("Remove");
    await see("No subscriptions");
    expect(await mesh.topics.lag(Orders)).toEqual([]);
  });

  it("leads to a named subscription's dead letter, and counts it only until it is retried", async () => {
    let calls = 0;
    const book = () => calls++ > 0 || Promise.reject(new Error("The books are closed."));
    await t.mesh.subscribe(Orders, book, { name: "ledger", from: "new", maxDeliveries: 1 });
    await t.mesh.publish(Orders, 4);
    await expect.poll(() => t.mesh.topics.lag(Orders)).toMatchObject([{ givenUp: 1 }]);
    await t.visit("/topics/orders/ledger");
    await link("1").click();
    await t.page.getByRole("table", { name: "Tasks" }).getByRole("link").click();
    await t.page.getByRole("button", { name: "Edit and retry" }).waitFor();
    await see("The books are closed.");
    await press("Retry");
    await expect.poll(() => calls).toBe(2);
    await t.visit("/topics");
    await expect.poll(() => text("Subscriptions")).toMatch(/ledger .* caught up 0 0 – 0 0 Pause/);
  });

  it("draws a listener before any event, and leads from its stuck key to the dead letter", async () => {
    const { mesh, page } = t;
    let mended = false;
    const sorted: string[] = [];
    const host = await mesh.host(Triage, {
      sort({ customer }) {
        if (customer === "ada" && !mended)
          throw new MeshError("AGENT_FAILED", "No <b>account</b>.");
        sorted.push(customer);
      },
    });
    await t.visit("/agents");
    const node = link("tickets.{customer}, topic, leads to triage");
    await node.waitFor();
    for (const customer of ["ada", "ada", "ada", "bob"]) await mesh.publish(Tickets, { customer });
    await expect.poll(() => mesh.topics.lag(Tickets)).toMatchObject([{ givenUp: 1, runnable: 0 }]);
    await node.click();
    await page.getByRole("table", { name: "Events" }).waitFor();
    await t.check("topic-listener");
    await link("← Topics").click();
    await page.getByRole("table", { name: "Topics" }).waitFor();
    await t.check("topics");
    await link("triage.sort").click();
    await expect
      .poll(() => text("Stuck keys"))
      .toMatch(/ada dead letter AGENT_FAILED: No <b>account<\/b>\. \w{8} 1 [\d.]+ \w+ 2/);
    await t.check("subscription");
    await link("1").click();
    expect(await text("Tasks")).toContain("No <b>account</b>.");
    await page.goBack();
    await page.getByRole("table", { name: "Stuck keys" }).getByRole("link").click();
    mended = true;
    await press("Retry");
    await expect.poll(() => sorted).toEqual(["bob", "ada", "ada", "ada"]);

    await host.drain();
    await t.visit(`/topics/${encodeURIComponent(Tickets.name)}`);
    await see("no host");
    await t.page.getByRole("link", { name: /^triage, no host, \d+ waiting/ }).waitFor();
  });
}
