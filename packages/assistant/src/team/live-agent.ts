import { isMeshError } from "@plexus/core";
import { agentTools, type Tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { AgentAsTools } from "../tool-list.ts";
import { openCalls } from "../log/transcript.ts";
import type { TurnContext } from "../turn/context/context.ts";

/** Time in ms that a turn waits for an agent that has not been seen yet. After one such wait times out, later turns skip the wait. */
const FIRST_WAIT_MS = 3_000;

/** The tools of an agent that is known only by its name. They are read when a turn needs them, and again when a newer instance runs. */
export class LiveAgent {
  readonly #mesh: Mesh;
  readonly #name: string;
  readonly #options: Omit<AgentAsTools, "agent">;
  #known: { readonly instance: string | undefined; readonly tools: Tool[] } | undefined;
  #isMissed = false;

  constructor(mesh: Mesh, name: string, options: Omit<AgentAsTools, "agent">) {
    this.#mesh = mesh;
    this.#name = name;
    this.#options = options;
  }

  /** True if a tool of this name would need approval. */
  guards(tool: string): boolean {
    const { approve = false } = this.#options;
    if (typeof approve === "boolean") return approve && this.owns(tool);
    return approve.some((capability) => tool === `${this.#name}_${capability}`);
  }

  /** The agent's last known tools, or none if it has not run yet. Rejects with `NO_CAPABILITY` if the options do not fit the agent. */
  async tools({ turn, effects: { signal } }: TurnContext): Promise<Tool[]> {
    const [mesh, agent, known] = [this.#mesh, this.#name, this.#known];
    const newest = this.#newest();
    if (known && (newest === undefined || newest === known.instance)) return known.tools;
    // Wait without the short timeout if a call to this agent is approved, or was begun by another process.
    const isNeeded = openCalls(turn).some(({ name }) => this.owns(name));
    if (newest === undefined && this.#isMissed && !isNeeded) return [];
    try {
      await mesh.agents.waitFor(agent, { signal, ...(!isNeeded && { timeout: FIRST_WAIT_MS }) });
      const instance = this.#newest();
      const { background: _, ...options } = this.#options; // only `false` is allowed here
      const tools = await agentTools(mesh, agent, { ...options, signal });
      this.#known = { instance, tools };
      return tools;
    } catch (error) {
      if (isMeshError(error, "NO_CAPABILITY") || signal.aborted) throw error;
      if (known) return known.tools;
      this.#isMissed = true;
      const text = `agent ${agent} does not answer, so turns go on without its tools until it does`;
      mesh.log.warn({ err: error, agent }, text);
      return [];
    }
  }

  /** True if a tool of this name would be one of this agent's. */
  owns(tool: string): boolean {
    return tool.startsWith(`${this.#name}_`);
  }

  #newest(): string | undefined {
    const instances = this.#mesh.agents.list(this.#name);
    return instances.toSorted((a, b) => b.startedAt - a.startedAt)[0]?.instance;
  }
}
