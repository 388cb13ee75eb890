import { agent, type Checkpointer } from "@plexus/core";
import { openModels, type Models } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import { Command, END, MemoryCheckpointer, START, StateGraph } from "@plexus/workflow";
import { z } from "zod";
import type { Trial } from "./interpreter.ts";
import { draws } from "./programs.ts";

/** Runs a trial to its end, and returns its result. */
export type TrialRunner = (trial: Trial, seed: number, killed?: () => void) => Promise<string>;

const MAX_ROUNDS = 2_000;
const thread = "t";

/** Runs programs as nodes, in processes that die at their first or second write. */
export function nodeRunner(): TrialRunner {
  return async (trial, own, killed) => {
    const store = new MemoryCheckpointer();
    let open: number | undefined; // as of the last write that was stored
    const stored = (): void => void (open = trial.open);
    const graph = new StateGraph({ result: z.string() })
      .addNode("node", async (_, context) => ({ result: await trial.execute(context) }))
      .addEdge(START, "node")
      .addEdge("node", END)
      .compile({
        checkpointer: killed ? mortal(store, own, { stored, killed }) : store,
        log: { warn() {} },
      });
    const next = (state: Awaited<ReturnType<typeof graph.getState>> | undefined) => {
      if (state === undefined) return graph.invoke({}, { thread });
      const { interrupts, waits } = state;
      const event = waits[0]?.event;
      if (event !== undefined) return graph.signal(thread, event, event);
      if (interrupts.length === 0) return graph.invoke(null, { thread });
      return graph.invoke(new Command({ resume: killed ? open : trial.open }), { thread });
    };
    for (let round = 0, state; round < MAX_ROUNDS; round++) {
      await next(state).catch((error: { code?: string }) => {
        if (error.code !== "FENCED") throw error as Error;
      });
      if (store.size(thread).records === 0) continue;
      state = await graph.getState(thread);
      const { status, values, error } = state;
      if (status === "completed") return String(values.result);
      if (status === "failed") throw new Error(error?.message);
    }
    throw new Error("it never ends");
  };
}

export function mortal(
  store: MemoryCheckpointer,
  seed: number,
  on: { stored(): void; killed(): void },
  maxWrites = 2,
): Checkpointer {
  const draw = draws(seed);
  let barren = 0; // lives in a row that may have stored only their takeover; ten of them end a run
  return {
    read: (...what) => store.read(...what),
    list: () => store.list(),
    async own(...what) {
      const owned = await store.own(...what);
      const append = owned.append.bind(owned);
      let writes = barren >= 3 ? 3 : 1 + draw(maxWrites);
      const lost = barren < 3 && draw(3) === 0;
      barren = barren >= 3 ? 0 : barren + 1;
      owned.append = async (...records) => {
        const dies = --writes === 0;
        if (!owned.signal.aborted && !(dies && lost)) on.stored();
        if (!(dies && lost)) await append(...records);
        if (!dies) return;
        on.killed();
        store.revoke(thread);
        throw owned.signal.reason;
      };
      return owned;
    },
  };
}

const Replayed = agent("replayed", {
  capabilities: { run: { input: z.number(), output: z.string(), durable: true } },
});

/** Runs programs as tasks, in attempts that stand still as soon as they write a result. */
export async function taskRunner(mesh: Mesh, stack: AsyncDisposableStack): Promise<TrialRunner> {
  const handlers = new Map<number, (context: TaskContext) => Promise<string>>();
  stack.use(await mesh.host(Replayed, { run: (id, ctx) => handlers.get(id)!(ctx) }));
  return async (trial, own, killed) => {
    const id = handlers.size;
    const draw = draws(own);
    handlers.set(id, (context) =>
      killed ? dying(trial, context, draw, killed) : trial.execute(context),
    );
    const retry = { attempts: MAX_ROUNDS, first: 1, max: 1 };
    return (await mesh.submit(Replayed, "run", id, { retry })).result({ timeout: "5m" });
  };
}

export function dying(
  trial: Pick<Trial, "execute">,
  context: TaskContext,
  draw: (n: number) => number,
  killed: () => void,
) {
  const death = Promise.withResolvers<never>();
  const never = new Promise<never>(() => undefined);
  let dead = false;
  const die = (): void => {
    dead = true;
    killed();
    death.reject(new Error("killed"));
  };
  const effect: TaskContext["effect"] = async (name, run, options) => {
    if (dead) return never;
    let ran = false;
    const value = await context.effect(
      name,
      async (key) => {
        const result = dead ? await never : await run(key);
        if (!dead && draw(4) === 0) die(); // before the write
        ran = true;
        return dead ? never : result;
      },
      options,
    );
    if (ran && !dead && draw(2) === 0) die(); // after it
    return dead ? never : value;
  };
  return Promise.race([trial.execute({ effect }), death.promise]);
}

/** Opens a model that passes its prompt through the tool `echo`. */
export async function openClerk(stack: AsyncDisposableStack): Promise<Models> {
  const server = stack.use(await startModelServer());
  server.always(({ messages }) => {
    const { text } = messages.at(-1)!;
    if (messages.length > 1) return { kind: "reply", text };
    return { kind: "reply", toolCalls: [{ name: "echo", input: { text } }] };
  });
  const deployments = [{ model: "m", baseUrl: server.url }];
  return stack.use(await openModels({ groups: { default: { deployments } } }));
}
