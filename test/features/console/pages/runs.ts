import { MeshError, agent } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { startModelServer } from "@plexus/testing";
import {
  END,
  START,
  StateGraph,
  conversation,
  hostGraph,
  reduced,
  remoteGraph,
  type HostedGraph,
} from "@plexus/workflow";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { z } from "zod";
import { plexus } from "../../../support/cli.ts";
import { askConsole, type OpenConsole, type TestConsole } from "../support.ts";

const ODD = "case 7/ä?#%";

let t: TestConsole;
let llm: Awaited<ReturnType<typeof openModels>>;
let isDown = true;
const down = () => new MeshError("AGENT_FAILED", "The <b>bank</b> is down.", { retryable: true });

const refund = new StateGraph(
  {
    amount: z.number(),
    messages: conversation(),
    risk: reduced(z.number(), { initial: () => 0, reducer: (a: number, b) => Math.max(a, b) }),
  },
  { name: "refund" },
)
  .addNode("assess", async ({ amount }) => {
    const { text } = await llm.generate("clerk", `We owe ${amount}.`);
    return { risk: amount * 7, messages: [{ role: "assistant", name: "clerk", text }] };
  })
  .addNode("approve", (_, ctx) => void ctx.interrupt("Refund so much?", z.boolean()))
  .addNode("hold", (_, ctx) => void ctx.waitFor("receipt"))
  .addNode("nag", () => Promise.reject(down()), {
    retry: { attempts: 99, first: 1, factor: 100 },
  })
  .addNode("pay", () => (isDown ? Promise.reject(down()) : { amount: 0 }))
  .addEdge(START, "assess")
  .addConditionalEdges(
    "assess",
    ({ amount }) => ({ 900: "approve", 13: "nag", 5: "hold" })[amount] ?? "pay",
    ["approve", "hold", "nag", "pay"],
  )
  .addEdge("approve", "pay")
  .addEdge("hold", "pay")
  .addEdge("nag", END)
  .addEdge("pay", END)
  .compile();

const begin = (thread: string, amount: number) =>
  remoteGraph(t.mesh, refund)
    .invoke({ amount, messages: [{ role: "user", text: "My money, please." }] }, { thread })
    .catch(() => undefined);
const statusOf = async (thread: string) =>
  (await remoteGraph(t.mesh, refund).getState(thread)).status;
const see = (text: string | RegExp) => t.page.getByRole("main").getByText(text).first().waitFor();
const value = (name: string, hasText: string) =>
  t.page.getByRole("group", { name, exact: true }).filter({ hasText }).waitFor();
const follow = (name: string | RegExp) =>
  t.page.getByRole("main").getByRole("link", { name, exact: true }).first().click();
const press = (name: string) => t.page.getByRole("button", { name, exact: true }).last().click();
const state = (word: string) => t.page.locator(".facts .badge", { hasText: word }).waitFor();
const ask = async (route: string, input = {}) => (await askConsole(t.url, route, input)).json();

const show = async (...words: string[]): Promise<unknown> =>
  JSON.parse(
    (
      await plexus([
        "workflow",
        "show",
        "refund",
        ODD,
        ...words,
        "--json",
        "--server",
        t.broker.url,
      ])
    ).stdout,
  );

