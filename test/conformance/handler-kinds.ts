// The kinds of work whose code is a handler, a node or another framework's agent.
import { agent, entity, journal, topic } from "@plexus/core";
import { languageModel } from "@plexus/frameworks";
import { hostAgent } from "@plexus/frameworks/ai-sdk";
import type { Mesh } from "@plexus/mesh";
import { END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { ToolLoopAgent, tool } from "ai";
import { z } from "zod";
import type { Host, HostOptions } from "./host.ts";
import { ALL_APPLY, inputSchema, type IsDone, type Kind } from "./kind.ts";
import { TOKENS } from "./provider.ts";

export const OWN_REQUEST = "Each firing or delivery begins a request of its own.";
/** The suite fires each schedule itself. */
export const RARELY = { every: "365d" } as const;

const retryOf = ({ hasty }: HostOptions) => (hasty ? { retry: { attempts: 2 } } : {});
const timeoutOf = ({ timeout }: HostOptions = {}) => (timeout ? { timeout } : {});
const cancelTask = (mesh: Mesh, _piece: string, id?: string) => mesh.tasks.get(id!).cancel();

export function worker(name: string, options: HostOptions = {}) {
  const run = { input: inputSchema(options.old), output: z.unknown(), durable: retryOf(options) };
  return agent(name, { capabilities: { run: { ...run, ...timeoutOf(options) } } });
}

export function pieces(name: string, { old }: HostOptions = {}) {
  const durable = { partitions: 4 };
  return topic(name, { schema: inputSchema(old), key: ({ piece }) => piece, durable });
}

function taskDone(mesh: Mesh, id: string): IsDone {
  return async () => (await mesh.tasks.get(id).status()).state === "completed";
}

function caughtUp(mesh: Mesh, name: string): IsDone {
  return async () =>
    (await mesh.topics.lag(pieces(name))).every((lag) => lag.pending + lag.ackPending === 0);
}

/** Subscriptions and followers belong to a process, and are halted with any agent that it hosts. */
function companion(name: string) {
  return agent(name, { capabilities: { ping: { input: z.void(), output: z.void() } } });
}

export const task: Kind = {
  title: "tasks",
  name: "porter",
  agent: "porter",
  cancel: cancelTask,
  column: ALL_APPLY,
  recordsSteps: true,
  rights: { hosts: [worker("porter")] },
  host: async ({ mesh, options, work }) => [
    await mesh.host(worker("porter", options), { run: work }),
  ],
  // A caller may be waiting for a task, so only a deadline lets it wait for the next day's budget.
  start: async (mesh, input) =>
    taskDone(mesh, (await mesh.submit(worker("porter"), "run", input, { deadline: "3d" })).id),
};

function sorter(options: HostOptions = {}) {
  const run = { on: pieces("sorter", options), durable: retryOf(options) };
  return agent("sorter", { capabilities: { run: { ...run, ...timeoutOf(options) } } });
}

export const listener: Kind = {
  title: "listeners",
  name: "sorter",
  agent: "sorter",
  cancel: cancelTask,
  column: ALL_APPLY,
  recordsSteps: true,
  rights: { hosts: [sorter()] },
  host: async ({ mesh, options, work }) => [await mesh.host(sorter(options), { run: work })],
  async start(mesh, input) {
    await mesh.publish(pieces("sorter"), input);
    return caughtUp(mesh, "sorter");
  },
};

export const subscription: Kind = {
  title: "named subscriptions",
  name: "mailer",
  agent: "mailer",
  column: ALL_APPLY,
  recordsSteps: true,
  rights: { subscribes: [pieces("mailer")], hosts: [companion("mailer")] },
  host: async ({ mesh, options, work }) => [
    await mesh.host(companion("mailer"), { ping() {} }),
    await mesh.subscribe(pieces("mailer", options), work, {
      name: "mailer",
      ...(options.hasty && { maxDeliveries: 2 }),
    }),
  ],
  async start(mesh, input) {
    await mesh.publish(pieces("mailer"), input);
    return caughtUp(mesh, "mailer");
  },
};

function teller({ old }: HostOptions = {}) {
  return entity("teller", {
    state: z.object({ done: z.number() }),
    initial: { done: 0 },
    events: { done: z.null() },
    fold: { done: ({ done }) => ({ done: done + 1 }) },
    commands: { run: { input: inputSchema(old), output: z.void() } },
    partitions: 8,
  });
}

export const command: Kind = {
  title: "stored commands",
  name: "teller",
  agent: "teller",
  column: ALL_APPLY,
  recordsSteps: true,
  rights: { hosts: [teller()] },
  host: async ({ mesh, options, work }) => [
    await mesh.host(teller(options), {
      async run(input, context) {
        await work(input, context);
        context.emit("done", null);
      },
    }),
  ],
  async start(mesh, input) {
    const key = mesh.get(teller(), input.piece);
    await key.run.send(input);
    return async () => (await key.at(new Date())).state.done === 1;
  },
};

const diary = ({ old }: HostOptions = {}) =>
  journal("diary", { events: { asked: inputSchema(old) } });
const Receipts = journal("receipts", { events: { done: z.null() } });

export const follower: Kind = {
  title: "followers of journals",
  name: "diary",
  agent: "diary",
  column: ALL_APPLY,
  recordsSteps: true,
  rights: {
    follows: [{ source: diary(), name: "diary" }],
    writes: [Receipts],
    hosts: [companion("diary")],
  },
  host: async ({ mesh, options, work }) => [
    await mesh.host(companion("diary"), { ping() {} }),
    await mesh.journal(diary(options)).follow(
      async ({ data }, context) => {
        await work(data, context);
        await mesh.journal(Receipts).append(data.piece, { type: "done", data: null });
      },
      { name: "diary", inheritBudget: true },
    ),
  ],
  async start(mesh, data) {
    const key = data.piece;
    await mesh.journal(diary()).append(key, { type: "asked", data });
    return async () => (await Array.fromAsync(mesh.journal(Receipts).read({ key }))).length > 0;
  },
};

export const schedule: Kind = {
  title: "schedules",
  name: "ringer",
  agent: "ringer",
  cancel: cancelTask,
  column: { ...ALL_APPLY, allowance: OWN_REQUEST },
  recordsSteps: true,
  rights: { hosts: [worker("ringer")], schedules: [worker("ringer")] },
  host: async ({ mesh, options, work }) => [
    await mesh.host(worker("ringer", options), { run: work }),
  ],
  async start(mesh, input) {
    const target = { agent: worker("ringer"), capability: "run", input } as const;
    await mesh.schedules.set(input.piece, { ...RARELY, ...target });
    return taskDone(mesh, await mesh.schedules.trigger(input.piece));
  },
};

function weaver(host?: Host) {
  return new StateGraph(
    { ...inputSchema(host?.options.old).shape, done: z.boolean().default(false) },
    { name: "weaver" },
  )
    .addNode(
      "work",
      async (input, context) => {
        await host!.work(input, context);
        return { done: true };
      },
      host?.options.retriesNodes ? retryOf(host.options) : timeoutOf(host?.options),
    )
    .addEdge(START, "work")
    .addEdge("work", END)
    .compile();
}

export const run: Kind = {
  title: "runs that a schedule starts",
  name: "weaver",
  agent: "workflow-weaver",
  column: { ...ALL_APPLY, allowance: OWN_REQUEST },
  recordsSteps: true,
  rights: { hosts: [weaver()], schedules: [weaver()] },
  host: async (host) => [await hostGraph(host.mesh, weaver(host))],
  async cancel(mesh, piece) {
    const { history } = await mesh.schedules.get(piece);
    await remoteGraph(mesh, weaver()).cancel(history.at(-1)!.id!);
  },
  async start(mesh, input) {
    await mesh.schedules.set(input.piece, {
      at: new Date(Date.now() + 500),
      graph: "weaver",
      input,
    });
    return async () => {
      const thread = (await mesh.schedules.get(input.piece)).history.at(-1)?.id;
      return !!thread && (await remoteGraph(mesh, weaver()).getState(thread))?.values.done === true;
    };
  },
};

export const framework: Kind = {
  title: "hosted frameworks",
  name: "guest",
  agent: "guest",
  async cancel(mesh) {
    const open = (await mesh.tasks.list()).filter((one) => one.agent === "guest");
    for (const { id } of open) await mesh.tasks.get(id).cancel();
  },
  column: ALL_APPLY,
  recordsSteps: true,
  rights: { hosts: [worker("guest"), { graph: "guest" }], runs: [{ graph: "guest" }] },
  async host(host) {
    const { mesh, llm, options } = host;
    const act = tool({
      inputSchema: z.object({ piece: z.string() }),
      execute: ({ piece }, { abortSignal }) => host.act(piece, abortSignal),
    });
    const model = languageModel(llm, "work");
    const guest = new ToolLoopAgent({
      model,
      tools: { act },
      maxOutputTokens: TOKENS,
      prepareStep: ({ messages }) => host.need(/piece-[\w-]+/.exec(JSON.stringify(messages))![0]),
    });
    return [await hostAgent(mesh, "guest", guest, { llm, input: inputSchema(options.old) })];
  },
  start: async (mesh, input) =>
    taskDone(mesh, (await mesh.submit(worker("guest"), "run", input, { deadline: "3d" })).id),
};
