import { MeshError, agent, topic } from "@plexus/core";
import { budgetBucket, openModels, readHealth, setBudget } from "@plexus/llm";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { serve } from "../../../support/http.ts";
import { upTo } from "../../../support/mesh.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const down = () =>
  Promise.reject(new MeshError("AGENT_FAILED", "The bank does not answer.", { retryable: true }));
const Bank = agent("bank", {
  capabilities: {
    pay: { input: z.number(), output: z.number(), durable: { retry: { attempts: 1 } } },
  },
});
const Orders = topic("orders", { schema: z.number(), durable: {} });
const refund = new StateGraph({ cents: z.number() }, { name: "refund" })
  .addNode("pay", down, { retry: { attempts: 99, first: "50ms", max: "1m" } })
  .addEdge(START, "pay")
  .addEdge("pay", END)
  .compile();

export function attentionPage(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());
  const see = (text: string) => t.page.getByText(text).first().waitFor();
  // A click is lost if a mended card leaves between its press and its release, and moves the button.
  const press = (name: string) => t.page.getByRole("button", { name }).last().press("Enter");

  it("lists each kind of trouble until its action has mended it", async () => {
    const { mesh, page } = t;
    await t.visit("/");
    await see("Nothing needs you now");
    await see("The store holds");

    let mended = false;
    await mesh.host(Bank, { pay: (cents) => (mended ? cents : down()) });
    await mesh.submit(Bank, "pay", 5);
    await hostGraph(mesh, refund);
    const run = remoteGraph(mesh, refund)
      .invoke({ cents: 5 }, { thread: "order-17" })
      .catch((error: unknown) => error);
    const asked = mesh.questions.ask("Refund $900 to Ada?", { schema: z.boolean() });
    const owner = await mesh.hostWorkspaces();
    await mesh.workspace("shop").head();
    await owner.drain();
    await (await mesh.subscribe(Orders, () => {}, { name: "billing" })).unsubscribe();
    await mesh.publish(Orders, 1);
    const baseUrl = `http://127.0.0.1:${await serve(async () => [500, {}])}`;
    await using llm = await openModels({
      fleet: mesh,
      groups: { fast: { deployments: [{ model: "stub", baseUrl }] } },
    });
    while ((await readHealth(mesh)).every(({ breaker }) => breaker === "closed"))
      await Promise.allSettled(upTo(8).map((n) => llm.generate("fast", `${n}`, { timeout: "1s" })));
    await setBudget(budgetBucket(mesh), "tenant:acme", { tokens: 0 });
    await mesh.halt("mailer");

    await page.reload();
    await expect
      .poll(() => page.getByRole("heading", { level: 2 }).allInnerTexts())
      .toEqual([
        "Refund $900 to Ada?",
        "Waiting work 2", // the event and the run
        "Dead letters 1",
        "Runs that repeat a failing step 1",
        "Exhausted budgets 1",
        "Open breakers 1",
        "Partitions without an owner 1",
        "Halts 1",
      ]);
    await t.check("attention");
    await page.emulateMedia({ colorScheme: "dark" });
    await t.check("attention");

    mended = true;
    await mesh.hostWorkspaces();
    await mesh.subscribe(Orders, () => {}, { name: "billing" });
    await press("Approve");
    await press("Retry");
    await press("Change limit");
    await page.getByLabel("Tokens").fill("1000");
    await page.keyboard.press("Enter");
    for (const action of ["Cancel the run", "Close breaker", "Resume"]) await t.confirm(action);
    await expect
      .poll(() => page.getByRole("main").innerText(), { timeout: 90_000 })
      .toContain("Nothing needs you now");
    expect([await asked, await run]).toMatchObject([{ answer: true }, { code: "CANCELED" }]);
  });

  it("does not call a mesh healthy that it cannot reach", async () => {
    await t.broker.kill();
    await t.page.reload();
    await see("Not checked: open questions, waiting work, dead letters");
    expect(await t.page.getByText("Nothing needs you now").count()).toBe(0);
    await t.broker.restart();
  });
}