export function runsPages(openConsole: OpenConsole): void {
  beforeAll(async () => void (t = await openConsole({ mesh: { traces: { store: true } } })));
  afterAll(() => t.close());

  describe("page Runs", () => {
    let host: HostedGraph;
    const models = new AsyncDisposableStack();
    afterAll(() => models.disposeAsync());
    beforeAll(async () => {
      const { url } = models.use(await startModelServer());
      const groups = {
        default: {
          deployments: [
            { model: "stub", baseUrl: url, price: { input: 0, output: 0, request: 0.25 } },
          ],
        },
      };
      llm = models.use(await openModels({ fleet: t.mesh, groups, calls: true }));
      await llm.generate("clerk", "Hello."); // loads its libraries before there is a lease to lose
      host = await hostGraph(t.mesh, refund);
      void begin("stuck", 13);
      await Promise.all([begin(ODD, 40), begin("large", 900), begin("held", 5)]);
    });

    it("leads from the list to the step that failed, and resumes there", async () => {
      await t.visit("/runs");
      await see("The <b>bank</b> is down.");
      await t.check("runs");
      await follow("Failed 1");
      await follow(ODD);
      await t.page.getByRole("link", { name: "pay, failed, leads to end" }).waitFor();
      await value("Input", '"risk": 280');
      await t.check("run");
      isDown = false;
      await press("Resume");
      await state("completed");
      await value("Output", '"amount": 0');
      expect(await statusOf(ODD)).toBe("completed");
    });

    it("forks before a step, and compares the fork with its origin", async () => {
      await follow("assess");
      await value("Output", "We owe 40.");
      const steps = t.page.getByRole("table", { name: "Steps" });
      await expect.poll(() => steps.innerText()).toContain("$0.25");
      await t.confirm("Fork before this step");
      await state("forked");
      await follow("Compare");
      await value(`messages of ${ODD}`, "We owe 40.");
      await t.check("compare");
      await press("Resume");
      await state("completed");
      await follow("Conversation");
      await see("My money, please.");
      await t.check("conversation");
      expect(await t.page.getByRole("article").count()).toBe(2);
    });

    it("answers a run's question, and sends the event that another waits for", async () => {
      await t.visit("/runs/refund/large");
      await press("Approve");
      await state("completed");
      await t.visit("/runs/refund/held");
      await t.confirm("Send the event");
      await state("completed");
      expect([await statusOf("large"), await statusOf("held")]).toEqual(["completed", "completed"]);
    });

    it("adds to a step what the agents have spent that it asked", async () => {
      const Expert = agent("expert", {
        capabilities: { think: { input: z.string(), output: z.string() } },
      });
      await t.mesh.host(Expert, {
        think: async (text) => (await llm.generate("expert", text)).text,
      });
      const think = (text: string) => t.mesh.get(Expert).think(text);
      const panel = new StateGraph({ said: z.string() }, { name: "panel" })
        .addNode("consult", async () => ({ said: await think(await think("Well?")) }))
        .addEdge(START, "consult")
        .addEdge("consult", END)
        .compile();
      await hostGraph(t.mesh, panel);
      await remoteGraph(t.mesh, panel).invoke({}, { thread: "advice" });
      await t.mesh.traces.flush();
      await t.visit("/runs/panel/advice");
      await value("Steps", "$0.50");
      expect(await t.page.locator(".facts").first().innerText()).toContain("$0.50");
    });

    it("knows a run that repeats a failing step until it is canceled", async () => {
      await expect
        .poll(() => ask("runs/repeating"))
        .toMatchObject({ rows: [{ id: "stuck", node: "nag" }] });
      await t.visit("/runs/refund/stuck");
      await t.confirm("Cancel");
      await state("canceled");
      await expect.poll(() => ask("runs/repeating")).toMatchObject({ rows: [] });
    });

    it("names commands that do the same", async () => {
      const [steps, differences] = [await show("--steps"), await show("--compare", "held")];
      expect(steps).toMatchObject([
        { node: "assess" },
        { node: "pay", state: "done", failures: 1 },
      ]);
      expect(differences).toContainEqual({ channel: "risk", before: 280, after: 35 });
    });

    it("shows a run without any host of its graph, and says what is not there", async () => {
      await host.drain();
      await t.visit("/runs/refund/held");
      await see("No process hosts this graph.");
      await value("Input", '"amount": 5');
      const held = { graph: "refund", id: "held" };
      const answers = [
        ask("runs/fork", held),
        ask("runs/show", { ...held, id: "*" }),
        ask("runs/show", { ...held, graph: "a.>" }),
        ask("runs/show", { ...held, checkpoint: 99 }),
      ];
      expect(await Promise.all(answers)).toMatchObject(
        ["NO_AGENT", "NO_RUN", "NO_RUN", "INVALID_INPUT"].map((code) => ({ error: { code } })),
      );
    });
  });

  describe("page Tasks", () => {
    const input = z.object({ to: z.string(), on: z.date() });
    const Mailer = agent("mailer", {
      capabilities: { send: { input, output: z.string(), durable: true } },
    });
    const send = async (to: string) => {
      const task = await t.mesh.submit(Mailer, "send", { to, on: new Date(0) });
      await task.result().catch(() => undefined);
      return task.id;
    };
    beforeAll(async () => {
      isDown = true;
      await t.mesh.host(Mailer, {
        send({ to, on }) {
          const problem = to.includes("@")
            ? isDown && to.endsWith(".test") && "The relay is down."
            : `${to} is no address.`;
          if (problem) throw new MeshError("AGENT_FAILED", problem, { retryable: false });
          return `sent to ${to} in ${on.getUTCFullYear()}`;
        },
      });
      await Promise.all(["a@mail.test", "b@mail.test", "c@example.com", "bob"].map(send));
    });

    it("finds a task by its error, and retries it with an edited input", async () => {
      const id = await send("<i>ada</i>");
      await t.visit("/tasks");
      await see("bob is no address.");
      await t.check("tasks");
      await t.page.getByRole("searchbox").fill("<i>ADA");
      await t.page.getByText("bob is no address.").waitFor({ state: "detached" });
      await follow(id.slice(-8));
      await value("Input", "<i>ada</i>");
      await t.check("task");
      await press("Edit and retry");
      await t.page.getByRole("textbox", { name: /^to\b/i }).fill("ada@example.com");
      await press("Retry with this input");
      await value("Result", "sent to ada@example.com in 1970");
      await expect(t.mesh.tasks.deadLetters.get(id)).rejects.toMatchObject({ code: "NO_TASK" });
    });

    it("retries those of a filter that it has counted, and no later one", async () => {
      await t.visit("/tasks?q=relay");
      await press("Retry all");
      await see("2 dead letters");
      await t.check("bulk");
      const late = await send("late@mail.test");
      isDown = false;
      await press("Retry all");
      await t.page.getByText("Retried 2 of 2.").waitFor();
      expect(await t.mesh.tasks.deadLetters.list()).toMatchObject([
        { message: "bob is no address." },
        { id: late },
      ]);
    });

    it("shows the input of a task that waits, and cancels it", async () => {
      const task = await t.mesh.submit(
        Mailer,
        "send",
        { to: "eve", on: new Date(0) },
        { delay: "1h" },
      );
      await t.visit(`/tasks/${task.id}`);
      await value("Input", "eve");
      await t.confirm("Cancel");
      await expect(task.result()).rejects.toMatchObject({ code: "CANCELED" });
    });
  });
}
