import { assistant, chatHandler, conversation, serve, type Assistant } from "@plexus/assistant";
import { tool, type RunContext } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { expect, expectTypeOf, it } from "vitest";
import { z } from "zod";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const context = z.object({ plan: z.enum(["free", "pro"]), locale: z.string().default("en") });
type Context = z.output<typeof context>;
const [FREE, PRO] = [{ plan: "free" }, { plan: "pro" }] as const;
const input = z.object({ message: z.string() });
const planTool = (name: string, approve = false) =>
  tool(name, {
    description: name,
    input,
    approve,
    run: (_, told: RunContext<Context>) => `${name} for ${told.context.plan}`,
  });

const tools = ({ context: { plan } }: { context: Context }) =>
  plan === "pro" ? [planTool("export", true)] : [];
const instructions = ({ context: { plan } }: { context: Context }) => plan;
const system = () => rig.provider.calls.at(-1)!.messages[0]!.text;
const budget = ({ context: { plan } }: { context: Context }) =>
  ({ tokens: plan === "pro" ? 100_000 : 2_000, per: "day" }) as const;

/** The model calls the tool that follows "call " in the last message, and otherwise repeats that message. */
function obey(): void {
  rig.provider.always((request) => {
    const [, name, rest = ""] = /^call (\S+) ?(.*)/.exec(lastOf(request)) ?? [];
    const isOffered = name !== undefined && request.tools.includes(name);
    if (isOffered) return { kind: "reply", toolCalls: [{ name, input: { message: rest } }] };
    return { kind: "reply", text: lastOf(request) };
  });
}

async function chatWith<C>(defined: Assistant<unknown, C>, ...others: Assistant[]) {
  obey();
  for (const other of others) await rig.host(other);
  const { mesh } = await rig.host(defined);
  return Object.assign(conversation(mesh, defined, "c", { user: "ada" }), { mesh });
}

it("gives the instructions, the tools, the approval rules and the checks the context of each message", async () => {
  const seen: unknown[] = [];
  const refund = tool("refund", {
    description: "Refunds",
    input,
    approve: (_, told: RunContext<Context>) => told.context.plan === "free",
    run: (_, told: RunContext<Context>) => `refunded in ${told.context.locale}`,
  });
  const chat = await chatWith(
    assistant("shop", {
      context,
      instructions: ({ user, context: { locale } }) => `Speak ${locale} with ${user}.`,
      tools: ({ context: { plan } }) => [refund, ...(plan === "pro" ? [planTool("report")] : [])],
      checks: { before: (_, told) => void seen.push(told.context.plan) },
    }),
  );
  expectTypeOf<Parameters<typeof chat.send>[1]>().toExtend<
    { context?: { plan: string } | undefined } | undefined
  >();
  const free = await chat.send("call refund", { context: FREE }).result;
  expect(free.questions).toHaveLength(1);
  expect(rig.provider.calls.at(-1)!.tools).toEqual(["refund"]);
  const pro = await chat.send("call refund", { context: { ...PRO, locale: "fr" } }).result;
  expect(pro.text).toContain("refunded in fr");
  const { tools: offered, messages } = rig.provider.calls.at(-1)!;
  expect([offered, messages[0]!.text]).toEqual([["refund", "report"], "Speak fr with ada."]);
  expect(seen).toEqual(["free", "pro"]);
});

it.each([
  ["a wrong value", { context }, { plan: "gold" }, /does not fit assistant shop[^]*plan/],
  ["no value where one is needed", { context }, undefined, /does not fit assistant shop/],
  ["a value for no schema", {}, PRO, /takes no context/],
  ["a value over 16 KiB", { context }, { ...PRO, locale: "é".repeat(9_000) }, /16384 bytes/],
])("refuses %s, and stores nothing", async (_, spec, given, message) => {
  const chat = await chatWith(assistant("shop", spec) as Assistant);
  await expect(chat.send("Hi", { context: given }).result).rejects.toMatchObject({
    code: "INVALID_INPUT",
    message: expect.stringMatching(message) as string,
  });
  expect((await chat.history()).events).toEqual([]);
});

