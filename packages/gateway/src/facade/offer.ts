import { randomUUID } from "node:crypto";
import {
  JSON_FORM,
  MeshError,
  agent,
  assistantOf,
  fromJson,
  typeWithUnknownFields,
  type Agent,
  type AgentDescription,
  type CapabilityDescription,
} from "@plexus/core";
import {
  frontOf,
  type Call,
  type CallOptions,
  type InstanceReport,
  type Mesh,
  type MeshStream,
  type SubmitOptions,
  type TaskHandle,
} from "@plexus/mesh";
import { graphOf, remoteGraph } from "@plexus/workflow";
import { z } from "zod";

/** An agent as outside callers see it. An entity's commands take `{ key, input }`; a graph has the one capability `run`, an assistant `chat`. */
export interface OfferedAgent extends AgentDescription {
  readonly kind: "agent" | "entity" | "graph" | "assistant";
}

/** An agent, entity or graph that the gateway offers, with the means to call it. Inputs are JSON. */
export interface Offer {
  readonly described: OfferedAgent;
  /** The capabilities that the gateway's role may not call, and can only submit as tasks. */
  readonly tasksOnly?: ReadonlySet<string>;
  /** @param id the idempotency key of an entity's command or a graph's run */
  call(capability: string, input: unknown, options: CallOptions, id?: string): Promise<unknown>;
  /** Only agents have tasks and streams. */
  readonly agent?: {
    submit(capability: string, input: unknown, options: SubmitOptions): Promise<TaskHandle>;
    stream(capability: string, input: unknown, options: CallOptions): MeshStream<unknown, unknown>;
  };
}

/** An assistant as outside callers see it. The entity behind it is never offered, because its commands reach every conversation. */
export interface OfferedAssistant {
  readonly name: string;
  readonly description: string;
}

/** Rights and scopes treat an assistant as an agent with this one capability. */
export const CHAT = "chat";

const ASSISTANT_COMMANDS = ["send", "regenerate", "answer", "stop", "delete", "draft"];

/** Recognizes an assistant in an instance's report. Undefined for anything else, even if its name has the assistant prefix. */
export function assistantIn({
  description: { name: entity, description, capabilities },
  shards,
}: Pick<InstanceReport, "description" | "shards">): OfferedAssistant | undefined {
  const name = shards && assistantOf(entity);
  if (!name || !ASSISTANT_COMMANDS.every((one) => Object.hasOwn(capabilities, one)))
    return undefined;
  return { name, description };
}

const ANY = z.unknown();
type AnyCall = Call<{ input: typeof ANY; output: typeof ANY; stream: typeof ANY }>;

export async function offerOf(
  mesh: Mesh,
  { description, shards }: Pick<InstanceReport, "description" | "shards">,
): Promise<Offer> {
  const graph = shards ? graphOf(description.name) : undefined;
  if (graph !== undefined) return graphOffer(mesh, description, graph);
  const rights = await frontOf(mesh).rightsTo(description.name);
  const tasksOnly = new Set<string>();
  const usable = Object.entries(description.capabilities).flatMap(([name, one]) => {
    const { calls = true, submits = true } = rights?.(name) ?? {};
    const durable = !shards && one.durable && submits;
    if (!calls) tasksOnly.add(name);
    return calls || durable
      ? [[name, { ...one, durable, streaming: one.streaming && calls }] as const]
      : [];
  });
  const allowed = { ...description, capabilities: Object.fromEntries(usable) };
  return shards ? entityOffer(mesh, allowed) : { ...agentOffer(mesh, allowed), tasksOnly };
}

function each<T>(
  { capabilities }: AgentDescription,
  make: (one: CapabilityDescription) => T,
): Record<string, T> {
  return Object.fromEntries(Object.entries(capabilities).map(([name, one]) => [name, make(one)]));
}

/** JSON has no `undefined`, so clients send `null` or `{}`. */
function isNothing({ noInput }: CapabilityDescription, input: unknown): boolean {
  return noInput === true && (input === null || JSON.stringify(input) === "{}");
}

