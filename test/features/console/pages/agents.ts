import { MeshError, agent, entity, topic } from "@plexus/core";
import { END, START, StateGraph, hostGraph, remoteGraph, type NodeContext } from "@plexus/workflow";
import { afterAll, beforeAll, expect, it } from "vitest";
import { z } from "zod";
import { fired, gate } from "../../../support/mesh.ts";
import type { OpenConsole, TestConsole } from "../support.ts";

const text = { input: z.string(), output: z.string() };
const Order = z.object({
  symbol: z.string().min(1).describe("As the exchange lists it"),
  side: z.enum(["buy", "sell"]),
  lots: z.array(z.number().positive()),
  price: z.discriminatedUnion("type", [
    z.object({ type: z.literal("market") }),
    z.object({ type: z.literal("limit"), cents: z.bigint() }),
  ]),
  until: z.date().optional(),
  urgent: z.boolean().default(false),
  tags: z.record(z.string(), z.number()).optional(),
  get hedge() {
    return Order.optional();
  },
});
const Desk = agent("desk", {
  description: "Takes synthetic orders",
  capabilities: {
    place: { input: Order, output: z.object({ booked: z.number() }) },
    report: { ...text, durable: true },
    ping: { input: z.void(), output: z.string() },
    talk: {
      input: z.object({ messages: z.array(z.object({ role: z.string(), content: z.string() })) }),
      output: z.string(),
      stream: z.string(),
    },
  },
});
const Risk = agent("risk", { capabilities: { check: text } });
const Book = entity("book", {
  partitions: 2,
  state: z.number(),
  initial: 0,
  events: { added: z.number() },
  fold: { added: (sum, n) => sum + n },
  commands: { add: { input: z.number(), output: z.number() } },
});

let t: TestConsole;
const placed: unknown[] = [];
const [reported, stopped] = [gate(), gate()];
const main = () => t.page.getByRole("main");
const see = (words: string | RegExp) => main().getByText(words).first().waitFor();
const press = (name: string) => main().getByRole("button", { name, exact: true }).click();
const follow = (name: string) => main().getByRole("link", { name, exact: true }).click();
const field = (name: string) => main().getByLabel(name, { exact: true });
const result = (hasText: string) => field("Result").filter({ hasText }).waitFor();

