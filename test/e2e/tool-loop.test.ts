import { setTimeout as sleep } from "node:timers/promises";
import { agent } from "@plexus/core";
import { agentTool, agentTools, tool, type Message, type Models, type Tool } from "@plexus/llm";
import type { ModelServer, StubBehaviour, StubToolCall } from "@plexus/testing";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { ENTRANCES, type LoopJob } from "../support/loop-entrances.ts";
import { fired, gate, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";

const meshes = useMeshes();
const models = useModels();

let server: ModelServer;
let llm: Models;

beforeEach(async () => {
  server = await models.server();
  const desk = { deployments: [deployment(server)], attempts: 1 };
  llm = await models.open({ groups: { desk } });
});

const calling = (...toolCalls: StubToolCall[]): StubBehaviour => ({ kind: "reply", toolCalls });
const call = (name: string, input: unknown = {}): StubToolCall => ({ name, input });
const saying = (text: string): StubBehaviour => ({ kind: "reply", text });

function plain(name: string, run: Tool["run"], more: Pick<Tool, "approve" | "timeout"> = {}): Tool {
  const { approve = false, timeout } = more;
  const options = { description: name, input: z.object({}), run, approve };
  return tool(name, { ...options, ...(timeout !== undefined && { timeout }) });
}

/** A tool that notes whom it has invited. */
function inviting(approve?: (input: { guest: string }) => boolean) {
  const guests: string[] = [];
  const invite = tool("invite", {
    description: "Invites a guest",
    input: z.object({ guest: z.string() }),
    ...(approve && { approve }),
    run: ({ guest }) => `${guest} is guest ${guests.push(guest)}`,
  });
  return { guests, invite };
}

const fail = (): never => {
  throw new Error("out of paper");
};
const allowsCy = ({ input }: { input: unknown }) => JSON.stringify(input).includes("Cy");
const withSameId = (guest: string) => ({ ...call("invite", { guest }), id: "call_0" });
const earlier = (output: string): Message[] => [
  { role: "assistant", text: "", toolCalls: [{ id: "call_0", name: "invite", input: {} }] },
  { role: "tool", results: [{ id: "call_0", name: "invite", output }] },
];

const resultsIn = (messages: readonly Message[]) =>
  messages.flatMap((one) => (one.role === "tool" ? one.results : []));
const outputsIn = (messages: readonly Message[]) => resultsIn(messages).map(({ output }) => output);

/** The last request's messages, in OpenAI's form. */
const lastSent = () =>
  server.calls.at(-1)!.body["messages"] as {
    role: string;
    content: string;
    tool_call_id?: string;
    tool_calls?: { id: string }[];
  }[];

describe.each(ENTRANCES)("$name", (entrance) => {
  const run = (job: Partial<LoopJob>) =>
    entrance.run(llm, { messages: [{ role: "user", text: "Go" }], tools: [], ...job }, () =>
      meshes.join(),
    );

  test("executes the calls of a step at the same time, and tells their results in order", async () => {
    const second = gate();
    const tools = [
      plain("first", () => second.opened.then(() => 1)),
      plain("second", () => (second.open(), 2)),
    ];
    server.next(calling(call("first"), call("second")), saying("Both"));
    const messages = await run({ tools });
    expect(outputsIn(messages)).toEqual([1, 2]);
    expect(messages.at(-1)).toMatchObject({ role: "assistant", text: "Both" });
  });

  test("tells the model of a throw, a wrong input, a check that throws and an unknown tool", async () => {
    const tools = [
      inviting().invite,
      plain("print", fail),
      { ...plain("scan", () => 1), check: fail },
    ];
    server.next(calling(call("print"), call("invite", { guest: 1 }), call("scan"), call("fax")));
    expect(resultsIn(await run({ tools }))).toMatchObject(
      ["out of paper", "does not match", "out of paper", "no tool fax"].map((text) => ({
        failed: true,
        output: expect.stringContaining(text),
      })),
    );
  });

  test("shows the model values that JSON lacks", async () => {
    class Money {
      toJSON = () => "4.50 EUR";
    }
    const row = {
      serial: 2n ** 70n,
      sizes: new Set(["S", "M"]),
      stock: new Map([["Oslo", { price: new Money() }]]),
      at: new Date(0),
    };
    const json = {
      serial: "1180591620717411303424",
      sizes: ["S", "M"],
      stock: { Oslo: { price: "4.50 EUR" } },
      at: "1970-01-01T00:00:00.000Z",
    };
    server.next(calling(call("row"), call("void")));
    const tools = [plain("row", () => row), plain("void", () => undefined)];
    expect(outputsIn(await run({ tools }))).toEqual([json, null]);
    expect(JSON.parse(lastSent().at(-2)!.content)).toEqual(json);
  });

  test.each([
    ["its own timeout", { timeout: 30 }, {}],
    ["the loop's toolTimeout", { timeout: "1h" }, { toolTimeout: 30 }],
  ] as const)("gives a tool up after %s, and fires its signal", async (_, own, limits) => {
    let reason: Promise<unknown> | undefined;
    const hang: Tool["run"] = (_input, { signal }) => {
      reason = fired(signal);
      return new Promise(() => undefined);
    };
    server.next(calling(call("hang")));
    expect(resultsIn(await run({ tools: [plain("hang", hang, own)], ...limits }))).toMatchObject([
      { failed: true, output: expect.stringContaining("timeout of 30 ms") },
    ]);
    expect(await reason).toMatchObject({ name: "TimeoutError" });
  });

  test("runs only the calls that a person allows", async () => {
    const { guests, invite } = inviting(({ guest }) => guest !== "Ada");
    server.next(calling(...["Ada", "Bo", "Cy"].map((guest) => call("invite", { guest }))));
    expect(outputsIn(await run({ tools: [invite], allows: allowsCy }))).toEqual([
      "Ada is guest 1",
      "A person has refused this call.",
      "Cy is guest 2",
    ]);
    expect([guests, server.count]).toEqual([["Ada", "Cy"], 2]);
  });

  test.each([
    ["a second tool under the name of one that needs approval", { approve: true }, "Two tools"],
    ["a timeout that is no duration", { timeout: -1 }, "not a duration"],
  ])("refuses %s before it asks the model", async (_, more, text) => {
    const second = "approve" in more ? [plain("wipe", () => "wiped")] : [];
    await expect(run({ tools: [plain("wipe", () => "wiped", more), ...second] })).rejects.toThrow(
      text,
    );
    expect(server.count).toBe(0);
  });

  test("ends when the model says nothing after a tool, with a conversation that can go on", async () => {
    const { guests, invite } = inviting();
    server.next(calling(call("invite", { guest: "Ada" })), saying(""));
    const messages = await run({ tools: [invite] });
    expect([guests, server.count]).toEqual([["Ada"], 2]);
    await run({ tools: [invite], messages: [...messages, { role: "user", text: "Thanks" }] });
    expect(lastSent().map(({ role }) => role)).toEqual(["user", "assistant", "tool", "user"]);
  });

  test("gives calls ids of their own where the model repeats one, or the history does", async () => {
    const { invite } = inviting();
    const go = { role: "user", text: "Go" } as const;
    server.next(calling(withSameId("Ada"), withSameId("Bo")), calling(withSameId("Cy")));
    const messages = await run({
      tools: [invite],
      messages: [go, ...earlier("x"), ...earlier("y"), go],
    });
    const called = lastSent().flatMap(({ tool_calls = [] }) => tool_calls.map(({ id }) => id));
    const told = lastSent().filter(({ role }) => role === "tool");
    expect(new Set(called).size).toBe(5);
    expect(told.map((one) => one.tool_call_id)).toEqual(called);
    expect(told.map(({ content }) => content)).toEqual(outputsIn(messages));
    expect(new Set(resultsIn(messages).map(({ id }) => id)).size).toBe(4);
  });

  test("stops a model that only calls tools", async () => {
    server.always(calling(call("spin")));
    await expect(run({ tools: [plain("spin", () => 0)], maxSteps: 2 })).rejects.toSatisfy((error) =>
      JSON.stringify(error).includes(entrance.outOfSteps),
    );
    expect(server.count).toBe(2);
  });

  test.runIf(entrance.records)("continues after a failure, and repeats nothing", async () => {
    const { guests, invite } = inviting();
    server.next(calling(call("invite", { guest: "Ada" })), { kind: "status", status: 500 });
    expect(outputsIn(await run({ tools: [invite], again: true }))).toEqual(["Ada is guest 1"]);
    expect([guests, server.count]).toEqual([["Ada"], 3]);
  });
});

test("a model that says nothing to the user has not answered", async () => {
  server.always(saying(""));
  await expect(llm.run("desk", { prompt: "Go", tools: [] })).rejects.toThrow("is empty");
});

test("a capability as a tool has its own timeout, or else the loop's", async () => {
  const io = { input: z.object({}), output: z.string() };
  const Archive = agent("archive", { capabilities: { dig: { ...io, timeout: "7m" }, peek: io } });
  const mesh = await meshes.join();
  await mesh.host(Archive, { dig: () => sleep(1, "dug"), peek: () => "seen" });
  const waited: unknown[] = [];
  const invoke: typeof mesh.agents.invoke = (name, capability, input, options) => {
    waited.push(options?.timeout);
    return mesh.agents.invoke(name, capability, input, options);
  };
  const agents = { ...mesh.agents, invoke };
  const made = [
    agentTool({ agents }, Archive, "dig"),
    agentTool({ agents }, Archive, "dig", { timeout: "9m" }),
    ...(await agentTools({ agents }, "archive")),
    ...(await agentTools({ agents }, "archive", { only: ["peek"], timeout: "8m" })),
  ];
  expect(made.map(({ timeout }) => timeout)).toEqual(["7m", "9m", 420_000, undefined, "8m"]);
  server.next(calling(call("archive_dig"), call("archive_peek")));
  const tools = [made[0]!, agentTool({ agents }, Archive, "peek")];
  const { messages } = await llm.run("desk", { prompt: "Go", tools }, { toolTimeout: "10m" });
  expect(outputsIn(messages)).toEqual(["dug", "seen"]);
  expect(waited).toEqual(["7m", 600_000]);
});
