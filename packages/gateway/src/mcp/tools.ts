import { hash } from "node:crypto";
import type { Tool } from "@modelcontextprotocol/server";
import { isObject, settledWithin } from "@plexus/core";
import type { Caller } from "../facade/caller.ts";
import type { Facade } from "../facade/facade.ts";
import type { OfferedAgent } from "../facade/offer.ts";
import type { McpSettings } from "./options.ts";
import { isTyped, portable, wrapped, type Json } from "./schemas.ts";

const SETTLE_MS = 3_000;

/** A capability as a tool. */
export interface MeshTool {
  readonly agent: string;
  readonly capability: string;
  readonly listed: Tool;
  readonly kind: "call" | "stream" | "task" | "chat";
  readonly needsTask: boolean;
  /** True if the input schema asks clients to repeat arguments in headers. */
  readonly mirrored: boolean;
  readonly inputOf: (values: Json | undefined) => unknown;
}

/** Maximum length of a tool name. Clients add their own prefix, and reject more than 64 characters. */
const MAX_NAME = 48;

const safe = (text: string) => text.replaceAll(/\W/g, "_");

/** A capability's tool name. It depends on no other agent, so an agent that joins cannot change a name or take it over. */
function nameOf({ name: agent, capabilities }: OfferedAgent, capability: string): string {
  const plain = safe(`${agent}_${capability}`);
  const hasTwin =
    capability.includes("-") &&
    Object.keys(capabilities).some((one) => one !== capability && safe(one) === safe(capability));
  const ambiguous = hasTwin || /[_-]/.test(agent) || /_[\da-f]{6}$/.test(plain);
  if (!ambiguous && plain.length <= MAX_NAME) return plain;
  return `${plain.slice(0, MAX_NAME - 7)}_${hash("sha256", `${agent}.${capability}`).slice(0, 6)}`;
}

/** Whether an output may be a tool result of MCP, which no `outputSchema` describes. */
function mayBeContent({ properties }: Json): boolean {
  return (
    isObject(properties) &&
    isObject(properties["content"]) &&
    properties["content"]["type"] === "array"
  );
}

function toolOf(agent: OfferedAgent, capability: string, settings: McpSettings): MeshTool {
  const {
    description,
    input,
    output,
    durable,
    streaming,
    idempotent,
    readOnly,
    destructive,
    openWorld,
  } = agent.capabilities[capability]!;
  const title = `${agent.name}.${capability}`;
  const { name = nameOf(agent, capability), task } = settings.tools[title] ?? {};
  const direct = isObject(input) && input["type"] === "object";
  const outputSchema = portable(output);
  const kind =
    agent.kind === "assistant" ? "chat" : durable ? "task" : streaming ? "stream" : "call";
  return {
    agent: agent.name,
    capability,
    kind,
    needsTask: task === "required",
    mirrored: JSON.stringify(input ?? {}).includes('"x-mcp-header"'),
    inputOf: (values) => (direct ? (values ?? {}) : values?.["input"]),
    listed: {
      name,
      title,
      description: description || [title, agent.description].filter(Boolean).join(": "),
      inputSchema: (direct ? portable(input) : wrapped(input)) as Tool["inputSchema"],
      ...(kind !== "stream" &&
        isTyped(outputSchema) &&
        !mayBeContent(outputSchema) && { outputSchema }),
      annotations: {
        idempotentHint: idempotent,
        ...(typeof readOnly === "boolean" && { readOnlyHint: readOnly }),
        ...(typeof destructive === "boolean" && { destructiveHint: destructive }),
        ...(typeof openWorld === "boolean" && { openWorldHint: openWorld }),
      },
    },
  };
}

/** The tools of each caller. */
export class Tools {
  readonly #catalog: Facade["catalog"];
  readonly #settings: McpSettings;
  /** Maps the tool names that the operator has configured to their `agent.capability`. */
  readonly #given: ReadonlyMap<string | undefined, string>;
  readonly #ofAgent = new WeakMap<OfferedAgent, MeshTool[]>();
  readonly #tables = new WeakMap<readonly OfferedAgent[], Map<string, MeshTool>>();

  constructor(catalog: Facade["catalog"], settings: McpSettings) {
    this.#catalog = catalog;
    this.#settings = settings;
    this.#given = new Map(
      Object.entries(settings.tools).map(([target, { name }]) => [name, target]),
    );
  }

  /** Waits a little for the contracts of agents that have just joined: many clients list the tools only once. */
  async settled(): Promise<void> {
    await settledWithin(this.#catalog.settled(), SETTLE_MS);
  }

  /** A caller's tools by name, for live agents and assistants. If two tools have the same name, both are left out. */
  of(caller: Caller): ReadonlyMap<string, MeshTool> {
    const agents = caller.agentsAndAssistants();
    return this.#tables.getOrInsertComputed(agents, () => {
      const named = Map.groupBy(
        agents.flatMap((one) => this.#made(one)),
        (tool) => tool.listed.name,
      );
      return new Map(
        [...named].flatMap(([name, all]) => (all.length === 1 ? [[name, all[0]!]] : [])),
      );
    });
  }

  /** Finds a tool by name, even if its agent is just joining or restarting. */
  async find(caller: Caller, name: string): Promise<MeshTool | undefined> {
    const live = this.of(caller).get(name);
    if (live) return live;
    const offered = this.#agentsOf(name).map(async (one) => {
      await this.#catalog.settled(one);
      return (await caller.assistant(one)) ?? caller.agent(one);
    });
    const found = (await Promise.all(offered))
      .flatMap((one) => this.#made(one))
      .filter((tool) => tool.listed.name === name);
    return found.length === 1 ? found[0] : undefined;
  }

  /** The error to report after {@link find} fails, if the tool may belong to an agent whose contract has not arrived. */
  unready(caller: Caller, name: string): Error | undefined {
    return this.#agentsOf(name).flatMap((one) => caller.unready(one) ?? [])[0];
  }

  /** The names of the agents that could have a tool with this name. */
  #agentsOf(name: string): string[] {
    if (name.length > 64) return [];
    const given = this.#given.get(name)?.split(".", 1);
    const beginnings = [...name.matchAll(/_/g)].map(({ index }) => name.slice(0, index));
    return given ?? [...new Set(beginnings.flatMap((one) => [one, one.replaceAll("_", "-")]))];
  }

  #made(agent: OfferedAgent | undefined): MeshTool[] {
    if (agent === undefined) return [];
    return this.#ofAgent.getOrInsertComputed(agent, () =>
      Object.keys(agent.capabilities)
        .map((one) => toolOf(agent, one, this.#settings))
        .filter(({ listed: { name, title } }) => (this.#given.get(name) ?? title) === title),
    );
  }
}