it("runs an approved call with the context of its own message, and regenerates with that of the last turn", async () => {
  const chat = await chatWith(assistant("shop", { context, tools, instructions }));
  const [question] = (await chat.send("call export", { context: PRO }).result).questions;
  await chat.send("Hi", { context: FREE }).result;
  await chat.regenerate().result;
  expect(system()).toBe("free");
  await chat.regenerate({ context: PRO }).result;
  expect(system()).toBe("pro");
  await chat.send("Hi", { context: FREE }).result;
  expect((await chat.answer(question!.id, true).result).text).toContain("export for pro");
});

it("passes the context through a hand-off and two colleagues, and back with a late report", async () => {
  const vault = assistant("vault", { context, tools: [planTool("open", true)] });
  const clerk = assistant("clerk", { tools: [vault] });
  const billing = assistant("billing", { context, instructions, tools: () => [clerk] });
  const chat = await chatWith(
    assistant("desk", { context, handoffs: [billing] }),
    vault,
    clerk,
    billing,
  );
  await chat.send("call transfer_to_billing", { context: FREE }).result;
  const asked = await chat.send("call ask_clerk call ask_vault call open", { context: PRO }).result;
  await chat.send("Hi", { context: FREE }).result;
  expect((await chat.answer(asked.questions[0]!.id, true).result).text).toContain("open for pro");
  expect(rig.provider.calls.at(-1)!.messages[0]!.text).toBe("pro");
});

it("deletes the conversation with a colleague that only a function has named", async () => {
  const clerk = assistant("clerk");
  const chat = await chatWith(assistant("desk", { tools: () => [clerk] }), clerk);
  await chat.send("call ask_clerk secret").result;
  const asked = conversation(chat.mesh, clerk, "desk:c", { user: "ada" });
  expect(JSON.stringify(await asked.history())).toContain("secret");
  await chat.delete();
  expect(JSON.stringify(await asked.history())).not.toContain("secret");
});

it("takes the fields of a page's body as its context, apart from the server's, and shows the customer neither", async () => {
  const models = { fast: scriptedModel(["Fast."]), deep: scriptedModel(["Deep."]) };
  const scopes: unknown[] = [];
  const shop = assistant("shop", {
    context,
    pageContext: z.object({ model: z.enum(["fast", "deep"]).default("fast") }),
    model: (scope) => (scopes.push(scope), models[scope.pageContext.model]),
  });
  const mesh = await rig.meshes.join();
  await using _ = await serve(mesh, shop);
  const route = chatHandler(mesh, shop, {
    owner: () => ({ user: "ada" }),
    context: (_request, { user }) => ({ ...FREE, locale: `SECRET-${user}` }),
  });
  const post = (id: string, added: object) => {
    const message = { id, role: "user", parts: [{ type: "text", text: "Hi" }] };
    const body = JSON.stringify({ id: "c", message, ...added });
    const headers = { "content-type": "application/json" };
    return route(new Request("http://shop.test/chat", { method: "POST", headers, body }));
  };
  const forged = { model: "deep", context: PRO, plan: "pro", token: "TOKEN" };
  expect(await (await post("m1", forged)).text()).toContain("Deep.");
  expect(await (await post("m2", {})).text()).toContain("Fast.");
  expect((await post("m3", { model: "dearest" })).status).toBe(400);
  expect(scopes[0]).toEqual({
    id: "c",
    user: "ada",
    context: { plan: "free", locale: "SECRET-ada" },
    pageContext: { model: "deep" },
  });
  const { events } = await conversation(mesh, shop, "c", { user: "ada" }).history();
  expect(events[0]).toMatchObject({
    context: { locale: "SECRET-ada" },
    pageContext: { model: "deep" },
  });
  expect(JSON.stringify(events)).not.toContain("TOKEN");
  const stream = (await route(new Request("http://shop.test/chat/c/events"))).body!;
  let shown = "";
  for await (const piece of stream) {
    if ((shown += Buffer.from(piece).toString()).includes("turn-end")) break;
  }
  expect(shown).not.toContain("SECRET");
});

it("keeps apart two objects of one model, which may hold the keys of two customers", async () => {
  const models = new Map(["ada", "bob"].map((user) => [user, scriptedModel([user, user])]));
  const mesh = await rig.meshes.join();
  await using _ = await serve(mesh, assistant("shop", { model: ({ user }) => models.get(user!)! }));
  for (const user of ["ada", "bob", "ada"]) {
    expect((await conversation(mesh, "shop", "c", { user }).send("Hi").result).text).toBe(user);
  }
});

