import { randomUUID } from "node:crypto";
import { MeshError, agent, entity, topic } from "@plexus/core";
import { openModels, tool } from "@plexus/llm";
import type { EntityHandlers, Handlers, TaskContext } from "@plexus/mesh";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { useMeshes } from "../../../test/support/mesh.ts";
import { scriptedModel, testContext, type TestContext } from "./testing.ts";

const Parcel = z.object({ depot: z.string(), kilos: z.number().default(1) });
const Parcels = topic("parcels.{depot}", { schema: Parcel, durable: true });
const Labels = topic("labels", {
  schema: z.object({ id: z.uuid().default(randomUUID), code: z.string().transform(Number) }),
  durable: true,
});
const Scans = topic("scans", { schema: z.unknown(), subject: "depot.scans", durable: true });
const Depot = agent("depot", { capabilities: { route: { on: Parcels } } });

const depot: Handlers<typeof Depot> = {
  async route(parcel, context) {
    const next = await context.effect(["next", parcel.depot], () => "north");
    context.emit(Parcels, { depot: next }, { key: context.event!.key });
  },
};

test("a listener's handler runs its effects, and the context shows what it has emitted", async () => {
  const context = testContext({ event: { key: "p1" } });
  await depot.route({ depot: "south", kilos: 2 }, context);

  expect(context.emitted(Parcels)).toEqual([{ depot: "north", kilos: 1 }]);
  expect(context.emitted(Labels)).toEqual([]);
  expect(context.events).toEqual([
    { topic: "parcels.{depot}", key: "p1", value: { depot: "north", kilos: 1 } },
  ]);
});

test("a record replaces the effect with its key, and no other", async () => {
  const context = testContext({ records: [[["next", "south"], "east"]] });
  await depot.route({ depot: "south", kilos: 2 }, context);
  await depot.route({ depot: "west", kilos: 2 }, context);

  expect(context.emitted(Parcels).map((parcel) => parcel.depot)).toEqual(["east", "north"]);
});

test("an event is shown as its listeners get it, with one value for a varying default", () => {
  const context = testContext();
  context.emit(Labels, { code: "7" });
  context.emit(Scans, { at: new Date(0) });

  expect(context.emitted(Labels)).toEqual([{ id: expect.any(String), code: 7 }]);
  expect(context.emitted(Labels)).toEqual(context.emitted(Labels));
  expect(context.emitted(Scans)).toEqual([{ at: "1970-01-01T00:00:00.000Z" }]);
});

test("a retry keeps the records and the idempotency keys, and drops the events", async () => {
  const runs: string[] = [];
  const ship = (context: TaskContext) => {
    context.emit(Parcels, { depot: `attempt-${context.attempt}` });
    return context.effect(["ship"], async (key) => {
      runs.push(key);
      const list = await context.effect(["weigh"], () => [runs.push("weigh")]);
      if (context.attempt > 1) return list;
      list.push(-1);
      throw new Error("The carrier is down.");
    });
  };
  const first = testContext();
  await expect(ship(first)).rejects.toThrow("carrier");
  const second = first.retry();

  expect(await ship(second)).toEqual([2]);
  expect(await ship(second.retry())).toEqual([2]);
  expect(runs).toEqual([`${first.id}:ship`, "weigh", `${first.id}:ship`]);
  expect(second.emitted(Parcels)).toEqual([{ depot: "attempt-2", kilos: 1 }]);
});

test("a durable loop asks its model and runs its tool in one attempt only", async () => {
  const model = scriptedModel([{ toolCalls: [{ name: "weigh", input: {} }] }, "Two kilos."]);
  await using llm = await openModels({ model });
  const run = vi.fn<() => number>(() => 2);
  const tools = [tool("weigh", { description: "Weighs", input: z.object({}), run })];
  const ask = (effects: TaskContext) =>
    llm.run("depot", { prompt: "Weigh it.", tools }, { effects, key: ["ask"] });
  const context = testContext();

  expect((await ask(context)).text).toBe("Two kilos.");
  expect((await ask(context.retry())).text).toBe("Two kilos.");
  expect([model.requests.length, run.mock.calls.length]).toEqual([2, 1]);
});

