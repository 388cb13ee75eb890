import { expect, onTestFinished, test } from "vitest";
import { Shop, openShop } from "../../traces/shop.ts";
import type { OpenConsole } from "../support.ts";

export function tracesPage(openConsole: OpenConsole): void {
  test("a person goes from the traces to a span, and on to why it happened", async () => {
    const t = await openConsole({
      mesh: { traces: { content: true } },
      gateway: { console: { server: "nats://ada:synthetic@127.0.0.1:1" } },
    });
    onTestFinished(() => t.close());
    const { page, mesh } = t;
    await t.visit("/traces/unknown");
    await page.getByText("No trace of this is kept").waitFor();

    await using _ = await openShop(mesh);
    await mesh.get(Shop).order({ item: "teapot" });
    await expect(mesh.get(Shop).order({ item: "" })).rejects.toThrow("nothing");
    for (let n = 0; n < 8; n++) await mesh.traces.span("heartbeat", () => Promise.resolve());
    await mesh.traces.flush();
    await t.visit("/traces");
    const orders = page.getByRole("link", { name: "call shop.order" });
    await orders.nth(1).waitFor();
    expect(await page.locator(".command").textContent()).toBe(
      `plexus trace --server nats://127.0.0.1:1 --mesh ${mesh.mesh}`,
    );
    await page.getByRole("link", { name: "7 more like it" }).waitFor();
    await t.check("traces");
    await page.getByRole("searchbox").fill("chat");
    await orders.nth(1).waitFor({ state: "detached" });
    await orders.click();

    await page.locator("summary", { hasText: "invoke_agent shop.pack" }).press("Enter");
    expect(await page.getByRole("group", { name: "Input" }).textContent()).toContain("teapot");
    await t.check("trace");

    await page.getByRole("link", { name: "Why did this happen?" }).click();
    await page.getByText("answered: Seven are left: <b>ship it</b>.").waitFor();
    await page.getByRole("button", { name: "Show data" }).first().click();
    await t.check("why");

    await t.visit("/why");
    await page.getByRole("textbox").fill("coffee");
    await page.keyboard.press("Enter");
    expect(await page.getByRole("alert").textContent()).toContain("keeps no task or run");
  });
}