it("raises and lowers a user's daily budget with their plan, and keeps what they have spent", async () => {
  const chat = await chatWith(assistant("shop", { context, budget, maxTokens: 100 }));
  rig.provider.always({
    kind: "reply",
    text: "Hi",
    usage: { inputTokens: 1_950, outputTokens: 1 },
  });
  const outcome = (plan: Context["plan"]) =>
    chat.send("Hi", { context: { plan } }).result.then(
      ({ status }) => status,
      ({ code }: { code: string }) => code,
    );
  expect([await outcome("free"), await outcome("free")]).toEqual(["completed", "BUDGET_EXCEEDED"]);
  expect([await outcome("pro"), await outcome("free")]).toEqual(["completed", "BUDGET_EXCEEDED"]);
});

it.each([
  ["tools", () => undefined, /returned no tools/],
  ["tools", () => [{ name: "half" }], /cannot be a tool/],
  ["budget", () => undefined, /returned nothing/],
  ["budget", () => ({ dollars: 1, per: "day" }), /budget has no "dollars"/],
  ["model", () => undefined, /returned no model/],
  ["model", () => new Promise(() => undefined), /has not returned within 50 ms/],
])(
  "fails the turn without asking a model if the function in %s is wrong",
  async (option, run, message) => {
    const chat = await chatWith(assistant("shop", { [option]: run, toolTimeout: 50 }));
    await expect(chat.send("Hi").result).rejects.toThrow(message);
    expect(rig.provider.count).toBe(0);
  },
);

it("names a colleague's tool that reports progress, without a value that the colleague hides", async () => {
  const finish = Promise.withResolvers<void>();
  const score = tool("score", {
    description: "Scores",
    input,
    async *run() {
      yield { fraud: 0.9 };
      await finish.promise;
    },
  });
  const risk = assistant("risk", { tools: [score] });
  const chat = await chatWith(
    assistant("lead", { tools: [risk], show: { colleagues: true } }),
    risk,
  );
  const turn = chat.send("call ask_risk call score");
  const events = await until(turn, (one) => one.type === "progress" && "tool" in Object(one.value));
  expect(events.at(-1)).toHaveProperty("value", { tool: "score" });
  finish.resolve();
  await turn.result;
});

it("shows the progress of a tool two colleagues deep as one flat event, only if the assistants show it", async () => {
  const finish = Promise.withResolvers<void>();
  const read = tool("read", {
    description: "Reads",
    input,
    show: true,
    async *run() {
      yield { pages: 1 };
      await finish.promise;
      return "read";
    },
  });
  const show = { colleagues: true };
  const librarian = assistant("librarian", { tools: [read] });
  const researcher = assistant("researcher", { tools: [librarian], show });
  const quiet = assistant("quiet", { tools: [researcher] });
  const chat = await chatWith(
    assistant("lead", { tools: [researcher], show }),
    librarian,
    researcher,
    quiet,
  );
  const text = "call ask_researcher call ask_librarian call read";
  const turn = chat.send(text);
  const events = await until(turn, (one) => one.type === "progress" && "tool" in Object(one.value));
  expect(events.at(-1)).toMatchObject({
    from: ["researcher", "librarian"],
    value: { tool: "read", progress: { pages: 1 } },
  });
  finish.resolve();
  await turn.result;
  const types = await Array.fromAsync(
    conversation(chat.mesh, quiet, "q").send(text),
    ({ type }) => type,
  );
  expect(types).not.toContain("progress");
});

it("refuses a context with a field that only the sender's schema knows", async () => {
  const { mesh } = await chatWith(assistant("shop", { context }));
  const newer = assistant("shop", { context: context.extend({ frozen: z.boolean().optional() }) });
  const chat = conversation(mesh, newer, "c", { user: "ada" });
  const withStray = { ...PRO, session: "7" };
  await chat.send("Hello", { context: withStray }).result;
  const options = { context: { ...PRO, frozen: true } };
  await expect(chat.send("Pay", options).result).rejects.toThrow("the field frozen");
  await expect(chat.regenerate(options).result).rejects.toThrow("the field frozen");
});
