// The kinds of work that an assistant does while no person waits.
import assert from "node:assert/strict";
import { assistant, conversation, onTopic, onWebhook, serve } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { OWN_REQUEST, RARELY, pieces, worker } from "./handler-kinds.ts";
import type { Host } from "./host.ts";
import { ALL_APPLY, inputSchema, type Input, type IsDone, type Kind } from "./kind.ts";
import { TOKENS } from "./provider.ts";

const ONLY_TEXT = "The accepted input is a text, which every host can read.";
const TEXT_INPUT = { unreadable: ONLY_TEXT, deploy: ONLY_TEXT };
const FAILURE_IS_RESULT = "A job's failure is its result, which the assistant reads.";

const message = ({ piece }: Input) => ({ conversation: piece, text: `Do ${piece}.` });

/** The options that all assistants share. Without a host, they only describe the assistant for a role. */
function common(host?: Host) {
  const tools = ["act", "pay"].map((name) =>
    tool(name, {
      description: "Acts",
      input: z.object({ piece: z.string() }),
      approve: name === "pay",
      run: ({ piece }, { signal }) => host!.act(piece, signal),
    }),
  );
  const toolTimeout = host?.options.toolTimeout;
  const model = host?.options.needs
    ? ({ id }: { id: string }) => host.need(id).then(() => "work")
    : "work";
  return { model, maxTokens: TOKENS, tools, ...(toolTimeout && { toolTimeout }) };
}

/** Gives the person's own turn the group `setup`, so that a fault meets only the turn after it. */
function groupOf(host?: Host) {
  return async ({ id }: { id: string }) => {
    const group = await host!.post("group", id);
    if (group === "work") await host!.need(id);
    return group;
  };
}

function served(host: Host, name: string) {
  return serve(host.mesh, assistant(name, common(host)), { llm: host.llm });
}

function answered(mesh: Mesh, name: string, piece: string): IsDone {
  return async () => {
    const { events } = await conversation(mesh, name, piece).history();
    return events.filter((one) => one.type === "turn-end" && one.text === "finished").length === 1;
  };
}

async function askFor(mesh: Mesh, name: string, call: string, { piece, form }: Input) {
  await conversation(mesh, name, piece).send(`Call ${call} for a ${form} ${piece}.`).accepted;
  return answered(mesh, name, piece);
}

const named = (name: string) => ({
  name,
  agent: `assistant-${name}`,
  recordsSteps: true,
  cancel: (mesh: Mesh, piece: string) => conversation(mesh, name, piece).stop(),
});

export const topicTurn: Kind = {
  title: "turns that a topic starts",
  ...named("herald"),
  column: ALL_APPLY,
  rights: {
    hosts: [{ assistant: "herald" }],
    runs: [{ assistant: "herald" }],
    subscribes: [pieces("herald")],
  },
  host: async (host) => [
    await served(host, "herald"),
    await onTopic(host.mesh, "herald", pieces("herald", host.options), {
      message,
      ...(host.options.hasty && { maxDeliveries: 2 }),
    }),
  ],
  async start(mesh, input) {
    await mesh.publish(pieces("herald"), input);
    return answered(mesh, "herald", input.piece);
  },
};

export const webhookTurn: Kind = {
  title: "turns that a webhook starts",
  ...named("usher"),
  column: { ...ALL_APPLY, ...TEXT_INPUT, allowance: OWN_REQUEST },
  rights: { hosts: [{ assistant: "usher" }] },
  host: async (host) => [await served(host, "usher")],
  async start(mesh, input) {
    const handler = onWebhook(mesh, "usher", {
      verify: () => true,
      timeout: "1m",
      message: ({ body }) => message(inputSchema().parse(body)),
    });
    const body = JSON.stringify(input);
    const response = await handler(new Request("http://localhost/", { method: "POST", body }));
    assert.equal(response.status, 202);
    return answered(mesh, "usher", input.piece);
  },
};

export const scheduleTurn: Kind = {
  title: "turns that a schedule starts",
  ...named("crier"),
  column: { ...ALL_APPLY, allowance: OWN_REQUEST },
  rights: {
    hosts: [{ assistant: "crier" }, worker("crier")],
    runs: [{ assistant: "crier" }],
    schedules: [worker("crier")],
  },
  host: async (host) => [
    await served(host, "crier"),
    await host.mesh.host(worker("crier", host.options), {
      run: (input, { id }) =>
        conversation(host.mesh, "crier", input.piece).send(message(input).text, { id }).accepted,
    }),
  ],
  async start(mesh, input) {
    const target = { agent: worker("crier"), capability: "run", input } as const;
    await mesh.schedules.set(input.piece, { ...RARELY, ...target });
    await mesh.schedules.trigger(input.piece);
    return answered(mesh, "crier", input.piece);
  },
};

function miner(host?: Host) {
  const dig = tool("dig", {
    description: "Digs",
    input: inputSchema(host?.options.old),
    background: true,
    run: (input, { signal }) => host!.work(input, { signal }),
  });
  return assistant("miner", { model: "setup", tools: [dig] });
}

export const job: Kind = {
  title: "background jobs",
  ...named("miner"),
  recordsSteps: false,
  column: {
    ...ALL_APPLY,
    absent: FAILURE_IS_RESULT,
    full: FAILURE_IS_RESULT,
    budget: FAILURE_IS_RESULT,
    unreadable: FAILURE_IS_RESULT,
    attempts: FAILURE_IS_RESULT,
    codes: FAILURE_IS_RESULT,
    guilty: FAILURE_IS_RESULT,
    person: "Another host starts the tool again, within the first `timeout`. Ask with `approve`.",
  },
  rights: { hosts: [miner()] },
  // An old host takes jobs, but owns no conversation: its model would not be offered the new input.
  host: async (host) => [
    await serve(host.mesh, miner(host), { llm: host.llm, weight: host.options.old ? 1e-6 : 1 }),
  ],
  async start(mesh, input) {
    await askFor(mesh, "miner", "dig", input);
    const chat = conversation(mesh, "miner", input.piece);
    return async () => (await chat.jobs())[0]?.status === "completed";
  },
};

function scout(host?: Host) {
  const look = tool("look", {
    description: "Looks",
    input: inputSchema(),
    background: true,
    run: ({ piece }) => piece,
  });
  const { tools, ...rest } = common(host);
  return assistant("scout", { ...rest, model: groupOf(host), tools: [...tools, look] });
}

export const resultTurn: Kind = {
  title: "turns that a job's result starts",
  ...named("scout"),
  column: { ...ALL_APPLY, ...TEXT_INPUT },
  rights: { hosts: [scout()] },
  host: async (host) => [await serve(host.mesh, scout(host), { llm: host.llm })],
  start: (mesh, input) => askFor(mesh, "scout", "look", input),
};

function nanny(host?: Host) {
  return assistant("nanny", { ...common(host), model: groupOf(host), reminders: true });
}

export const reminder: Kind = {
  title: "reminders",
  ...named("nanny"),
  column: { ...ALL_APPLY, ...TEXT_INPUT },
  rights: { hosts: [nanny()] },
  host: async (host) => [await serve(host.mesh, nanny(host), { llm: host.llm })],
  start: (mesh, input) => askFor(mesh, "nanny", "set_reminder", input),
};