export function agentsPage(openConsole: OpenConsole): void {
  afterAll(() => t.close());
  beforeAll(async () => {
    t = await openConsole({ mesh: { name: "shop", traces: { sample: 0.000001, logs: true } } });
    const { mesh } = t;
    for (const version of ["1.0.0", "1.1.0"])
      await mesh.host({ ...Risk, version }, { check: (symbol) => symbol });
    await mesh.host(Book, { add: (n, context) => (context.emit("added", n), context.state) });
    await mesh.host(Desk, {
      ping: () => "pong",
      async place(order) {
        placed.push(order);
        await mesh.get(Risk).check(order.symbol);
        return { booked: await mesh.get(Book, order.symbol).add(order.lots[0]!) };
      },
      async report(subject, context) {
        const timer = setInterval(() => context.progress(0.5, "half written"), 50);
        await reported.opened.finally(() => clearInterval(timer));
        return `All about ${subject}`;
      },
      async *talk({ messages }, { signal }) {
        yield* ["<b>Heard</b> ", `${messages.length}.`];
        if (messages.at(-1)?.content === "wait") await fired(signal).then(() => stopped.open());
        if (messages.at(-1)?.content === "fail") throw new MeshError("AGENT_FAILED", "No words.");
        return "";
      },
    });
    const review = new StateGraph({ symbol: z.string() }, { name: "review" })
      .addNode("check", async ({ symbol }) => ({
        symbol: `${await mesh.get(Risk).check(symbol)}!`,
      }))
      .addEdge(START, "check")
      .addEdge("check", END);
    await hostGraph(mesh, review.compile());
  });

  it("sends what a schema's form holds, and keeps it over a look at the trace", async () => {
    await t.visit("/agents/desk");
    await press("Send");
    await field("symbol").fill("SPX");
    await field("sell").check();
    for (const [at, lot] of ["7", "-2.5"].entries()) {
      await press("Add to lots");
      await field(`lots ${at + 1}`).pressSequentially(lot);
    }
    await press("Remove lots 1");
    expect(await field("lots 1").inputValue()).toBe("-2.5");
    await field("Kind of price").selectOption("type: limit");
    await field("cents").fill("9007199254740993");
    await field("until").fill("2027-01-31T09:00:00Z");
    await press("Send");
    await see(/INVALID_INPUT.*lots/);
    await field("lots 1").fill("2.5");
    await field("tags").fill('{"a":');
    await press("Send");
    await field("tags").fill('{"a":1}');
    await press("Edit as JSON");
    expect(await field("Input").inputValue()).toContain('"side": "sell"');
    await press("Edit as fields");
    await press("Send");
    await result('"booked": 2.5');
    expect(placed).toEqual([
      {
        symbol: "SPX",
        side: "sell",
        lots: [2.5],
        price: { type: "limit", cents: 9007199254740993n },
        until: new Date("2027-01-31T09:00:00Z"),
        urgent: false,
        tags: { a: 1 },
      },
    ]);
    await t.check("playground");
    await follow("Trace");
    await see("risk.check");
    await t.page.goBack();
    await result("2.5");
    expect(await field("cents").inputValue()).toBe("9007199254740993");
  });

  it("tries calls without input, streams, tasks, commands and graphs", async () => {
    await follow("ping");
    await see("plexus call desk ping");
    await press("Send");
    await result("pong");
    await follow("talk");
    await see("--stream");
    await press("Send");
    await see("<b>Heard</b> 0.");
    await follow("report");
    await field("Input").fill("cats");
    await press("Submit task");
    await see("half written");
    reported.open();
    await result("All about cats");
    await t.visit("/agents/book");
    await field("Key of the book").fill("a b");
    await field("Input").fill("4");
    await press("Send");
    await result("4");
    await see("plexus call book add 4 --key 'a b'");
    await follow("Shards");
    await see("held");
    await t.visit("/agents/workflow-review");
    await field("symbol").fill("DAX");
    await press("Start run");
    await expect.poll(() => field("Result").innerText()).toContain("DAX!");
  });

  it("chats with the whole conversation, and stops the handler", async () => {
    await t.visit("/agents/desk?tab=chat");
    for (const [said, shown] of [
      ["hello", "<b>Heard</b> 1."],
      ["fail", "No words."],
      ["wait", "<b>Heard</b> 5."],
    ] as const) {
      await field("Message").fill(said);
      await press("Send");
      await see(shown);
    }
    await press("Stop");
    await stopped.opened;
    expect(await field("Message").inputValue()).toBe("");
    await t.check("chat");
  });

  it("draws who talks to whom, halts, resumes and drains", async () => {
    await t.visit("/agents?period=lifetime"); // on a busy machine, the tests above take more than a minute
    await main().getByRole("link", { name: "desk, 1 instance, leads to book, risk" }).waitFor();
    await main()
      .getByRole("link", { name: "workflow-review, 1 instance, leads to risk" })
      .waitFor();
    await see("1.0.0 × 1, 1.1.0 × 1");
    await t.check("agents");
    await follow("Delays between them");
    await main()
      .getByRole("row", { name: /^desk book command 1 .* m?s/ })
      .waitFor();
    await t.visit("/agents/risk?tab=instances");
    await t.confirm("Halt");
    await see("local halted risk");
    await expect.poll(() => t.mesh.halts()).toHaveLength(1);
    await expect(t.mesh.get(Risk).check("a")).rejects.toMatchObject({ code: "HALTED" });
    await t.check("instances");
    await press("Resume");
    await t.confirm("Drain");
    await expect.poll(() => [t.mesh.agents(Risk).length, t.mesh.halts()]).toEqual([1, []]);
    await t.visit("/agents/gone");
    await see("No instance of gone is running");
  });

  it("shows the last hour and topics, and the stack and log of a failed task and step", async () => {
    const { mesh } = t;
    const Alarms = topic("alarms", { schema: z.string() });
    const Probe = agent("probe", { capabilities: { look: { ...text, durable: true } } });
    async function lookAround(_: unknown, { log }: Pick<NodeContext, "log">): Promise<never> {
      log.info({}, "looking around");
      await mesh.publish(Alarms, "smoke");
      throw new Error("no view", { cause: new Error("the lens is dirty") });
    }
    await mesh.host(Probe, { look: lookAround });
    const graph = new StateGraph({}, { name: "survey" })
      .addNode("look", lookAround)
      .addEdge(START, "look")
      .addEdge("look", END)
      .compile();
    await hostGraph(mesh, graph);
    const task = await mesh.submit(Probe, "look", "", { retry: { attempts: 1 } });
    await Promise.allSettled([task.result(), remoteGraph(mesh, graph).invoke({}, { thread: "s" })]);
    for (const path of [`/tasks/${task.id}`, "/runs/survey/s"]) {
      await t.visit(path);
      await main()
        .getByRole("heading", { level: 1, name: /^(probe.look|s)$/ })
        .waitFor();
      await field("Stack")
        .filter({ hasText: /at \S*lookAround[^]*the lens is dirty/ })
        .waitFor();
      await field("Log").filter({ hasText: "info (attempt 1) looking around" }).waitFor();
    }
    await t.check("failed-step");
    await t.visit("/agents");
    await main().getByRole("link", { name: "probe, 1 instance, leads to alarms" }).waitFor();
    await see(/^Errors: [1-9]/);
    expect(await main().getByText("Spent on models").textContent()).toContain(": $0.00");
  });
}
