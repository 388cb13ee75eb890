import { agent, toMeshError, type Checkpointer } from "@plexus/core";
import { openModels, type Models } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { startModelServer } from "@plexus/testing";
import * as current from "@plexus/workflow";
import { z } from "zod";
import { Trial } from "./interpreter.ts";
import { draws, has, programOf, racesWait, type Step } from "./programs.ts";

/** What came of some programs. */
export interface Tally {
  programs: number;
  kills: number;
  /** Programs that ended with the error that says that they cannot be replayed. Only those with a pause, a failure or a model may. */
  stopped: number;
  /** Programs that ended with the error that says that a wait cannot be in a race. */
  refused: number;
  readonly wrong: string[];
}

/** Runs a trial to its end, and returns its result. */
export type TrialRunner = (trial: Trial, seed: number, killed?: () => void) => Promise<string>;

const AT_ONCE = 100;
const MAX_ROUNDS = 2_000;
const thread = "t";

/**
 * Runs programs as nodes: once undisturbed, and once in processes that die at their first or second write, before or after it is stored.
 * @param build today's by default
 */
export function tryNodes(seed: number, count: number, build = current): Promise<Tally> {
  return compare(seed, count, true, nodeRunner(build));
}

export function nodeRunner(build = current): TrialRunner {
  return async (trial, own, killed) => {
    const store = new build.MemoryCheckpointer();
    let open: number | undefined; // as of the last write that was stored
    const stored = (): void => void (open = trial.open);
    const graph = new build.StateGraph({ result: z.string() })
      .addNode("node", async (_, context) => ({ result: await trial.execute(context) }))
      .addEdge(build.START, "node")
      .addEdge("node", build.END)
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
      return graph.invoke(new build.Command({ resume: killed ? open : trial.open }), { thread });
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
  store: current.MemoryCheckpointer,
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

/** Runs programs as tasks: once undisturbed, and once in attempts that end and stand still as soon as they write a result. */
export async function tryTasks(mesh: Mesh, seed: number, count: number): Promise<Tally> {
  await using stack = new AsyncDisposableStack();
  return await compare(seed, count, false, await taskRunner(mesh, stack));
}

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

async function compare(
  seed: number,
  count: number,
  waits: boolean,
  run: TrialRunner,
): Promise<Tally> {
  await using stack = new AsyncDisposableStack();
  const llm = await openClerk(stack);
  const tally: Tally = { programs: 0, kills: 0, stopped: 0, refused: 0, wrong: [] };
  const lane = async (): Promise<void> => {
    while (tally.programs < count) {
      const own = seed + tally.programs++;
      await judge(programOf(own, waits), own, llm, run, tally);
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, lane));
  return tally;
}

async function judge(program: Step[], seed: number, llm: Models, run: TrialRunner, tally: Tally) {
  const trials = [new Trial(program, llm, seed), new Trial(program, llm, ~seed)] as const;
  const wrong: string[] = [];
  const unrecorded = has(program, "pause") || has(program, "failure") || has(program, "model");
  try {
    const undisturbed = await run(trials[0], seed);
    const disturbed = await run(trials[1], seed, () => tally.kills++);
    if (disturbed !== undisturbed) wrong.push(`it ends with ${disturbed}, not ${undisturbed}`);
  } catch (error) {
    const { message } = toMeshError(error);
    if (unrecorded && /Give each call a key|has another winner/.test(message)) tally.stopped++;
    else if (racesWait(program) && message.includes("a wait cannot lose")) tally.refused++;
    else wrong.push(message);
  }
  // A branch that is busy with plain I/O is taken for a guard.
  if (!unrecorded && trials.some((one) => one.waitedInRace)) wrong.push("it has waited in a race");
  wrong.unshift(...trials[0].wrong, ...trials[1].wrong);
  if (wrong.length > 0) tally.wrong.push(`program ${seed}: ${wrong[0]}`);
}
