import { expect, test } from "vitest";
import { startPlexus } from "../../support/cli.ts";
import { sized } from "../../support/size.ts";
import { noBrowser, openBrowser } from "./support.ts";

test.skipIf(noBrowser)(
  "a newcomer approves the demo's large order, and reads why it was proposed",
  async () => {
    // The order is proposed at the same bar each time, within the first 1,200.
    const bars = ["--symbols", "0", "--rate", "3000", ...sized(["--seconds", "0.4"], [])];
    await using demo = startPlexus(["demo", "--stay", ...bars]);
    await using browser = await openBrowser();
    const { page, check } = browser;
    await demo.waitForLine(/keeps running/, 100_000);
    await demo.waitForLine("No model: sentiment runs in lexicon mode");
    await page.goto(/http\S+/.exec(await demo.waitForLine(/waits for your approval/))![0]);
    await page.getByRole("button", { name: "Approve" }).waitFor();
    await page.getByText("The replay of market data is over").waitFor();
    await page.getByText(/^plexus inbox --server \S+ --mesh demo$/).waitFor();
    await check("demo");
    await page.getByRole("button", { name: "Approve" }).click();
    const told = await demo.waitForLine(/The large order is filled/);
    await page.getByRole("link", { name: /why/i }).first().click();
    await page.getByText("above its slow average").first().waitFor();
    await check("demo-why");
    expect(told).toContain(page.url().split("?")[0]);
    await page.getByText(/a large order \(above \$/).waitFor();
    await page.getByRole("link", { name: "Tasks", exact: true }).click();
    await page.getByText("The desk bought").first().waitFor();
    await page.getByRole("link", { name: "Traces", exact: true }).click();
    await page.getByRole("link", { name: "propose a client's order" }).waitFor();
    expect(await demo.kill("SIGINT")).toMatchObject({ code: 0 });
    expect(demo.stderr()).toBe("");
  },
  180_000,
);
