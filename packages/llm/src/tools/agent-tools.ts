import {
  MeshError,
  didYouMean,
  fromJson,
  hash32,
  quote,
  type AgentCaller,
  type AgentDescription,
  type Duration,
} from "@plexus/core";
import type { JsonSchema } from "../base/model.ts";
import { callOptions, checkOptions, type Tool } from "./tool.ts";

/** The part of a mesh that finds and calls agents. */
export interface ToolSource {
  readonly agents: AgentCaller["agents"] & {
    waitFor(agent: string, options?: { readonly signal?: AbortSignal }): Promise<void>;
    list(agent: string): readonly { readonly instance: string; readonly startedAt: number }[];
    inspect(instance: string): Promise<{ readonly description: AgentDescription }>;
  };
}

/** Options of {@link agentTools}. */
export interface AgentToolsOptions {
  /** The capabilities to turn into tools. Default: all. */
  readonly only?: readonly string[];
  /** The capabilities whose calls need a person's approval, or `true` for all. */
  readonly approve?: boolean | readonly string[];
  /** Timeout of each call. Default: the timeout in the agent's contract. */
  readonly timeout?: Duration;
  /** Aborts the wait for the agent. */
  readonly signal?: AbortSignal;
}

const MAX_NAME = 64; // the longest tool name that all providers accept

/**
 * Makes a tool of each capability of a live agent whose contract you do not have, such as an imported MCP server. The agent
 * checks the inputs. Rejects with `NO_AGENT` after 30 seconds, or with `NO_CAPABILITY`.
 */
export async function agentTools(
  { agents }: ToolSource,
  agent: string,
  options: AgentToolsOptions = {},
): Promise<Tool[]> {
  checkOptions(agent, options, ["only", "approve", "timeout", "signal"]);
  const { capabilities, description } = await describe(agents, agent, options.signal);
  const names = Object.keys(capabilities);
  const { only = names, approve = false } = options;
  const guarded = approve === true ? names : approve || [];
  const unknown = [...only, ...guarded].find((name) => !names.includes(name));
  if (unknown !== undefined) {
    const text = `Agent ${agent} has no capability ${quote(unknown)}.${didYouMean(unknown, names)}`;
    throw new MeshError("NO_CAPABILITY", text);
  }
  return only.map((name): Tool => {
    agents.checkToolRight?.(agent, name);
    const capability = capabilities[name]!;
    const { $schema: _, ...schema } = capability.input as JsonSchema;
    const wrap = schema["type"] !== "object";
    const timeout = (options.timeout ?? capability.timeoutMs) || undefined;
    return {
      name: shortened(`${agent}_${name}`),
      description: capability.description || description,
      schema: wrap ? wrapped(schema) : schema,
      approve: guarded.includes(name) || undefined,
      check: (given) => ({ value: wrap ? (given as { input?: unknown } | null)?.input : given }),
      timeout,
      run(given, context) {
        const input = fromJson(schema, given);
        return agents.invoke(agent, name, input, callOptions(capability, input, timeout, context));
      },
    };
  });
}

async function describe(
  agents: ToolSource["agents"],
  agent: string,
  signal: AbortSignal | undefined,
): Promise<AgentDescription> {
  await agents.waitFor(agent, signal && { signal });
  let failure: unknown = new MeshError("NO_AGENT", `Agent ${agent} has just left the mesh.`);
  for (const { instance } of agents.list(agent).toSorted((a, b) => b.startedAt - a.startedAt)) {
    try {
      return (await agents.inspect(instance)).description;
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
}

function shortened(name: string): string {
  if (name.length <= MAX_NAME) return name;
  return `${name.slice(0, MAX_NAME - 9)}_${(hash32(name) >>> 0).toString(16)}`;
}

/** Wraps a schema in an object, because providers accept only objects as tool input. */
function wrapped(schema: JsonSchema): JsonSchema {
  const moved = JSON.stringify(schema).replaceAll('"$ref":"#', '"$ref":"#/properties/input');
  return { type: "object", properties: { input: JSON.parse(moved) }, required: ["input"] };
}
