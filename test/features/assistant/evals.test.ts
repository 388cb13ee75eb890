import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { testChat, type TestChatOptions } from "@plexus/assistant/testing";
import { agent } from "@plexus/core";
import { memory, openMemory, tool } from "@plexus/llm";
import { scriptedModel, type ScriptStep } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const input = z.object({ order: z.string(), fast: z.boolean().default(false) });
const calling = (...names: string[]) => ({
  toolCalls: names.map((name) => ({ name, input: { order: "A7", message: "?", text: "a fact" } })),
});
const ownTool = (name: string, ran: string[], approve = false) =>
  tool(name, { description: name, input, approve, run: () => (ran.push(name), "real") });

/** An eval whose "real" model follows a script. */
async function live(steps: ScriptStep[], spec: AssistantOptions, options: TestChatOptions = {}) {
  const model = scriptedModel(steps);
  const mesh = options.mesh ?? (await rig.meshes.join());
  const chat = await testChat(assistant("shop", { model, ...spec }), {
    live: true,
    mesh,
    ...options,
  });
  return { model, chat };
}

test("in an eval no kind of tool runs unless it is named", async () => {
  const ran: string[] = [];
  const mesh = await rig.meshes.join();
  const capabilities = { pay: { input: z.looseObject({}), output: z.number() } };
  const [Bank, Imported] = [agent("bank", { capabilities }), agent("mcp", { capabilities })];
  await mesh.host(Bank, { pay: () => ran.push("bank") });
  await mesh.host(Imported, { pay: () => ran.push("mcp") });
  await rig.host(assistant("billing"));
  const sdk = {
    inputSchema: input,
    onInputAvailable: () => ran.push("hook"),
    execute: () => ran.push("sdk"),
  };
  const guests = memory("guests");
  const tools = [
    ownTool("own", ran),
    ownTool("named", ran),
    { sdk },
    Bank,
    { agent: "mcp" },
    { assistant: "billing" },
  ];
  const refused = [
    "own",
    "sdk",
    "bank_pay",
    "mcp_pay",
    "ask_billing",
    "transfer_to_billing",
    "remember",
  ];
  const spec = { tools, handoffs: [{ assistant: "billing" }], memory: guests };
  const steps = [calling(...refused, "named"), "Sorry."];
  const { chat } = await live(steps, spec, { mesh, user: "ada", run: ["named"] });
  await using _ = chat;

  const error = await chat.send("Do it all.").catch((thrown: unknown) => thrown);

  expect(error).toMatchObject({ code: "NO_CAPABILITY" });
  expect((error as { details: { tools: string[] } }).details.tools.toSorted()).toEqual(
    refused.toSorted(),
  );
  expect(ran).toEqual(["named"]);
  expect(rig.provider.calls).toEqual([]);
  expect(await openMemory(mesh, guests).about("ada").list()).toEqual([]);
});

test("a provider's tool is offered as an ordinary one unless it is named", async () => {
  const search = { type: "provider", id: "x.search", args: {}, inputSchema: z.object({}) };
  const kinds: string[] = [];
  for (const options of [{ stubs: { search: "found" } }, { run: ["search"] }]) {
    const { chat, model } = await live(["Hello."], { tools: { search } }, options);
    await using _ = chat;
    const sdk = model as unknown as { doStream(call: { tools: { type: string }[] }): unknown };
    const stream = sdk.doStream.bind(sdk);
    sdk.doStream = (call) => (kinds.push(call.tools[0]!.type), stream(call));
    await chat.send("Hi");
  }
  expect(kinds).toEqual(["function", "provider"]);
});

test("a stub gets the checked input, and waits for the tool's approval", async () => {
  const ran: string[] = [];
  const tools = [ownTool("track", ran), ownTool("refund", ran, true), { assistant: "billing" }];
  const stubs = { track: (given: unknown) => given, refund: "paid", ask_billing: "fine" };
  const steps = [calling("track", "refund", "ask_billing"), "I have asked.", "Done."];
  await using chat = (await live(steps, { tools }, { stubs })).chat;

  expect((await chat.send("Refund A7.")).results).toEqual(
    expect.arrayContaining([
      { name: "track", output: { order: "A7", fast: false } },
      { name: "ask_billing", output: "fine" },
    ]),
  );
  expect((await chat.approve("refund")).results).toEqual([{ name: "refund", output: "paid" }]);
  expect(ran).toEqual([]);
});

test("recorded calls answer by their input, also for a live agent that is absent", async () => {
  const stubs = [
    { name: "mcp_find", input: { order: "B2" }, output: "Rome" },
    { name: "mcp_find", input: { order: "A7" }, output: "busy", failed: true },
    { name: "mcp_find", input: { order: "A7" }, output: "Lyon" },
  ];
  const steps = [calling("mcp_find"), calling("mcp_find"), "In Lyon."];
  await using chat = (await live(steps, { tools: [{ agent: "mcp" }] }, { stubs })).chat;
  expect((await chat.send("Where?")).results).toEqual([
    { name: "mcp_find", output: "busy", failed: true },
    { name: "mcp_find", output: "Lyon" },
  ]);
});