test("a repeated key fails the test, even if the handler catches the error", async () => {
  const context = testContext();
  await context.effect(["weigh"], () => 1);
  await context.effect(["weigh"], () => 2).catch(() => undefined);

  expect(() => context.emitted(Parcels)).toThrow("twice with the same key");
  expect(() => context.retry()).toThrow("twice with the same key");
});

test("a string is replayed as a key of one part", async () => {
  const context = testContext();
  expect(await context.effect("weigh", () => 1)).toBe(1);
  expect(await context.retry().effect("weigh", () => 2)).toBe(1);
});

test("a signal cancels the handler", () => {
  const controller = new AbortController();
  const context = testContext({ signal: controller.signal, principal: "ada", attempt: 3 });
  expect([context.signal.aborted, context.principal, context.attempt]).toEqual([false, "ada", 3]);
  controller.abort();

  expect(context.signal.reason).toMatchObject({ code: "CANCELED" });
  expect(() => context.emit(Parcels, { depot: "north" })).toThrow("canceled");
});

test.each([
  [{ record: [] }, "Did you mean"],
  [{ records: { next: "east" } }, "list of pairs"],
  [{ records: [["next", "east"]] }, "A key is a list"],
  [{ records: [[["next"], () => 1]] }, "cannot be recorded"],
  [{ records: [1, 2].map((result) => [["next"], result]) }, "two records"],
  [{ attempt: 0 }, "attempt from 1"],
])("the options %j are refused", (options, message) => {
  expect(() => testContext(options as never)).toThrow(message);
});

describe("as in a task on a broker,", () => {
  const meshes = useMeshes();
  class Weight {
    readonly kilos = 2;
  }
  const handlers: Record<string, (context: TaskContext) => unknown> = {
    "a result comes back as it was recorded": async (context) => {
      const made = [new Uint8Array([1]), undefined, new Weight(), new Date(0)];
      const result = await context.effect(["make"], () => made);
      return result.map((one) => (one === null ? "null" : one?.constructor.name));
    },
    "a result with methods is refused": (context) => context.effect(["get"], () => new Response()),
    "a key without its id is refused": (context) => context.effect(["get", NaN], () => 1),
    "a key is used once": (context) =>
      Promise.all([1, 2].map((one) => context.effect(["get"], () => one))),
    "a key is free again after a failure": (context) =>
      context
        .effect(["get"], () => Promise.reject(new Error("busy")))
        .catch(() => context.effect(["get"], () => 1)),
    "an idempotency key names its effect": (context) =>
      context.effect(["a", 1], () => context.effect(["b"], (key) => key.replace(context.id, ""))),
    "an event is validated": (context) => context.emit(Parcels, { depot: 7 as never }),
    "a plain topic is refused": (context) => context.emit(topic("p", { schema: z.null() }), null),
    "an unknown option is refused": (context) =>
      context.emit(Parcels, { depot: "north" }, { id: "1" } as never),
    "an effect may not emit": (context) =>
      context.effect(["send"], () => context.emit(Parcels, { depot: "north" })),
  };
  const durable = { retry: { attempts: 1 } };
  const Twin = agent("twin", {
    capabilities: { run: { input: z.string(), output: z.unknown(), durable } },
  });

  test.each(Object.keys(handlers))("%s", async (name) => {
    const mesh = await meshes.join();
    await mesh.host(Twin, { run: (one, context) => handlers[one]!(context) });
    const task = await mesh.submit(Twin, "run", name);

    expect(await outcomeOf(() => handlers[name]!(testContext()))).toEqual(
      await outcomeOf(() => task.result()),
    );
  });
});

async function outcomeOf(run: () => unknown): Promise<unknown> {
  try {
    return await run();
  } catch (error) {
    return { code: (error as MeshError).code, message: (error as MeshError).message };
  }
}

/** The attempts of a handler that always throws, up to the one after which it is given up. */
function attemptsOf(context: TestContext, error: Error): number[] {
  const attempts: number[] = [];
  expect(() => {
    while (attempts.push(context.attempt) < 10_000) context = context.retry(error);
  }).toThrow(error);
  return attempts;
}

