// Runs each row of the table in docs/guides/deploying.md, as a deploy and as its rollback.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { agent, state, topic, type Duration } from "@plexus/core";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
const patiently = { timeout: 30_000, interval: 50 };
const SHORT_MS = 1_000;
const Order = z.object({ id: z.string(), shop: z.string(), note: z.string() });
const Counts = z.object({ steps: z.number() });

/** The code before each change. */
const FIRST = {
  agent: "shop",
  listener: "check",
  replaces: undefined as string | undefined,
  keep: "7d" as Duration,
  key: ({ shop }: { shop: string }) => shop,
  input: Order as z.ZodObject,
  effects: ["reserve"],
  result: "id",
  question: "Ship it?",
  answer: z.boolean() as z.ZodType,
  state: Counts as z.ZodObject,
  ending: "continues",
};
type Code = typeof FIRST;

/** What becomes of one event and one task, which wait for a person during the deploy. */
const UNHARMED = {
  event: "continues",
  task: "continues",
  /** The effects that each has run, before and after the deploy. */
  effects: ["reserve"],
  /** How often each has asked. */
  questions: 1,
  state: ["steps"],
  /** Whether the event that waits behind the first is handled. */
  isNextHandled: true,
};
type Fate = typeof UNHARMED;

const dead = (reason: string) => ({ event: reason, task: reason });
const ROWS: Record<
  string,
  [change: Partial<Code>, deploy: Partial<Fate>, rollback: Partial<Fate>]
> = {
  "edit the handler": [{ ending: "is edited" }, { event: "is edited", task: "is edited" }, {}],
  "add an optional input field": [
    { input: Order.extend({ gift: z.string().optional() }) },
    {},
    dead("INVALID_INPUT"),
  ],
  "add a required input field": [
    { input: Order.extend({ gift: z.string() }) },
    { ...dead("INVALID_INPUT"), isNextHandled: false },
    dead("INVALID_INPUT"),
  ],
  "remove an input field": [
    { input: Order.omit({ note: true }) },
    dead("INVALID_INPUT"),
    { ...dead("INVALID_INPUT"), isNextHandled: false },
  ],
  "reword a question": [{ question: "May we ship it?" }, { questions: 2 }, { questions: 2 }],
  "change a question's `schema`": [{ answer: z.string() }, { questions: 2 }, { questions: 2 }],
  "add an effect": [
    { effects: ["reserve", "notify"] },
    { effects: ["reserve", "notify"] },
    { effects: ["reserve", "notify"] },
  ],
  "change an effect's key": [
    { effects: ["hold"] },
    { effects: ["reserve", "hold"] },
    { effects: ["hold", "reserve"] },
  ],
  "change an effect's result and `schema`": [
    { result: "reservation" },
    dead("INVALID_OUTPUT"),
    dead("INVALID_OUTPUT"),
  ],
  "add an optional field to a state": [
    { state: Counts.extend({ blocked: z.boolean().optional() }) },
    { state: ["blocked", "steps"] },
    { state: ["blocked", "steps"] },
  ],
  "rename a listener, with `replaces`": [{ listener: "approve", replaces: "shop.check" }, {}, {}],
  "rename an agent, with `replaces`": [
    { agent: "store", replaces: "shop.check" },
    { task: "waits" },
    { task: "waits" },
  ],
  "change a topic's function `key`": [{ key: ({ shop }) => `shop ${shop}` }, {}, {}],
  "shorten a topic's `keep`": [{ keep: SHORT_MS }, {}, {}],
};

/** What the handlers have done, by the id of their order. */
class Trace {
  readonly effects: Record<string, string[]> = { event: [], task: [] };
  readonly endings = new Map<string, string>();
}

