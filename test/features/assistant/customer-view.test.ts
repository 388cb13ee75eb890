import { randomUUID } from "node:crypto";
import {
  UserFacingError,
  assistant,
  chatHandler,
  conversation,
  serve,
  type AssistantSpec,
} from "@plexus/assistant";
import { agent, sleep } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { openModels, tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { testKey } from "../../support/gateway.ts";
import { silent } from "../../support/mesh.ts";
import { pageOf } from "../../support/ui-parts.ts";

const rig = useAssistants();
const OPEN = { exceptions: true, cost: true, model: true, staff: true };
const say = (text: string) => ({ kind: "reply", text }) as const;
const calling = (...names: string[]) => ({
  kind: "reply" as const,
  reasoning: "I keep SECRET-reasoning to myself.",
  toolCalls: names.map((name) => ({ name, input: { message: "Go" } })),
});
const input = z.object({ message: z.string() });
const throwing = (name: string, error: Error) =>
  tool(name, { description: name, input, run: () => Promise.reject(error) });
const orders = throwing("orders", new Error("SECRET-exception at db-3"));
const refund = tool("refund", { description: "Refunds", input, approve: true, run: () => "paid" });
const Depot = agent("depot", { capabilities: { stock: { input, output: z.string() } } });

/** Serves an assistant with a model whose reasoning is stored, and gathers the host's warnings. */
async function host(name: string, spec: AssistantSpec) {
  const logged: string[] = [];
  const warn = (_fields: object, text: string) => void logged.push(text);
  const log = { ...silent, warn, child: () => log };
  const mesh: Mesh = await rig.meshes.join({ log });
  const access = { apiKey: "none", baseUrl: rig.provider.url, price: { input: 1, output: 1 } };
  const model = { provider: "anthropic", model: "SECRET-model", ...access } as const;
  const llm = await openModels({ fleet: mesh, model });
  onTestFinished(() => llm[Symbol.asyncDispose]());
  return { logged, mesh, served: await serve(mesh, assistant(name, spec), { llm }) };
}

/** The bytes of an endless stream, up to the end of its first `turns` turns. */
async function eventsIn(response: Response, turns = 1): Promise<string> {
  let text = "";
  for await (const piece of response.body!) {
    text += Buffer.from(piece).toString();
    if (text.split('"turn-end"').length > turns) break;
  }
  return text;
}

/** The events that a chat route gives, which knows only the assistant's name and has a connection of its own. */
async function eventsAtRoute(id: string): Promise<string> {
  const route = chatHandler(await rig.meshes.join(), "shop", { owner: () => ({ user: "ada" }) });
  return eventsIn(await route(new Request(`http://app.test/api/chat/${id}/events`)));
}

const rpc = (method: string, params: object) => ({ jsonrpc: "2.0", id: 1, method, params });
const a2a = (method: string) => {
  const message = { messageId: randomUUID(), role: "ROLE_USER", parts: [{ text: "Hi" }] };
  return rpc(method, { message });
};
const said = (id: string) => {
  const message = { id: randomUUID(), role: "user", parts: [{ type: "text", text: "Hi" }] };
  return { id, messages: [message], trigger: "submit-message" };
};
const messages = [{ role: "user", content: "Hi" }];
/** One message through each protocol. */
const requests = (id: string): [path: string, body: object][] => [
  ["/assistants/shop", said(id)],
  ["/v1/chat/completions", { model: "shop", messages }],
  ["/v1/responses", { model: "shop", input: "Hi", stream: true }],
  ["/v1/messages", { model: "shop", messages, max_tokens: 100, stream: true }],
  ["/a2a/shop", a2a("SendMessage")],
  ["/a2a/shop", a2a("SendStreamingMessage")],
  ["/mcp", rpc("tools/call", { name: "shop_chat", arguments: { message: "Hi" } })],
];

it("lets no planted secret out through any protocol, while staff and the log get all", async () => {
  await host("billing", { budget: { usd: 0, per: "day" } });
  const { mesh, logged } = await host("shop", {
    instructions({ tenant }) {
      if (tenant === "broken") throw new Error("SECRET-instructions-threw");
      return "The discount code is SECRET-instructions.";
    },
    tools: [orders, refund, Depot, { assistant: "billing" }],
  });
  await mesh.host(Depot, {
    stock() {
      throw new UserFacingError("Sold out.", { cause: new Error("SECRET-cause") });
    },
  });
  const keys = {
    ada: testKey("ada", { tenant: "acme" }),
    poor: testKey("poor", { tenant: "acme", budget: { usd: 0.000_001 } }),
    eve: testKey("eve", { tenant: "broken" }),
  };
  const gateway = await startGateway(await rig.meshes.join(), {
    port: 0,
    limits: { drain: "200ms" },
    agents: ["shop"],
    callers: { keys: Object.values(keys).map(({ entry }) => entry) },
  });
  onTestFinished(() => gateway.close());
  const request = (who: keyof typeof keys, path: string, body?: object) =>
    fetch(gateway.url + path, {
      ...(body && { method: "POST", body: JSON.stringify(body) }),
      headers: {
        ...keys[who].headers,
        "content-type": "application/json",
        accept: "application/json, text/event-stream",
        "a2a-version": "1.0",
      },
    });
  const seen: string[] = [];
  const ask = async (...asked: Parameters<typeof request>) => {
    const response = await request(...asked);
    seen.push(JSON.stringify([...response.headers]), await response.text());
    return seen.at(-1)!;
  };
  await expect.poll(() => ask("ada", "/assistants"), { timeout: 20_000 }).toContain("shop");
  rig.provider.next(say("SECRET-answer"));
  const foreign = conversation(mesh, "shop", "c", { user: "key:ada", tenant: "other" });
  await foreign.send("SECRET-tenant").result;

  const echo = { kind: "status", status: 404, message: "No: SECRET-instructions" } as const;
  for (const [path, body] of requests("c")) {
    rig.provider.next(calling("orders", "depot_stock", "ask_billing", "refund"), say("Sorry."));
    expect(await ask("ada", path, body)).toContain("Sorry.");
    expect(await ask("poor", path, body)).toContain("This chat has reached its limit");
    expect(await ask("eve", path, body)).toContain("The assistant could not answer.");
  }
  const chat = conversation(mesh, "shop", "c", { user: "key:ada", tenant: "acme" });
  const question = (await chat.history()).events.find((one) => one.type === "question")!;
  const approval = { id: question.id, approved: true };
  const part = { type: "tool-refund", toolCallId: question.call.id, state: "approval-responded" };
  const click = { id: "m", role: "assistant", parts: [{ ...part, input: {}, approval }] };
  const clicked = await ask("ada", "/assistants/shop", { ...said("c"), messages: [click] });
  expect(clicked).toContain("Only staff may approve refund.");
  rig.provider.always(echo);
  const outcome = chat.answer(
    question.id,
    { approved: false, reason: "SECRET-remark" },
    { by: "SECRET-staff" },
  );
  await expect(outcome.result).rejects.toThrow("SECRET-instructions");

  expect(await ask("ada", "/assistants/shop/c/messages")).toContain('"errorText":"Sold out."');
  await ask("ada", "/assistants/shop/conversations");
  for (const who of ["ada", "poor", "eve"] as const) {
    expect(await ask(who, "/a2a/shop", rpc("ListTasks", {}))).toContain("TASK_STATE_FAILED");
    const events = await request(who, "/assistants/shop/c/events");
    seen.push(await eventsIn(events, who === "ada" ? 2 : 1));
  }
  const planted = /.{0,80}(?:SECRET|Budget |\$\d|plexus llm|costUsd|inputTokens|userApproves)/;
  expect(seen.flatMap((text) => planted.exec(text) ?? [])).toEqual([]);

  const whole = JSON.stringify((await chat.history()).events);
  for (const kept of ["reasoning", "exception", "model", "staff", "remark", "instructions"]) {
    expect(whole).toContain(`SECRET-${kept}`);
  }
  expect(whole).toContain("plexus llm budget");
  expect(logged).toContain("tool orders of shop has failed: SECRET-exception at db-3");
});

it("gives a customer an id that finds the turn's exception in the host's log", async () => {
  const logged: object[] = [];
  const log = { ...silent, warn: (fields: object) => void logged.push(fields), child: () => log };
  const shop = assistant("shop", {
    instructions: () => Promise.reject(new Error("SECRET-instructions-threw")),
  });
  const { mesh } = await rig.host(shop, {}, { log });
  await conversation(mesh, "shop", "c", { user: "ada" }).send("Hi").result.catch(String);

  const told = /could not answer\. Error id: ([^"]+)"/.exec(await eventsAtRoute("c"));
  const err = expect.objectContaining({ message: "SECRET-instructions-threw" });
  expect(logged).toContainEqual(expect.objectContaining({ turn: told![1], err }));
});

it("hides what was stored before the option was removed, and keeps hiding while no host runs", async () => {
  const client = await rig.meshes.join();
  const talk = (id: string) => {
    rig.provider.next(calling("orders"), say("Sorry."));
    return conversation(client, "shop", id, { user: "ada" }).send("Hi").result;
  };
  const first = await host("shop", { tools: [orders], show: OPEN });
  await talk("early");
  const open = await eventsAtRoute("early");
  expect(open).toMatch(/SECRET-model.*costUsd[^]*SECRET-exception/);
  expect(open).not.toContain("SECRET-reasoning");
  await first.served.drain();

  const second = await host("shop", { tools: [orders] });
  await talk("late");
  expect(await eventsAtRoute("early")).not.toMatch(/SECRET|costUsd/);
  await second.served.drain();
  expect(await eventsAtRoute("late")).not.toMatch(/SECRET|costUsd/);
});

it.each([
  [OPEN, "SECRET-exception at db-3"],
  [{}, "The tool has failed."],
])("shows after a hand-off to show: %j only what both assistants show", async (show, output) => {
  await host("billing", { tools: [orders], show });
  const { mesh } = await host("shop", {
    handoffs: [{ assistant: "billing" }],
    show: { reasoning: true, exceptions: true },
  });
  const transfer = { ...calling("transfer_to_billing"), reasoning: "Billing knows." };
  rig.provider.next(transfer, calling("orders"), say("Sorry."));
  await conversation(mesh, "shop", "c", { user: "ada" }).send("Hi").result;
  const events = await eventsAtRoute("c");
  expect(events).toContain("Billing knows.");
  expect(events).toContain(`"output":"${output}"`);
  expect(events).not.toMatch(/SECRET-reasoning|costUsd/);
});

it.each([
  [true, ["balance"], true],
  [true, [], false],
  [["other"], true, false],
])(
  "with outputs %j and a hand-off to %j, a page gets an output: %s",
  async (home, outputs, gets) => {
    const balance = tool("balance", {
      description: "Reads the balance",
      input,
      async *run() {
        yield "SECRET-progress";
        await sleep(300);
        return "SECRET-result";
      },
    });
    await host("billing", { tools: [balance], show: { outputs } });
    const handoffs = [{ assistant: "billing" }];
    const { mesh } = await host("shop", { handoffs, show: { outputs: home } });
    rig.provider.next(calling("transfer_to_billing"), calling("balance"), say("Done."));
    const page = pageOf(mesh, "shop");
    const live = page.send();
    await live.done;
    const [streamed, loaded] = [JSON.stringify(live.chunks), JSON.stringify(await page.reload())];
    expect([
      streamed.includes("SECRET-progress"),
      streamed.includes("SECRET-result"),
      loaded.includes("SECRET-result"),
    ]).toEqual([gets, gets, gets]);
  },
);

it("refuses to show the output of a tool that it does not have", async () => {
  const hosting = host("shop", { tools: [orders], show: { outputs: ["order"] } });
  await expect(hosting).rejects.toThrow(/show.outputs names "order".*orders/);
});

it("gives customers their own reason for a refusal", async () => {
  const { mesh } = await host("shop", { tools: [refund], userApproves: ["refund"] });
  rig.provider.next(calling("refund"), say("May I?"), say("As you wish."));
  const chat = conversation(mesh, "shop", "c", { user: "ada" });
  const [question] = (await chat.send("Hi").result).questions;
  const refusal = { approved: false, reason: "I prefer a voucher." };
  await chat.answer(question!.id, refusal, { asUser: true }).result;
  const route = chatHandler(mesh, "shop", { owner: () => ({ user: "ada" }) });
  const page = await route(new Request("http://app.test/api/chat/c/messages"));
  expect(await page.text()).toContain(refusal.reason);
});
