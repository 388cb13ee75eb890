import { assistant, conversation, serve as serveAssistant } from "@plexus/assistant";
import { MeshError, agent, topic } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { plexus } from "../../../support/cli.ts";
import { serve } from "../../../support/http.ts";
import { gate, upTo } from "../../../support/mesh.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const schema = z.object({ customer: z.string() });
const ticketsOf = (name: string) => topic(`${name}.{customer}`, { schema, durable: true });
const LATER = { retry: { attempts: 9, first: "1h", max: "1h" } } as const;
const job = { input: z.number(), output: z.void(), durable: LATER };

export function waitingPages(openConsole: OpenConsole): void {
  let t: TestConsole;
  beforeAll(async () => void (t = await openConsole()));
  afterAll(() => t.close());
  const run = (...args: string[]) =>
    plexus(args, { env: { PLEXUS_SERVERS: t.broker.url, PLEXUS_MESH: t.mesh.mesh } });
  const row = (name: string) => t.page.getByRole("row").filter({ hasText: name });
  /** The rows of the first page about one queue, each as one line. */
  const shown = (name: string) =>
    expect.poll(async () => {
      await t.page.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
      const rows = t.page.getByRole("table", { name: "Waiting work" }).getByRole("row");
      await t.page.waitForResponse(/attention\/waiting/);
      const texts = await rows.filter({ hasText: name }).allInnerTexts();
      return texts.map((text) => text.replaceAll(/\s+/g, " ")).join("\n");
    });
  const publish = (on: ReturnType<typeof ticketsOf>, events: number, keys: number) =>
    Promise.all(upTo(events).map((n) => t.mesh.publish(on, { customer: `c${n % keys}` })));

  it("counts every event behind an outage, as doctor and the commands do", async () => {
    const Tickets = ticketsOf("tickets");
    await t.mesh.host(
      agent("triage", { capabilities: { sort: { on: Tickets, durable: LATER } } }),
      {
        sort: () => Promise.reject(Object.assign(new Error("Come back later."), { status: 503 })),
      },
    );
    await publish(Tickets, 40, 10);
    await t.visit("/");
    await shown("triage.sort").toMatch(
      /^triage.sort .* 40 provider .*Come back later.*More hosts do not help/,
    );
    const line = /triage.sort has 40 open events of topic tickets.{customer}: provider/;
    await expect.poll(async () => (await run("doctor")).stdout, { timeout: 60_000 }).toMatch(line);
    expect((await run("topic", "lag")).stderr).toMatch(line);
    expect((await run("queue", "ls")).stderr).toMatch(line);
  });

  it("tells apart why tasks wait, and leaves out one that is not due", async () => {
    const { mesh } = t;
    const Clerk = agent("clerk", { capabilities: { file: job } });
    await mesh.submit(Clerk, "file", 0, { delay: "1h" });
    for (const n of [1, 2, 2, 3, 4]) await mesh.submit(Clerk, "file", n);
    await t.visit("/");
    await shown("clerk.file").toMatch(/^clerk.file 5 no host .*Start a host/);
    const details = { budget: "day", renewsAt: Date.now() + 3_600_000 };
    await mesh.host(Clerk, {
      async file(n) {
        if (n === 1) throw new TypeError("No such drawer.");
        if (n === 2) throw Object.assign(new Error("Closed."), { status: 503 });
        if (n === 3) throw new MeshError("INPUT_REQUIRED", "May I?");
      },
    });
    await shown("clerk.file").toMatch(
      /^clerk.file 2 provider .*\n(.*\n)?clerk.file 1 retry .*No such drawer/m,
    );
    const Bills = ticketsOf("bills");
    await mesh.host(agent("payer", { capabilities: { pay: { on: Bills } } }), {
      async pay({ customer }) {
        if (customer === "c0") throw new MeshError("BUDGET_EXCEEDED", "Spent.", { details });
        await mesh.questions.ask("Pay?", { schema: z.boolean() });
      },
    });
    await publish(Bills, 5, 2);
    await shown("payer.pay").toMatch(/ 3 budget .*\n.* 2 answer /);
    expect(await t.page.getByText("Nothing needs you now").count()).toBe(0);
    await t.check("waiting-work");
  });

  it("advises more hosts only while events could run, and calls a halt a halt on every page", async () => {
    const { mesh, page } = t;
    const [Scans, release] = [ticketsOf("scans"), gate()];
    const Reader = agent("reader", { capabilities: { read: { on: Scans } } });
    await mesh.host(Reader, { read: () => release.opened }, { concurrency: 1 });
    await mesh.queues.pause("reader");
    await publish(Scans, 1_001, 3);
    await t.visit("/");
    await shown("reader.read").toMatch(/1,001 paused .*plexus queue resume reader/);
    await mesh.queues.resume("reader");
    await shown("reader.read").toMatch(/1,000 too few hosts /);
    await mesh.halt("reader", { finish: true });
    await shown("reader.read").toMatch(/1,000 halted .*plexus resume reader/);
    expect((await run("topic", "lag", Scans.name)).stdout).toMatch(/halted$/m);
    await t.visit("/topics");
    await row("reader.read").getByText("halted").waitFor();
    await t.visit(`/topics/${encodeURIComponent(Scans.name)}`);
    await page.getByRole("link", { name: /^reader, halted/ }).waitFor();
    await t.visit("/schedules?tab=queues");
    await row("reader").getByText("halted").waitFor();
    await t.visit("/tasks?agent=reader&state=submitted");
    await row("reader.read").getByText("halted").first().waitFor();
    release.open();
  });

  it("counts no model call for a refusal by an open breaker, and lists a customer who got no reply", async () => {
    const Asks = ticketsOf("asks");
    const baseUrl = `http://127.0.0.1:${await serve(async () => [500, {}])}`;
    await using llm = await openModels({
      fleet: t.mesh,
      groups: { fast: { deployments: [{ model: "stub", baseUrl }] } },
    });
    const ask = () =>
      llm.generate("fast", "Hi", { wait: 0 }).catch((error: MeshError) => error.code);
    await expect
      .poll(async () => (await Promise.all(upTo(8).map(ask))).at(-1))
      .toBe("BREAKER_OPEN");
    await t.mesh.host(agent("asker", { capabilities: { ask: { on: Asks } } }), { ask });
    await publish(Asks, 1, 1);
    await expect
      .poll(() => t.mesh.tasks.list({ agent: "asker", state: "completed" }))
      .toHaveLength(1);
    await t.visit(`/topics/${encodeURIComponent(Asks.name)}`);
    await t.page.getByRole("link", { name: "Follow" }).click();
    expect(await t.page.getByText(/1 task and/).innerText()).toContain("0 model calls");

    await using _ = await serveAssistant(t.mesh, assistant("desk", { model: "fast" }), { llm });
    await conversation(t.mesh, "desk", "c")
      .send("Hi")
      .result.catch(() => undefined);
    await conversation(t.mesh, "desk", "d").send("An event", { unattended: true }).accepted;
    await t.visit("/");
    await shown("assistant-desk").toMatch(
      /desk turns 1 provider .*\n.*failed turns 1 provider .*plexus conversations desk/,
    );
  });
}