async function host(code: Code, trace: Trace) {
  const mesh = await meshes.join();
  const Orders = topic("orders.{shop}", {
    schema: code.input as typeof Order,
    key: code.key,
    durable: { keep: code.keep },
  });
  const on = { topic: Orders, ...(code.replaces && { replaces: code.replaces }) };
  const Shop = agent(code.agent, {
    capabilities: {
      [code.listener]: { on },
      ship: { input: code.input, output: z.void(), durable: true },
    },
  });
  const counts = mesh.state(state("counts", { schema: code.state }));
  async function handle({ id }: { id: string }, context: TaskContext): Promise<void> {
    if (!(id in trace.effects)) return void trace.endings.set(id, code.ending);
    const schema = z.object({ [code.result]: z.string() });
    for (const name of code.effects) {
      const run = () => (trace.effects[id]!.push(name), { [code.result]: id });
      await context.effect([name], run, { schema });
    }
    // An update with other content needs an effect of its own, or it may be a repeat.
    const value = { steps: 1, ...("blocked" in code.state.shape && { blocked: true }) };
    await context.effect(["count", Object.keys(value).join()], async () => {
      await counts.update(id, () => value);
    });
    await mesh.questions.ask(code.question, { key: context.id, from: id, schema: code.answer });
    trace.endings.set(id, code.ending);
  }
  const handlers = { [code.listener]: handle, ship: handle };
  await mesh.host(Shop, handlers as never, { drainTimeout: 1 });
  const order = (id: string) => ({
    ...Object.fromEntries(Object.keys(code.input.shape).map((field) => [field, "x"])),
    id,
  });
  return {
    close: () => mesh.close(),
    publish: (id: string) => mesh.publish(Orders, order(id) as never),
    submit: () => mesh.submit(Shop, "ship" as never, order("task") as never),
  };
}

async function answerAll(mesh: Mesh, code: Code): Promise<void> {
  const answer = code.answer === FIRST.answer ? true : "yes";
  for (const { id, text } of (await mesh.questions.list()).questions)
    if (text === code.question) await mesh.questions.answer(id, answer).catch(() => undefined);
}

/** Opens work under the first release, and deploys the others in turn. */
async function fateOf([from, ...later]: [Code, ...Code[]]): Promise<Fate> {
  const to = later.at(-1)!;
  const trace = new Trace();
  const mesh = await meshes.join();
  let running = await host(from, trace);
  await running.publish("event");
  const task = await running.submit();
  await expect.poll(async () => (await mesh.questions.list()).questions, patiently).toHaveLength(2);
  await running.publish("next");
  for (const code of later) {
    const shortens = code.keep === SHORT_MS;
    if (shortens) await sleep(1.5 * SHORT_MS); // the events must be older than the new keep
    const old = running;
    running = await host(code, trace);
    if (shortens) await sleep(SHORT_MS); // the new host looks for events to delete meanwhile
    await old.close();
  }
  const letterOf = async (isTask: boolean) =>
    (await mesh.tasks.deadLetters.list()).findLast(({ id }) => (id === task.id) === isTask)?.reason;
  const endOfTask = async () => {
    if (from.agent === to.agent) return trace.endings.get("task") ?? letterOf(true);
    return (await mesh.tasks.get(task.id).status()).state === "submitted" ? "waits" : undefined;
  };
  const endOfEvent = async () => trace.endings.get("event") ?? letterOf(false);
  await vi.waitUntil(async () => {
    await answerAll(mesh, to);
    return (await endOfEvent()) && endOfTask();
  }, patiently);
  // The key's events are handled in order, so this one comes after the one that has waited.
  await vi.waitUntil(
    async () => (await running.publish("last"), trace.endings.has("last")),
    patiently,
  );
  const asked = async (id: string) =>
    (await mesh.questions.list({ from: id, state: "all" })).questions.length;
  const counts = mesh.state(state("counts", { schema: z.looseObject({}) }));
  expect(trace.effects["task"]).toEqual(trace.effects["event"]);
  expect(await asked("task")).toBe(await asked("event"));
  return {
    event: (await endOfEvent())!,
    task: (await endOfTask())!,
    effects: trace.effects["event"]!,
    questions: await asked("event"),
    state: Object.keys((await counts.get("event"))!.value).toSorted(),
    isNextHandled: trace.endings.has("next"),
  };
}

describe.each(Object.entries(ROWS))("%s", (_, [change, deploy, rollback]) => {
  const changed = { ...FIRST, ...change };

  test("as a deploy", async () => {
    expect(await fateOf([FIRST, changed])).toEqual({ ...UNHARMED, ...deploy });
  });

  test("as a rollback", async () => {
    await (await host(FIRST, new Trace())).close();
    // A shorter keep could harm only the work that is open when it is deployed.
    const fate = await fateOf(change.keep ? [FIRST, changed, FIRST] : [changed, FIRST]);
    expect(fate).toEqual({ ...UNHARMED, ...rollback });
  });
});

test("the page has these rows", () => {
  const page = readFileSync(new URL("../../docs/guides/deploying.md", import.meta.url), "utf8");
  const section = page.split("\n## ").find((one) => one.startsWith("What a change does"))!;
  const rows = section.split("\n").filter((line) => line.startsWith("|"));
  expect(rows.slice(2).map((row) => row.split("|")[1]!.trim())).toEqual(Object.keys(ROWS));
});
