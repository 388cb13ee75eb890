import { setTimeout as sleep } from "node:timers/promises";
import {
  MeshError,
  agent,
  entity,
  toMeshError,
  topic,
  waitReasonOf,
  type RetryPolicy,
} from "@plexus/core";
import { agentTool, tool, type LoopOptions, type Models, type Tool } from "@plexus/llm";
import type { ModelServer } from "@plexus/testing";
import { beforeEach, expect, test, vi } from "vitest";
import { z } from "zod";
import { ENTRANCES } from "../support/loop-entrances.ts";
import { useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { refusal, serviceTool } from "../support/service-tool.ts";

const meshes = useMeshes();
const models = useModels();
let server: ModelServer;
let llm: Models;

beforeEach(async () => {
  server = await models.server();
  llm = await models.open({ groups: { desk: { deployments: [deployment(server)] } } });
});

/** Makes the model call all these tools in one step, and then repeat their results. */
function callAll(tools: readonly Tool[]): void {
  server.always(({ messages }) => {
    const results = messages.filter(({ role }) => role === "tool").map(({ text }) => text);
    if (results.length > 0) return { kind: "reply", text: results.join() };
    return { kind: "reply", toolCalls: tools.map(({ name }) => ({ name, input: {} })) };
  });
}

const Trips = topic("trips", { schema: z.string(), durable: true });

/** Hosts a listener with these tools, and publishes one event. */
async function listen(tools: readonly Tool[], instead?: LoopOptions, retry: RetryPolicy = {}) {
  const Planner = agent("planner", { capabilities: { plan: { on: Trips, durable: { retry } } } });
  callAll(tools);
  const mesh = await meshes.join();
  const answers: string[] = [];
  const onApproval = vi.fn<() => boolean>(() => true);
  await mesh.host(Planner, {
    async plan(prompt, effects) {
      const options = instead ?? { effects, key: ["ask"], onApproval };
      answers.push((await llm.run("desk", { prompt, tools }, options)).text);
    },
  });
  await mesh.publish(Trips, "Oslo");
  return { mesh, answers, onApproval };
}

test.each(ENTRANCES.filter(({ name }) => /task|node|modelAgent$/.test(name)))(
  "$name continues at a waiting tool, and repeats nothing else",
  async (entrance) => {
    const seat = serviceTool("seat", { wait: "1h", approve: true }, 2);
    const run = vi.fn<() => Promise<string>>(() => sleep(600, "found"));
    const tools = [seat.tool, tool("hotel", { description: "", input: z.object({}), run })];
    callAll(tools);
    const allows = vi.fn<() => boolean>(() => true);
    const job = { messages: [{ role: "user" as const, text: "Oslo" }], tools, allows };
    const messages = await entrance.run(llm, job, () => meshes.join());
    expect(messages.at(-1)).toMatchObject({ text: "seat done,found" });
    expect([server.count, allows.mock.calls.length, run.mock.calls.length]).toEqual([2, 1, 1]);
    expect(seat.keys).toEqual(Array(3).fill(seat.keys[0]));
  },
);

test.each(ENTRANCES.filter(({ name }) => name.endsWith("modelAgent")))(
  "$name fails when its tool's wait is over",
  async (entrance) => {
    const seat = serviceTool("seat", { wait: "2s" });
    const tools = [seat.tool];
    callAll(tools);
    const job = { messages: [{ role: "user" as const, text: "Oslo" }], tools };
    const error = await entrance
      .run(llm, job, () => meshes.join())
      .catch((thrown: unknown) => thrown);
    expect(String(error)).toContain("Tool seat");
    expect(seat.keys.length).toBeGreaterThan(1);
    expect(waitReasonOf(toMeshError(error))).toBeUndefined(); // or the run's caller would wait again
  },
  20_000,
);

/** A tool that meets these statuses, and then works. */
const failing = (name: string, ...statuses: number[]) =>
  tool(name, {
    description: "",
    input: z.object({}),
    wait: "1h",
    run() {
      const status = statuses.shift();
      if (status) throw refusal(status);
      return `${name} done`;
    },
  });

test.each(ENTRANCES.filter(({ name }) => /task|node/.test(name)))(
  "$name keeps each waiting tool waiting after a 504, but not a tool that begins with one",
  async (entrance) => {
    const tools = [failing("seat", 503), failing("hotel", 503, 504, 500), failing("car", 504)];
    callAll(tools);
    const job = { messages: [{ role: "user" as const, text: "Oslo" }], tools };
    const messages = await entrance.run(llm, job, () => meshes.join());
    expect(messages.at(-1)).toMatchObject({
      text: expect.stringMatching(/^seat done,hotel done,.*504/),
    });
  },
);

test("after its wait an event is a dead letter, whose retry continues at the tool", async () => {
  const seat = serviceTool("seat", { wait: "1s", approve: true });
  const { mesh, answers, onApproval } = await listen([seat.tool]);
  const letters = () => mesh.tasks.deadLetters.list();
  await expect.poll(letters).toMatchObject([{ message: expect.stringContaining("Tool seat") }]);
  seat.refusals = 1; // the retry has the whole wait again
  await mesh.tasks.deadLetters.retry((await letters())[0]!.id);
  await expect.poll(() => answers).toEqual(["seat done"]);
  expect([server.count, onApproval.mock.calls.length, new Set(seat.keys).size]).toEqual([2, 1, 1]);
});

test("parallel calls obey the longest Retry-After", async () => {
  const [seat, bed] = ["seat", "bed"].map((name) => serviceTool(name, { wait: "1h" }, 1));
  bed!.error = refusal(429, { "retry-after": "2" });
  const began = Date.now();
  const { answers } = await listen([seat!.tool, bed!.tool]);
  await expect.poll(() => answers).toEqual(["seat done,bed done"]);
  expect(Date.now() - began).toBeGreaterThan(2_000);
});

test("the model reads an error that is no outage", async () => {
  const seat = serviceTool("seat", { wait: "1h" });
  seat.error = refusal(404);
  const { answers } = await listen([seat.tool]);
  await expect.poll(() => answers).toEqual([expect.stringContaining("404")]);
});

test.each([{}, { timeout: 300 }])(
  "an agentTool with %o waits for a host, and for that agent's service",
  async (limit) => {
    const Rail = agent("rail", {
      capabilities: { book: { input: z.object({}), output: z.string(), idempotent: true } },
    });
    const other = await meshes.join();
    const { mesh, answers } = await listen([
      agentTool(other, Rail, "book", { wait: "1h", ...limit }),
    ]);
    await expect
      .poll(() => mesh.tasks.list({ agent: "planner" }))
      .toMatchObject([{ waitsFor: { code: "NO_AGENT" } }]);
    const book = vi
      .fn<() => Promise<string>>()
      .mockRejectedValueOnce(refusal(503))
      .mockResolvedValue("booked");
    await other.host(Rail, { book });
    await expect.poll(() => answers).toEqual(["booked"]);
    expect(server.count).toBe(2);
  },
);

test("a tool waits if its time runs out because an entity has no host", async () => {
  const commands = { read: { input: z.void(), output: z.string() } };
  const Fare = entity("fare", { state: z.null(), initial: null, events: {}, fold: {}, commands });
  const other = await meshes.join();
  const run = () => other.get(Fare, "oslo").read();
  const { mesh } = await listen([
    tool("fare", { description: "", input: z.object({}), timeout: "2s", wait: "1h", run }),
  ]);
  await expect
    .poll(() => mesh.tasks.list({ agent: "planner" }))
    .toMatchObject([{ waitsFor: { code: "NO_AGENT" } }]);
  expect(server.count).toBe(1);
});

test("a listener's tool waits without an option, and nothing else is repeated", async () => {
  const [ferry, hotel] = [serviceTool("ferry", {}, 2), serviceTool("hotel", {}, 0)];
  const { answers } = await listen([ferry.tool, hotel.tool]);
  await expect.poll(() => answers).toEqual(["ferry done,hotel done"]);
  expect([server.count, hotel.keys.length, new Set(ferry.keys).size]).toEqual([2, 1, 1]);
});

test("a tool without wait has that of its listener", async () => {
  const ferry = serviceTool("ferry", {});
  const { mesh } = await listen([ferry.tool], undefined, { wait: "1s" });
  await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
  expect(ferry.keys.length).toBeGreaterThan(1);
});

test.each(ENTRANCES.filter(({ name }) => /task|node|modelAgent$/.test(name)))(
  "$name, for which a caller waits, lets the model read the outage of a tool without wait",
  async (entrance) => {
    const tools = [serviceTool("ferry", {}).tool];
    callAll(tools);
    const job = { messages: [{ role: "user" as const, text: "Oslo" }], tools };
    const messages = await entrance.run(llm, job, () => meshes.join());
    expect(messages.at(-1)).toMatchObject({ text: expect.stringContaining("503") });
  },
);

test.each([refusal(503), new MeshError("RATE_LIMITED", "Later.")])(
  "a tool does not repeat an unsafe call that has begun and met %s",
  async (error) => {
    const Bank = agent("bank", {
      capabilities: { pay: { input: z.object({}), output: z.void() } },
    });
    const [other, pay] = [await meshes.join(), vi.fn<() => Promise<void>>()];
    await other.host(Bank, { pay: pay.mockRejectedValue(error) });
    const { mesh, answers } = await listen([agentTool(other, Bank, "pay")]);
    await expect.poll(() => mesh.tasks.deadLetters.list()).toHaveLength(1);
    expect([answers, pay.mock.calls.length]).toEqual([[], 1]);
  },
);

test("an event whose loop records nothing becomes a dead letter that names the cure", async () => {
  const taxi = serviceTool("taxi", {});
  const { mesh, answers } = await listen([taxi.tool], {});
  await expect
    .poll(() => mesh.tasks.deadLetters.list())
    .toMatchObject([{ message: expect.stringContaining("effects: context") }]);
  expect([answers, server.count, taxi.keys.length]).toEqual([[], 1, 1]);
});

test("a wait that is no duration is refused", () => {
  expect(() => serviceTool("seat", { wait: true as never })).toThrow(
    "Tool seat: wait is a duration",
  );
});