function agentOffer(mesh: Mesh, description: AgentDescription): Offer {
  // Build a contract that accepts any value, since the agent's host validates. It only gives this client its retry and timeout rules.
  const contract: Agent = agent(description.name, {
    capabilities: each(description, ({ idempotent, streaming, durable, queue, timeoutMs }) => ({
      input: ANY,
      output: ANY,
      idempotent,
      ...(streaming && { stream: ANY }),
      ...(durable && { durable: queue ?? (true as const) }),
      ...(timeoutMs !== undefined && { timeout: timeoutMs }),
    })),
  });
  const client = mesh.get(contract) as Record<string, AnyCall>;
  const converted = each(
    description,
    ({ input }) => JSON.stringify(input).includes(JSON_FORM) && input,
  );
  const read = (name: string, input: unknown) => {
    if (isNothing(description.capabilities[name]!, input)) return undefined;
    return converted[name] ? fromJson(converted[name], input) : input;
  };
  const argumentsOf = <Options>(name: string, json: unknown, options: Options) => {
    const input = read(name, json);
    const contentType = typeWithUnknownFields(description.capabilities[name]!.input, input);
    return [input, { ...options, contentType }] as const;
  };
  return {
    described: { ...description, kind: "agent" },
    call: (name, input, options) => client[name]!(...argumentsOf(name, input, options)),
    agent: {
      submit: (name, input, options) =>
        mesh.submit(contract, name, ...argumentsOf(name, input, options)),
      stream: (name, input, options) => client[name]!.stream(...argumentsOf(name, input, options)),
    },
  };
}

function entityOffer(mesh: Mesh, description: AgentDescription): Offer {
  const capabilities = each(description, (command) => {
    const moved = JSON.stringify(command.input).replaceAll(
      '"$ref":"#',
      '"$ref":"#/properties/input',
    );
    const { $schema: _, ...input } = JSON.parse(moved) as Record<string, unknown>;
    const key = { type: "string", description: `Which ${description.name}` };
    return {
      ...command,
      idempotent: false,
      durable: false,
      input: { type: "object", properties: { key, input }, required: ["key"] },
    };
  });
  return {
    described: { ...description, capabilities, kind: "entity" },
    call(name, given, options, id) {
      const { key, input } = (given ?? {}) as { key?: unknown; input?: unknown };
      if (typeof key !== "string") {
        throw new MeshError(
          "INVALID_INPUT",
          `${description.name} is an entity: send { "key": "…", "input": … }.`,
        );
      }
      const schema = description.capabilities[name]!.input;
      const value = fromJson(schema, input);
      return mesh.entities.invoke(description.name, key, name, value, {
        ...options,
        contentType: typeWithUnknownFields(schema, value),
        ...(id && { id }),
      });
    },
  };
}

async function graphOffer(
  mesh: Mesh,
  { name, version }: AgentDescription,
  graph: string,
): Promise<Offer> {
  const remote = remoteGraph(mesh, graph);
  const { input = { type: "object" } } = await remote.describe();
  const description = `Runs the workflow ${graph}`;
  const run = {
    description,
    idempotent: false,
    streaming: false,
    durable: false,
    input,
    output: {},
  };
  return {
    described: { name, version, description, capabilities: { run }, kind: "graph" },
    async call(_, given, { signal, timeout = "5m" }, key) {
      const id = key ?? randomUUID();
      const thread = `gateway@${id}`;
      // A caller with an idempotency key may return for the result, so its run continues when it disconnects.
      const ending = signal && (key === undefined ? { signal } : { detach: signal });
      const result = await remote.invoke(fromJson(input, given ?? {}), {
        thread,
        id,
        timeout,
        ...ending,
      });
      if (result.status === "completed") return result.output;
      const text = `Graph ${graph} asks a person, and only a task can wait for that. Offer it with graphTask().`;
      await remote.cancel(thread, text);
      throw new MeshError("INPUT_REQUIRED", text, { retryable: false });
    },
  };
}
