// The columns of the table: how each kind of execution is hosted, started and canceled.
import { assistant, conversation, serve } from "@plexus/assistant";
import { agent, entity, topic } from "@plexus/core";
import { forward } from "@plexus/gateway";
import { tool, type Models } from "@plexus/llm";
import type { Mesh, TaskContext } from "@plexus/mesh";
import { scriptedModel } from "@plexus/testing";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { z } from "zod";
import { startService, type Work as Posted } from "../../features/forward/service.ts";
import type { RuleName } from "./rules.ts";
import { Witness, type Capability } from "./witness.ts";

/** What the code of an execution can do. Its calls pass on no signal and no other option. */
export interface Inside {
  readonly signal: AbortSignal;
  readonly call: (capability: Capability) => Promise<unknown>;
  /** Makes a model call, which costs a dollar. */
  readonly ask: () => Promise<unknown>;
  readonly effect: (run: () => number) => Promise<unknown>;
}

/** What a kind gets to host its execution. `name` is the kind's, and names its contracts. */
interface Site {
  readonly name: string;
  readonly mesh: Mesh;
  readonly llm: Models;
  readonly run: (inside: Inside) => Promise<null>;
}

/** Controls the one execution that a kind has hosted. */
export interface Execution extends AsyncDisposable {
  /** Called in the handler of a listener, from which the execution is to inherit. */
  start(): Promise<unknown>;
  /** Absent if only the stop of its cascade cancels the execution. */
  cancel?(): Promise<unknown>;
}

interface Kind {
  /** The rules that cannot apply, each with its reason. */
  readonly exceptions?: Readonly<Partial<Record<RuleName, string>>>;
  host(site: Site): Promise<Execution>;
}

/** The time limit of each execution, in the way that its kind states one. */
export const LIMIT_MS = 600_000;
/** Two attempts, so that a second outage in a row must be waited out. */
const PAUSES = { first: "10ms", max: "10ms", wait: "1h" } as const;
export const retry = { attempts: 2, ...PAUSES };

const NOTHING_STORED = "Nothing is stored for it. Its caller's next execution begins another one.";
const TOOL_IS_EFFECT = "A tool has no `effect`, because its whole call is one.";
const FINISHES =
  "A node or a tool that is stopped or late may finish what it has begun. It passes `signal` to the calls that should end with it.";
const OF_STEPS = { deadline: FINISHES, cancellation: FINISHES };
const RUNS_ONCE = "A job's failure is its result, because its tool may have taken effect.";

const plain = { input: z.null(), output: z.null(), timeout: LIMIT_MS };
const eventsOf = (name: string) => topic(name, { schema: z.null(), durable: true });

type OwnContext = Pick<TaskContext, "signal"> & {
  effect?(key: [string], run: () => number): Promise<unknown>;
};

/** The handler, node or tool of every kind that is written in TypeScript. */
function handlerOf({ name, mesh, llm, run }: Site) {
  return (_input: unknown, context: OwnContext) =>
    run({
      signal: context.signal,
      call: (capability) => mesh.get(Witness)[capability](name),
      ask: () => llm.generate("default", name),
      effect: (work) => context.effect!(["work"], work),
    });
}

/** The same over HTTP. The service has no signal, but the host closes its request. */
function serviceOf({ name, run }: Site) {
  return async ({ host, say, response }: Posted) => {
    const closed = new AbortController();
    response.once("close", () => closed.abort());
    const inside: Inside = {
      signal: closed.signal,
      call: (capability) => host("/calls", { agent: Witness.name, capability, input: name }),
      ask: () => say(name, { maxRetries: 0 }),
      async effect(work) {
        const { done } = await host("/effects/start", { key: "work" });
        if (!done) await host("/effects/finish", { key: "work", result: work() });
      },
    };
    return run(inside).then(
      (output) => ({ output }),
      ({ status = 500 }: { status?: number }) => void response.writeHead(status).end(),
    );
  };
}

function holding(host: AsyncDisposable, controls: Omit<Execution, symbol>): Execution {
  return { ...controls, [Symbol.asyncDispose]: async () => host[Symbol.asyncDispose]() };
}

async function hostTask(
  { name, mesh }: Site,
  run: (_: null, context: TaskContext) => Promise<null>,
) {
  const Worker = agent(name, { capabilities: { run: { ...plain, durable: { retry } } } });
  // The task may begin before `submit` has resolved.
  let submitted: Promise<{ readonly id: string }>;
  return holding(await mesh.host(Worker, { run }), {
    start: () => (submitted = mesh.submit(Worker, "run", null)),
    cancel: async () => mesh.tasks.get((await submitted).id).cancel(),
  });
}

