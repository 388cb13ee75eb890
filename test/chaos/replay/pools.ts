import { setTimeout as sleep } from "node:timers/promises";
import { agent, toMeshError } from "@plexus/core";
import { openModels, tool, type Models } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import {
  Command,
  END,
  MemoryCheckpointer,
  START,
  StateGraph,
  type NodeContext,
} from "@plexus/workflow";
import pLimit from "p-limit";
import pMap from "p-map";
import PQueue from "p-queue";
import { z } from "zod";
import { draws } from "./programs.ts";
import type { Rewriting } from "./rewriting.ts";
import { dying, mortal } from "./trials.ts";

type Pool = (
  items: string[],
  size: number,
  work: (item: string) => Promise<void>,
) => Promise<unknown>;
type Context = Pick<TaskContext, "effect"> & Partial<Pick<NodeContext, "interrupt">>;

export const POOLS = {
  "p-map": (items, concurrency, work) => pMap(items, work, { concurrency }),
  "p-limit": (items, size, work) => pLimit(size).map(items, work),
  "p-queue": (items, concurrency, work) =>
    new PQueue({ concurrency }).addAll(items.map((item) => () => work(item))),
  "nested p-map": (items, concurrency, work) =>
    Promise.all([pMap(items, work, { concurrency }), sleep(0)]),
  workers(items, length, work) {
    const left = [...items];
    const worker = async () => {
      while (left.length > 0) await work(left.shift()!);
    };
    return Promise.all(Array.from({ length }, worker));
  },
} satisfies Record<string, Pool>;

const MAX_ROUNDS = 500;

/** Any 20 seeds in a row run each pool with plain effects and with tool loops. */
export function scheduleOf(seed: number) {
  const draw = draws(seed);
  const delays = draw(6);
  return {
    seed,
    pool: (Object.keys(POOLS) as (keyof typeof POOLS)[])[seed % 5]!,
    hasLoops: seed % 4 === 0,
    items: Array.from({ length: 4 + draw(4) }, (_, i) => `parcel ${i}`),
    size: 2 + draw(2),
    delaysBefore: delays !== 0,
    delaysAfter: delays !== 1,
    steps: ["label", "ship"].slice(draw(2)),
    asks: (["never", "never", "before", "after"] as const)[draw(4)]!,
    failures: 1 + draw(2),
    kills: draw(2) === 0,
    /** Which delays await nothing, as a hit in a cache does. */
    hits: (["none", "random", "replays"] as const)[seed % 3]!,
  };
}
type Schedule = ReturnType<typeof scheduleOf>;

/** All executions of one schedule. Each result and each answer names its item, so a swap shows where it happens. */
export class Shipment {
  readonly wrong = new Set<string>();
  readonly schedule: Schedule;
  readonly #llm: Models;
  readonly #draw: (below: number) => number;
  /** The work of each idempotency key, and the key of each work. */
  readonly #pairs = new Map<string, string>();
  readonly #rewriting: Rewriting;
  #executions = 0;

  constructor(schedule: Schedule, llm: Models, rewriting: Rewriting) {
    this.#rewriting = rewriting;
    this.schedule = schedule;
    this.#llm = llm;
    this.#draw = draws(~schedule.seed);
  }

