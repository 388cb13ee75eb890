import { afterAll, beforeAll, expect, it } from "vitest";
import type { OpenConsole, TestConsole } from "../support.ts";

export function schedulesPage(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());

  it("shows what no process fires, runs and pauses it, and pauses its queue", async () => {
    const { schedules, queues } = t.mesh;
    const when = { cron: "0 8 * * MON-FRI", timeZone: "Europe/Berlin" };
    await schedules.set("morning", {
      ...when,
      agent: "jobs",
      capability: "digest",
      input: { team: "<b>sales</b>" },
    });
    await schedules.set("weekly", { every: "7d", graph: "report" });
    await schedules.pause("weekly");
    await t.visit("/schedules");
    await t.page.getByText("unattended").waitFor();
    await t.check("schedules");

    await t.page.getByRole("link", { name: "morning" }).click();
    await t.page.getByText("Start a host of agent jobs").waitFor();
    expect(await t.page.getByText(/8:00:00/).count()).toBe(10);
    await t.confirm("Run now");
    await t.page.getByRole("link", { name: "fired by hand" }).waitFor();
    await t.check("schedule");
    await t.page.getByRole("button", { name: "Pause" }).click();
    await t.page.getByText("Paused by").waitFor();
    await t.confirm("Remove");
    await t.page.getByRole("link", { name: "Queues" }).click();
    await expect.poll(() => schedules.list()).toHaveLength(1);

    await t.page.getByText("no host").waitFor();
    await t.confirm("Pause");
    await t.page.getByRole("button", { name: "Resume" }).waitFor();
    await expect.poll(() => queues.pauses()).toMatchObject([{ agent: "jobs" }]);
    await t.check("queues");

    await schedules.resume("weekly");
    await t.visit("/");
    await t.page.getByText("Start a host of graph report").waitFor();
    await t.confirm("Resume");
    await expect.poll(() => queues.pauses()).toEqual([]);
  });
}