async function hostEntity(site: Site) {
  const Counter = entity(site.name, {
    state: z.null(),
    initial: null,
    events: { done: z.null() },
    fold: { done: () => null },
    commands: { run: { ...plain, retry } },
    partitions: 1,
  });
  const host = await site.mesh.host(Counter, { run: handlerOf(site) });
  return { host, key: site.mesh.get(Counter, "key") };
}

async function hostAssistant(site: Site, isJob: boolean): Promise<Execution> {
  const { name, mesh, llm } = site;
  const described = { description: "Acts", input: z.object({}), run: handlerOf(site) };
  const act = tool("act", isJob ? { ...described, background: true } : described);
  const model = scriptedModel([{ toolCalls: [{ name: "act", input: {} }] }, "Done.", "Read."]);
  const limit = isJob ? { jobs: { deadline: LIMIT_MS } } : { toolTimeout: LIMIT_MS };
  const host = await serve(mesh, assistant(name, { model, tools: [act], ...limit }), { llm });
  // A conversation has the tenant of the code that names it.
  let chat: ReturnType<typeof conversation>;
  return holding(host, {
    start: () => (chat = conversation(mesh, name, "chat")).send("Act.").accepted,
    cancel: () => chat.stop(),
  });
}

export const KINDS: Readonly<Record<string, Kind>> = {
  call: {
    exceptions: { effects: NOTHING_STORED, sends: NOTHING_STORED },
    async host(site) {
      const Callee = agent(site.name, { capabilities: { run: { ...plain, idempotent: true } } });
      const caller = new AbortController();
      return holding(await site.mesh.host(Callee, { run: handlerOf(site) }), {
        start: () => site.mesh.get(Callee).run(null, { signal: caller.signal }),
        cancel: async () => caller.abort(),
      });
    },
  },
  task: { host: (site) => hostTask(site, handlerOf(site)) },
  listener: {
    async host(site) {
      const { name, mesh } = site;
      const on = eventsOf(name);
      const capabilities = { run: { on, timeout: LIMIT_MS, durable: { retry } } };
      let id = "";
      const host = await mesh.host(agent(name, { capabilities }), {
        run: async (event, context) =>
          void (({ id } = context), await handlerOf(site)(event, context)),
      });
      return holding(host, {
        start: () => mesh.publish(on, null),
        cancel: () => mesh.tasks.get(id).cancel(),
      });
    },
  },
  subscription: {
    exceptions: { deadline: "A named subscription has no time limit." },
    async host(site) {
      const { name, mesh } = site;
      const options = { name, maxDeliveries: retry.attempts, retry: PAUSES };
      const handler = handlerOf(site);
      const host = await mesh.subscribe(
        eventsOf(name),
        async (event, context) => void (await handler(event, context)),
        options,
      );
      return holding(host, { start: () => mesh.publish(eventsOf(name), null) });
    },
  },
  command: {
    exceptions: { effects: NOTHING_STORED, sends: NOTHING_STORED },
    async host(site) {
      const { host, key } = await hostEntity(site);
      const caller = new AbortController();
      return holding(host, {
        start: () => key.run(null, { id: "once", signal: caller.signal }),
        cancel: async () => caller.abort(),
      });
    },
  },
  "stored-command": {
    exceptions: { deadline: "A command's `timeout` limits only its direct calls." },
    async host(site) {
      const { host, key } = await hostEntity(site);
      return holding(host, { start: () => key.run.send(null) });
    },
  },
  node: {
    exceptions: OF_STEPS,
    async host(site) {
      const handler = handlerOf(site);
      const graph = new StateGraph({ note: z.string().optional() }, { name: site.name })
        .addNode("run", (state, context) => handler(state, context).then(() => ({})), {
          timeout: LIMIT_MS,
        })
        .addEdge(START, "run")
        .addEdge("run", END)
        .compile();
      const remote = remoteGraph(site.mesh, graph);
      return holding(await hostGraph(site.mesh, graph), {
        start: () => remote.invoke({}, { thread: "thread", id: "once" }),
        cancel: () => remote.cancel("thread"),
      });
    },
  },
  turn: {
    exceptions: { ...OF_STEPS, effects: TOOL_IS_EFFECT },
    host: (site) => hostAssistant(site, false),
  },
  job: {
    exceptions: { ...OF_STEPS, effects: TOOL_IS_EFFECT, outage: RUNS_ONCE, sends: RUNS_ONCE },
    host: (site) => hostAssistant(site, true),
  },
  forwarded: {
    async host(site) {
      const { url } = await startService(serviceOf(site));
      return hostTask(site, forward(url, { models: site.llm, calls: [Witness] }));
    },
  },
};