describe("a retry with the handler's error", () => {
  const busy = new MeshError("RATE_LIMITED", "Busy.", { details: { retryAfterMs: 60_000 } });
  const down = new Error("Down.", { cause: new Response(null, { status: 503 }) });
  const bug = new TypeError("A bug.");

  test("uses an attempt, waits or gives up by the error, the policy and the caller", () => {
    expect(attemptsOf(testContext(), bug)).toEqual([1, 2, 3, 4, 5]);
    expect(attemptsOf(testContext(), new MeshError("INVALID_INPUT", "No."))).toEqual([1]);
    expect(new Set(attemptsOf(testContext(), busy))).toEqual(new Set([1]));
    expect(attemptsOf(testContext(), down).slice(0, 7)).toEqual([1, 2, 3, 4, 5, 5, 5]);
    expect(attemptsOf(testContext({ awaited: true }), down)).toEqual([1, 2, 3, 4, 5]);
    expect(attemptsOf(testContext({ retry: { attempts: 2, wait: 0 } }), busy)).toEqual([1, 2]);
  });

  test("begins its wait again after a new record", async () => {
    let context = testContext({ retry: { wait: "3m" } });
    for (let page = 0; page < 10; page++) {
      await context.effect(["page", page], () => page);
      context = context.retry(busy);
    }
    expect(attemptsOf(context, busy).length).toBeLessThan(4);
  });

  test("is the next attempt if there is no error", () => {
    expect(testContext({ attempt: 5 }).retry().attempt).toBe(6);
  });
});

describe("the context of an entity's command", () => {
  const Stock = entity("stock", {
    state: z.object({ shelf: z.string(), count: z.number() }),
    initial: (shelf) => ({ shelf, count: 0 }),
    events: { added: z.object({ count: z.int().default(1) }) },
    fold: { added: (state, { count }) => ({ ...state, count: state.count + count }) },
    commands: { add: { input: z.number().optional(), output: z.number(), retry: { attempts: 2 } } },
  });
  const stock: EntityHandlers<typeof Stock> = {
    async add(count, context) {
      context.emit("added", await context.effect(["weigh"], () => ({ count })));
      return context.state.count;
    },
  };

  test("validates and folds events, from the initial state or a given one", async () => {
    const first = testContext({ entity: Stock, key: "a7" });
    expect(await stock.add(undefined, first)).toBe(1);
    expect(first.emitted("added")).toEqual([{ count: 1 }]);
    const second = testContext({ entity: Stock, state: first.state });
    await stock.add(4, second);
    expect(second.state).toEqual({ shelf: "a7", count: 5 });
    await expect(stock.add(0.5, testContext({ entity: Stock }))).rejects.toMatchObject({
      code: "INVALID_INPUT",
    });
    const inside = second.effect(["emit"], () => second.emit("added", {}));
    await expect(inside).rejects.toThrow("inside an effect");
  });

  test("is retried as a durable command, with its records and without its events", async () => {
    const first = testContext({ entity: Stock, command: "add" });
    await stock.add(3, first);
    const flaky = new MeshError("AGENT_FAILED", "Flaky.", { retryable: true });
    const second = first.retry(flaky);
    expect(await stock.add(9, second)).toBe(3);
    expect(() => second.retry(flaky)).toThrow(flaky);
    expect(() => first.retry(new Error("A refusal."))).toThrow("A refusal.");
  });

  test("refuses what does not fit the entity", () => {
    // @ts-expect-error the state lacks a field
    expect(() => testContext({ entity: Stock, state: { count: 1 } })).toThrow("shelf");
    // @ts-expect-error there is no such command
    expect(() => testContext({ entity: Stock, command: "take" })).toThrow("no command");
    // @ts-expect-error a state needs an entity
    expect(() => testContext({ state: {} })).toThrow("no option state");
    // @ts-expect-error there is no such event
    expect(() => testContext({ entity: Stock }).emitted("taken")).toThrow("no event");
  });
});