  async execute(context: Context): Promise<string> {
    const { pool, items, size, failures, delaysBefore, delaysAfter, steps, asks } = this.schedule;
    this.#rewriting.begin(context);
    const fails = ++this.#executions <= failures;
    const failing = fails && items[this.#draw(items.length + 2)];
    const { hits } = this.schedule;
    const allHit = hits === "replays" && this.#executions > 1;
    const isMiss = () => (hits === "random" ? this.#draw(2) === 0 : !allHit);
    const ask = (item: string): void => {
      if (!context.interrupt || items.indexOf(item) % 3 !== 0) return;
      this.#check(item, context.interrupt(item, z.string(), { key: ["ask", item] }));
    };
    await POOLS[pool](items, size, async (item) => {
      if (delaysBefore && isMiss()) await sleep(this.#draw(30));
      if (asks === "before") ask(item);
      for (const step of steps) {
        this.#check(`${step} ${item}`, await this.#step(context, step, item));
        if (delaysAfter && isMiss()) await sleep(this.#draw(30));
      }
      if (asks === "after") ask(item);
      if (item === failing) throw new Error("The scanner is offline.");
    });
    if (fails) throw new Error("The printer is offline.");
    return "shipped";
  }

  async #step(context: Context, step: string, item: string): Promise<string> {
    const work = `${step} ${item}`;
    const run = async (key: string) => {
      this.#check(work, this.#pairs.get(key) ?? work, "the key of ");
      this.#check(key, this.#pairs.get(work) ?? key, "a second key after ");
      this.#pairs.set(key, work).set(work, key);
      if (this.#draw(2) === 0) await sleep(this.#draw(15));
      return work;
    };
    if (!this.schedule.hasLoops || this.#rewriting.form === "forgetful")
      return this.#rewriting.effect(context, step, item, run);
    const tools = [
      tool("act", { description: "Acts", input: z.object({}), run: (_, { key }) => run(key) }),
    ];
    const system = crypto.randomUUID();
    const options = { effects: context, key: [step, item] } as const;
    return (await this.#llm.run("clerk", { system, prompt: work, tools }, options)).text;
  }

  #check(own: string, got: unknown, what = ""): void {
    if (got !== own) this.wrong.add(`${own} got ${what}${String(got)}`);
  }
}

export type Runner = (shipment: Shipment) => Promise<unknown>;

/** Runs a schedule as a node, in processes that die at their writes. */
export const asNode: Runner = async (shipment) => {
  const { seed, kills } = shipment.schedule;
  const [store, thread] = [new MemoryCheckpointer(), "t"];
  let deaths = 0;
  const killed = () => void deaths++;
  const definition = new StateGraph({ result: z.string() })
    .addNode("ship", async (_, context) => ({ result: await shipment.execute(context) }), {
      retry: { attempts: 4, first: 0, max: 0 },
    })
    .addEdge(START, "ship")
    .addEdge("ship", END);
  const living = definition.compile({ checkpointer: store, log: { warn() {} } });
  const doomed = definition.compile({
    log: { warn() {} },
    checkpointer: mortal(store, seed, { stored() {}, killed }, 8),
  });
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const state = store.size(thread).records > 0 ? await living.getState(thread) : undefined;
    if (state?.status === "completed") return;
    if (state?.status === "failed") throw new Error(state.error?.message);
    const resume = state?.interrupts[0]?.value;
    const input = resume ? new Command({ resume }) : state ? null : {};
    await (kills && deaths < 3 ? doomed : living)
      .invoke(input, { thread })
      .catch((error: unknown) => {
        if (toMeshError(error).code !== "FENCED") throw error;
      });
  }
  throw new Error("it never ends");
};

const Depot = agent("depot", {
  capabilities: { ship: { input: z.number(), output: z.string(), durable: true } },
});

/** Runs schedules as tasks, in attempts that stand still before or after they write a result. */
export async function asTasks(mesh: Mesh): Promise<Runner> {
  const handlers = new Map<number, (context: TaskContext) => Promise<string>>();
  await mesh.host(Depot, { ship: (seed, context) => handlers.get(seed)!(context) });
  return async (shipment) => {
    const { seed, kills } = shipment.schedule;
    const draw = draws(seed);
    handlers.set(seed, (context) =>
      kills && context.attempt <= 3
        ? dying(shipment, context, draw, () => undefined)
        : shipment.execute(context),
    );
    const retry = { attempts: 10, first: 1, max: 1 };
    return (await mesh.submit(Depot, "ship", seed, { retry })).result({ timeout: "5m" });
  };
}

/** Opens a model that calls the tool `act` once, and then repeats its prompt if the result agrees with it. */
export async function openShippers(stack: AsyncDisposableStack): Promise<Models> {
  const server = stack.use(await startModelServer());
  server.always(({ messages }) => {
    const said = messages.filter(({ role }) => role !== "system");
    const [prompt, result] = [said[0]!.text, said[2]?.text];
    if (result === undefined) return { kind: "reply", toolCalls: [{ name: "act", input: {} }] };
    return { kind: "reply", text: result === prompt ? prompt : `${prompt} with ${result}` };
  });
  return stack.use(
    await openModels({
      groups: { default: { deployments: [{ model: "m", baseUrl: server.url }] } },
    }),
  );
}