test("each run continues a copy of a stored conversation, and enough of them must pass", async () => {
  const { mesh, drain } = await rig.host(assistant("shop"));
  const stored = conversation(mesh, "shop", "c1", { user: "ada" });
  await stored.send("I am in Lyon.").result;
  const spec = { instructions: ({ user }: { user?: string | undefined }) => `You serve ${user}.` };
  await expect(live([], spec, { mesh })).rejects.toMatchObject({ code: "CONFLICT" });
  await drain();
  await expect.poll(() => mesh.agents.list("assistant-shop")).toEqual([]);
  const steps = ["yes", "no", "yes", "yes", "yes", "no", "maybe", "unused"];
  const { chat: evaluation, model } = await live(steps, spec, { mesh, from: stored });
  await using _ = evaluation;
  const says = async (chat: typeof evaluation) =>
    expect((await chat.send("Sure?")).text).toBe("yes");

  expect(await evaluation.repeat({ runs: 5, passRate: 0.8 }, says)).toMatchObject({ passed: 4 });
  await expect(evaluation.repeat({ runs: 5, passRate: 0.8 }, says)).rejects.toThrow(
    /2 of the first 2 runs have failed.*\nRun 1: .*'no'.*\nRun 2: .*'maybe'/,
  );

  expect(model.requests.map(({ messages }) => messages.length)).toEqual(Array(7).fill(3));
  expect(model.requests[6]).toMatchObject({
    system: "You serve ada.",
    messages: [{ text: "I am in Lyon." }, {}, {}],
  });
  expect(await stored.export()).toHaveLength(2);
});

test("a judge reads the calls and the answer, and its refusal fails the test with its reason", async () => {
  const judge = scriptedModel([
    { json: { reason: "It does.", pass: true } },
    { json: { reason: "No date is given.", pass: false } },
  ]);
  const steps = [calling("track"), "It is in Lyon."];
  const options = { judge, stubs: { track: "depot 9" } };
  await using chat = (await live(steps, { tools: [ownTool("track", [])] }, options)).chat;
  await expect(chat.judge("It is polite.")).rejects.toThrow("Send a message first");
  await chat.send("Where is A7?");

  await chat.judge("It names the place of the reference.", { reference: "Lyon" });
  await expect(chat.judge("It names a date.")).rejects.toThrow(/No date is given\.\n.*in Lyon/);
  expect(JSON.parse(judge.requests[0]!.last)).toEqual({
    answer: "It is in Lyon.",
    reference: "Lyon",
    context: expect.stringMatching(/Where is A7.*\n.*track.*\n.*depot 9/),
  });
});

test("one cap covers the turns, the colleagues and the judge, and no pass rate hides it", async () => {
  rig.provider.always(({ schema, tools, messages }) => {
    if (schema) return { kind: "reply", json: { reason: "Fine.", pass: true } };
    const asks = tools.length > 0 && messages.at(-1)!.role === "user";
    return { kind: "reply", ...(asks ? calling("ask_billing") : { text: "Fine." }) };
  });
  const price = { input: 0, output: 0, request: 1 };
  const model = { model: "stub", baseUrl: rig.provider.url, price };
  const shop = assistant("shop", { model, tools: [{ assistant: "billing" }] });
  const mesh = await rig.meshes.join();
  await using _ = await testChat(assistant("billing", { model }), { mesh, live: true, maxUsd: 99 });
  await using evaluation = await testChat(shop, {
    mesh,
    live: true,
    run: ["ask_billing"],
    maxUsd: 7.5,
  });

  const runs = evaluation.repeat({ runs: 10, passRate: 0.1 }, async (chat) => {
    await chat.send("Ask billing.");
    await chat.judge("It is fine.");
  });

  await expect(runs).rejects.toThrow("cap of $7.5");
  expect(rig.provider.calls).toHaveLength(7);
});

test("mistakes in an eval are refused by name", async () => {
  const shop = assistant("shop");
  const empty = conversation(await rig.meshes.join(), "shop", "none");
  for (const [options, text] of [
    [{ live: true, script: [] }, "takes no script"],
    [{ live: "yes" }, "live is true or false"],
    [{ maxUsd: Number.NaN }, "maxUsd is a number"],
    [{ run: "track" }, "run is a list"],
    [{ stubs: new Map() }, "stubs is {"],
    [{ stubs: { a: 1 }, run: ["a"] }, "in both stubs and run"],
    [{ from: "c1" }, "from is a conversation"],
    [{ from: empty }, "has no messages"],
  ] as const) {
    await expect(testChat(shop, options as never)).rejects.toThrow(text);
  }
  await using chat = (await live([], { tools: [ownTool("track", [])] }, { stubs: { trak: 1 } }))
    .chat;
  await expect(chat.repeat({ runs: 5, passRate: 80 }, () => {})).rejects.toThrow("passRate");
  const runs = chat.repeat({ runs: 5, passRate: 0.2 }, (one) => one.send("Hi"));
  await expect(runs).rejects.toMatchObject({
    code: "INVALID_CONTRACT",
    message: expect.stringContaining("Did you mean track?"),
  });
});
