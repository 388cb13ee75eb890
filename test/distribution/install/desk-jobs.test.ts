import { serve } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { noBrowser, openBrowser } from "../../features/console/support.ts";
import { digTeam } from "../../support/dig-team.ts";
import { ask, obedient, orders } from "../../support/jobs.ts";
import { silent } from "../../support/mesh.ts";
import { startDesk } from "./desk-page.ts";

/** The page's server needs only the assistant's name and `show`. The test hosts the assistant itself. */
const ASSISTANT = `import { assistant } from "plexus/assistant";
export const support = assistant("support", { show: { cost: true, colleagues: true } });`;

const digs = (hole: string) => ["dig", { hole }] as const;

test.skipIf(noBrowser)(
  "the chat page shows the tree of jobs and the turns that they start, and lets the user approve, cancel and stop",
  { timeout: 300_000 },
  async () => {
    await using desk = await startDesk([], { "assistant.ts": ASSISTANT });
    await using provider = await startModelServer();
    provider.always(obedient);
    await using mesh = await connect({ servers: desk.servers, log: silent, http: false });
    const model = { model: "stub", baseUrl: provider.url, price: { input: 1, output: 1 } };
    await using llm = await openModels({ fleet: mesh, model });
    const { lead, mid, finish } = digTeam("support");
    await using hosts = new AsyncDisposableStack();
    hosts.use(await serve(mesh, mid, { llm, drainTimeout: "100ms" }));
    hosts.use(await serve(mesh, lead, { llm, drainTimeout: "100ms" }));
    await using tab = await openBrowser();
    const { page } = tab;
    let loads = 0;
    page.on("request", (request) => (loads += Number(request.url().endsWith("/jobs"))));
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    const panel = page.getByRole("region", { name: "Background jobs" });
    const answer = (text: string) =>
      page
        .getByRole("article", { name: "Assistant" })
        .filter({ hasText: text, has: button("Regenerate") });
    async function say(text: string): Promise<void> {
      await page.getByRole("textbox", { name: "Message", exact: true }).fill(text);
      await button("Send").click();
    }

    await page.goto(desk.url);
    await say("Hello");
    await answer("heard: Hello").waitFor();
    expect(await panel.count()).toBe(0);

    await say(orders([digs("a")], [ask("mid", [digs("<b>b</b>")], [digs("c")])]));
    await panel.getByText("deep in <b>b</b>").waitFor();
    await panel.getByText(/^4 working · \$0\.\d+$/).waitFor();
    await say(orders([["set_reminder", { note: "tea time", delay: "1s" }]]));
    await answer("is due").waitFor();
    finish("a");
    await answer("gold in a").waitFor();
    expect(loads).toBe(1);
    await page.reload();
    await answer("gold in a").waitFor();
    expect(await answer("is due").count()).toBe(1);
    provider.next({ kind: "reply", text: "Gold again." });
    await button("Regenerate").last().click();
    await answer("Gold again.").waitFor();
    expect(await answer("gold in a").count()).toBe(0);
    expect(await page.getByRole("alert").count()).toBe(0);
    expect(await page.getByRole("article", { name: "You" }).count()).toBe(3);

    await say(orders([ask("mid", [["blast", { hole: "d" }]])]));
    await panel.getByText("Needs approval").waitFor();
    await button("Approve").waitFor();
    await tab.check("chat-jobs");
    await button("Approve").click();
    await answer("boom").waitFor();

    await button("Cancel Dig (job-2.2)").click();
    await panel.getByText("2 working, 3 done, 1 canceled").waitFor();
    await button("Stop all").click();
    await panel.getByText("3 done, 3 canceled").waitFor();
    // The panel has closed, and the page still follows the newest message.
    expect(await panel.getByRole("group", { name: "All jobs" }).count()).toBe(0);
    await button("Go to the newest message").waitFor({ state: "detached" });

    // An edit abandons the jobs of the later turns.
    await button("Edit").first().click();
    await page.getByRole("textbox", { name: "Your message" }).fill("Bye");
    await button("Save").click();
    await answer("heard: Bye").waitFor();
    await panel.waitFor({ state: "detached" });
  },
);
