import { conversation, serve } from "@plexus/assistant";
import { afterAll, beforeAll, expect, test } from "vitest";
import { digTeam } from "../../../support/dig-team.ts";
import { ask, obedient, orders, untilJobs } from "../../../support/jobs.ts";
import { deployment, useModels } from "../../../support/models.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const digs = (hole: string) => ["dig", { hole }] as const;

export function jobsPage(openConsole: OpenConsole): void {
  let t: TestConsole;
  const stubs = useModels();
  beforeAll(async () => void (t = await openConsole({ mesh: { audit: true } })), 120_000);
  afterAll(() => t.close());

  test("staff see the tree and the turns that it starts, open a job's conversation, and cancel", async () => {
    const { mesh, page } = t;
    const server = await stubs.server();
    server.always(obedient);
    const groups = { default: { deployments: [deployment(server)] } };
    const options = {
      llm: await stubs.open({ fleet: mesh, groups }),
      drainTimeout: "100ms",
    } as const;
    const { lead, mid, finish } = digTeam();
    await using hosts = new AsyncDisposableStack();
    hosts.use(await serve(mesh, mid, options));
    hosts.use(await serve(mesh, lead, options));
    const chat = conversation(mesh, "lead", "c", { user: "ada", tenant: "acme" });
    const tree = page.getByRole("group", { name: "Jobs" });
    await t.visit("/assistants/lead/c?user=ada&tenant=acme");
    await page.getByText("Say something to lead").waitFor();
    expect(await page.getByRole("heading", { name: "Jobs" }).count()).toBe(0);

    const remind = ["set_reminder", { note: "tea", delay: "1h" }] as const;
    const below = ask("mid", [digs("<b>b</b>")], [digs("c")]);
    await chat.send(orders([digs("a")], [below], [remind])).result;
    await tree.getByText("deep in <b>b</b>").waitFor();
    await page.getByText(/^1 scheduled, 4 running · [\d,]+ tokens/).waitFor();
    finish("a");
    const woken = page.getByText("The assistant is woken by job-1");
    await woken.waitFor();
    await page.reload();
    await woken.waitFor();
    await tree.waitFor();
    expect(await page.locator(".agents-own").count()).toBe(1);
    await t.check("assistant-jobs");

    await t.confirm("Cancel job-2.2");
    await tree.getByText("canceled", { exact: true }).waitFor();
    await t.confirm("Stop all");
    await untilJobs(chat, "completed", "canceled", "canceled", "canceled", "scheduled");
    const audited = () =>
      Array.fromAsync(mesh.audit.read({ action: "console.assistants.cancel-job" }));
    await expect
      .poll(async () => (await audited()).at(-1))
      .toMatchObject({ target: "lead/c/job-2.2" });

    await tree.getByRole("link", { name: "ask_mid" }).click();
    await page.getByRole("heading", { name: "Chat with mid" }).waitFor();
    await tree.getByText('{"hole":"c"}').waitFor();
  });
}
