import { MeshError, agent, topic } from "@plexus/core";
import type { Locator } from "playwright-core";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { askConsole, type OpenConsole, type TestConsole } from "../support.ts";

const Till = agent("till", {
  capabilities: { pay: { input: z.email(), output: z.string(), durable: true } },
});
const Orders = topic("orders.{shop}", {
  schema: z.object({ shop: z.string(), item: z.string() }),
  durable: true,
});

export function buttons(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => {
    t = await openConsole();
    await t.mesh.host(Till, { pay: (to) => `Paid ${to}` });
  });
  afterAll(() => t.close());
  const button = (name: string) => t.page.getByRole("button", { name, exact: true });
  const see = (text: string | RegExp) => t.page.getByText(text).first().waitFor();
  /** The second click of a double click, which comes after the first one's work has ended. */
  const clickAgain = async (target: Locator) => {
    await target.hover();
    await t.page.mouse.down({ clickCount: 2 });
    await t.page.mouse.up({ clickCount: 2 });
  };

  it("stores no task with a wrong input", async () => {
    await t.visit("/agents/till");
    await t.page.getByLabel("Input", { exact: true }).fill("nobody");
    await button("Submit task").click();
    await see("INVALID_INPUT");
    expect(await t.mesh.tasks.list({ agent: "till" })).toEqual([]);
  });

  it("acts once for a double click", async () => {
    const writes: string[] = [];
    t.page.on("request", (one) => writes.push(...(one.url().match(/try$|pause$|resume$/) ?? [])));
    await t.visit("/agents/till");
    await t.page.getByLabel("Input", { exact: true }).fill("ada@example.com");
    await button("Submit task").click();
    await see("Paid ada");
    await clickAgain(button("Submit task"));
    await t.mesh.schedules.set("weekly", { every: "7d", graph: "report" });
    await t.visit("/schedules/weekly");
    await button("Pause").click();
    await clickAgain(button("Resume"));
    await t.confirm("Remove");
    await expect.poll(() => t.mesh.schedules.list()).toEqual([]);
    expect(writes).toEqual(["try", "pause"]);
  });

  it("closes the dialog of Pause when somebody else pauses", async () => {
    await t.visit("/schedules?tab=queues");
    await button("Pause").click();
    await t.mesh.queues.pause("till");
    await button("Resume").first().waitFor();
    expect(await t.page.getByRole("dialog").count()).toBe(0);
  });

  it("refuses a retry in a stopped cascade, and keeps the dead letter", async () => {
    const { mesh } = t;
    await mesh.host(agent("packer", { capabilities: { pack: { on: Orders } } }), {
      pack: () => Promise.reject(new MeshError("INVALID_INPUT", "No box.")),
    });
    await mesh.publish(Orders, { shop: "ely", item: "kettle" }, { id: "o1" });
    const letters = () => mesh.tasks.deadLetters.list({ agent: "packer" });
    await expect.poll(letters).toHaveLength(1);
    await t.visit(`/tasks/${(await letters())[0]!.id}`);
    await askConsole(t.url, "tasks/stop-cascade", { id: "o1" });
    await button("Retry").click();
    await see(/has stopped the cascade.*A retry would be canceled/);
    expect(await letters()).toHaveLength(1);
  });

  it("refuses a rewind to the future", async () => {
    await t.mesh.subscribe(Orders, () => {}, { name: "billing", from: "new" });
    await t.visit(`/topics/${encodeURIComponent(Orders.name)}/billing`);
    await button("Rewind").click();
    await t.page.getByLabel("your time zone").fill("2099-01-01T08:00");
    await button("Rewind").last().click();
    expect(await t.page.getByRole("alert").innerText()).toContain("nothing was rewound");
    await button("Back").click();
  });

  it("finds a topic's events by their key or id", async () => {
    await t.mesh.publish(Orders, { shop: "york", item: "teapot" }, { id: "o2" });
    for (const shop of ["hull", "york"]) await t.mesh.publish(Orders, { shop, item: "cup" });
    await t.visit(`/topics/${encodeURIComponent(Orders.name)}`);
    const values = () => t.page.locator(".data-value").allInnerTexts();
    await t.page.getByLabel("Key or id").fill("york");
    await expect
      .poll(values)
      .toEqual(['{"shop":"york","item":"cup"}', '{"shop":"york","item":"teapot"}']);
    await t.page.getByLabel("Key or id").fill("o2");
    await expect.poll(values).toEqual(['{"shop":"york","item":"teapot"}']);
    await t.page.getByLabel("Key or id").fill("leeds");
    await see("No stored event has this key or id");
  });

  it("says that the last hour covers only the running instances", async () => {
    await t.visit("/agents");
    const hour = t.page.locator("section", { hasText: "The last hour" });
    expect(await hour.innerText()).toContain("only what the running instances have counted");
  });

  it("is not live while its server is gone, and says where to look", async () => {
    await t.visit("/why");
    await button("Live").waitFor();
    await t.gateway.close();
    await button("Offline").waitFor();
    expect(await t.page.getByRole("main").innerText()).toContain("may have another port");
  });
}
