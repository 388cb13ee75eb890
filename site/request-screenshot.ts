import { join } from "node:path";
import { agent, sleep, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { openModels, tool } from "@plexus/llm";
import { connect } from "@plexus/mesh";
import { startBroker, startModelServer } from "@plexus/testing";
import type { Browser } from "playwright-core";
import { z } from "zod";
import { root } from "../packages/bundle/src/build/layout.ts";

const schema = z.object({ customer: z.string(), text: z.string() });
const Tickets = topic("tickets.{customer}", { schema, durable: true });
const Refunds = topic("refunds.{customer}", { schema, durable: true });
const Replies = topic("replies.{customer}", { schema, durable: true });
const refund = tool("refund", {
  description: "Refunds an order",
  input: z.object({ order: z.string() }),
  approve: true,
  run: () => "140 euros refunded",
});

/** Sends a made-up ticket through three agents, and saves its page as docs/images/request.png. */
export async function takeRequestScreenshot(browser: Browser): Promise<void> {
  await using broker = await startBroker();
  await using provider = await startModelServer();
  await using mesh = await connect({ servers: broker.url, name: "shop", http: false });
  const model = {
    id: "main",
    model: "stand-in",
    baseUrl: provider.url,
    apiKey: "none",
  } as const;
  const deployments = [{ ...model, price: { input: 3, output: 15 } }];
  await using llm = await openModels({ fleet: mesh, groups: { default: { deployments } } });
  const reply = { kind: "reply", usage: { inputTokens: 500, outputTokens: 100 } } as const;
  provider.next({ ...reply, text: "refund" });
  provider.next({ ...reply, toolCalls: [{ name: "refund", input: { order: "A7" } }] });
  provider.next({ ...reply, text: "We are sorry. Your refund is on its way." });

  await mesh.host(agent("triage", { capabilities: { sort: { on: Tickets } } }), {
    async sort(ticket, context) {
      await context.effect(["ask"], () => llm.generate("triage", ticket.text));
      context.emit(Refunds, ticket);
    },
  });
  await mesh.host(agent("desk", { capabilities: { answer: { on: Refunds } } }), {
    async answer({ customer, text: prompt }, context) {
      const options = {
        effects: context,
        key: ["ask"] as const,
        onApproval: mesh.questions.approver(),
      };
      const { text } = await llm.run("desk", { prompt, tools: [refund] }, options);
      context.emit(Replies, { customer, text });
    },
  });
  await mesh.host(agent("mailer", { capabilities: { send: { on: Replies } } }), {
    send(_, { attempt }) {
      if (attempt === 1) throw new Error("The mail relay has hung up.");
    },
  });
  const ticket = { customer: "acme", text: "The boots of order A7 are scuffed." };
  await mesh.publish(Tickets, ticket, { id: "ticket-4711" });
  while ((await mesh.tasks.search()).counts.completed !== 3) {
    for (const { id } of (await mesh.questions.list()).questions)
      await mesh.questions.answer(id, true, { by: "ada" });
    await sleep(200);
  }

  await using gateway = await startGateway(mesh, { port: 0, console: { local: "write" } });
  await using page = await browser.newPage({ viewport: { width: 1200, height: 860 } });
  await page.goto(`${gateway.url}/console/#/why/ticket-4711`);
  await page.getByRole("link", { name: "mailer.send" }).waitFor();
  await page.screenshot({ path: join(root, "docs", "images", "request.png") });
  console.log("wrote docs/images/request.png");
}
