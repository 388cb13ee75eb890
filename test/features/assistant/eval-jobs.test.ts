import { assistant, conversation, type AssistantOptions } from "@plexus/assistant";
import { testChat, type TestChatOptions } from "@plexus/assistant/testing";
import { agent } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import { modelAgent } from "@plexus/workflow";
import { beforeEach, expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, obedient, orders, untilJobs } from "../../support/jobs.ts";

const rig = useAssistants();
let ran: string[];
beforeEach(() => {
  ran = [];
  rig.provider.always(obedient);
});

const input = z.object({ depth: z.number().default(3) });
const dig = tool("dig", {
  description: "Digs",
  input,
  background: true,
  run: () => (ran.push("dig"), "gold"),
});
const Depot = agent("depot", {
  capabilities: { ship: { input, output: z.number(), durable: true } },
});
const tools = [dig, { agent: Depot, background: true }, { assistant: "miner", background: true }];
const ALL = [["dig"], ["depot_ship"], ["ask_miner", { message: "Hi" }]] as const;

async function evaluate(options: TestChatOptions, spec: AssistantOptions = {}) {
  const mesh = await rig.meshes.join();
  await mesh.host(Depot, { ship: () => ran.push("ship") });
  await rig.host(assistant("miner", { instructions: () => (ran.push("miner"), "Mine.") }));
  const model = { model: "stub", baseUrl: rig.provider.url, price: { input: 1, output: 1 } };
  return testChat(assistant("lead", { model, tools, ...spec }), { live: true, mesh, ...options });
}

it("in an eval, no background work starts unless it is named", async () => {
  await using chat = await evaluate({ run: ["dig"] });
  await expect(chat.send(orders(ALL))).rejects.toMatchObject({
    code: "NO_CAPABILITY",
    details: { tools: ["depot_ship", "ask_miner"] },
  });
  expect((await chat.woken()).text).toContain("gold");
  expect([ran, await chat.conversation.jobs()]).toMatchObject([["dig"], [{ name: "dig" }]]);
});

const stub = ({ depth }: { depth: number }) => `stub at ${depth}`;

it("a stub does the job of a background tool, a capability and a colleague", async () => {
  await using chat = await evaluate({ stubs: { dig: stub, depot_ship: 7, ask_miner: "Hello" } });
  const { results } = await chat.send(orders(ALL, [["wait_for_jobs"]]));
  expect(results[0]!.output).toMatchObject({ job: "job-1" });
  expect(JSON.stringify(results.at(-1))).toMatch(/stub at 3.*7.*Hello/);
  expect(ran).toEqual([]);
});

it("a recorded call of a background tool returns its receipt, and reminders need no stub", async () => {
  const stubs = [{ name: "dig", input: {}, output: { job: "job-7" } }];
  await using chat = await evaluate({ stubs }, { reminders: true });
  const remind = ["set_reminder", { note: "Rest", delay: "10ms" }] as const;
  const { results } = await chat.send(orders([["dig"]], [["current_time"], ["list_jobs"], remind]));
  expect(results[0]!.output).toEqual({ job: "job-7" });
  expect((await chat.woken()).text).toContain("Rest");
  expect(ran).toEqual([]);
});

it("an eval does not run the tool of a job that an earlier host has left", async () => {
  const hanging = { ...dig, run: () => new Promise(() => undefined) };
  const earlier = await rig.host(assistant("lead", { tools: [hanging] }), { drainTimeout: "10ms" });
  const left = conversation(await rig.meshes.join(), "lead", "c");
  await left.send(orders([["dig"]])).result;
  await untilJobs(left, "running");
  await earlier.drain();
  await using _ = await evaluate({ stubs: {} });
  await expect.poll(async () => (await left.jobs())[0]!.endedAt, PATIENT).toBeDefined();
  expect(ran).toEqual([]);
});

it("background is refused where it would have no effect", async () => {
  const sdk = { inputSchema: input, execute: () => "gold", background: true };
  expect(() => assistant("a", { tools: { sdk } })).toThrow("sdk with the option background");
  await using llm = await openModels({ model: { model: "stub", baseUrl: rig.provider.url } });
  expect(() => modelAgent(llm, "a", { tools: [dig] })).toThrow("dig runs in the background");
  const running = async () => llm.run("default", { prompt: "Hi", tools: [dig] });
  await expect(running()).rejects.toThrow("dig runs in the background");
});
