import { MeshError, checkTools, didYouMean, quote, toMeshError } from "@plexus/core";
import type { Tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { openCalls } from "../log/transcript.ts";
import { readToolList } from "../tool-list.ts";
import type { TurnContext, TurnOutcome } from "../turn/context.ts";
import { capabilityTools, type TeamTool } from "./capabilities.ts";
import { Colleague } from "./colleague.ts";
import { LiveAgent } from "./live-agent.ts";
import { report } from "./report.ts";
import { callOff, isCalledOff } from "./waiting.ts";

/** All that an assistant's `tools` name, on the mesh of the process that serves it. */
export class Team {
  readonly #mesh: Mesh;
  readonly #assistant: Assistant;
  readonly #tools: TeamTool[];
  readonly #live: LiveAgent[] = [];
  readonly #colleagues: Colleague[];

  /** Waits for nobody. Throws `INVALID_CONTRACT`. */
  constructor(mesh: Mesh, assistant: Assistant) {
    const { own, agents, assistants } = readToolList(assistant.name, assistant.tools);
    this.#mesh = mesh;
    this.#assistant = assistant;
    this.#colleagues = assistants.map((item) => new Colleague(mesh, assistant.name, item));
    this.#tools = own;
    for (const item of agents) {
      if (typeof item.agent === "string") this.#live.push(new LiveAgent(mesh, item.agent, item));
      else this.#tools.push(...capabilityTools(mesh, item.agent, item));
    }
    this.#tools.push(...this.#colleagues.map(({ tool }) => tool));
    checkTools(this.#tools, assistant.toolTimeout);
    this.#checkUserApproves();
  }

  /** Executes a turn with its tools. Before it ends, the other assistants are told what concerns them. */
  async take(
    context: TurnContext,
    run: (tools: readonly Tool[]) => Promise<TurnOutcome>,
  ): Promise<TurnOutcome> {
    const outcome = await this.#toolsOf(context).then(run, (error: unknown) => ({
      error: toMeshError(error),
    }));
    if (isCalledOff(context)) await this.#callOff(context);
    return report(this.#mesh, this.#assistant.name, context, outcome);
  }

  /** Deletes the conversations that a deleted one has had with other assistants. */
  async deleted(thread: string, command: string): Promise<void> {
    await Promise.all(this.#colleagues.map((one) => one.delete(thread, command)));
  }

  async #toolsOf(context: TurnContext): Promise<Tool[]> {
    const live = (await Promise.all(this.#live.map((one) => one.tools(context)))).flat();
    const tools = [...this.#tools.map((one) => inTurn(one, context)), ...live];
    if (live.length > 0) checkTools(tools, undefined);
    return tools;
  }

  /** Also done by a process that takes a stopped turn over, and executes none of its calls. */
  async #callOff({ thread, state, turn }: TurnContext): Promise<void> {
    const open = new Set(openCalls(turn).map(({ name }) => name));
    const asked = this.#colleagues.filter(({ tool }) => open.has(tool.name));
    // A message may have been on its way while the conversation was deleted.
    const end = (one: Colleague) =>
      state.turn === turn ? one.withdraw(thread, turn.id) : callOff(one.delete(thread));
    await Promise.all(asked.map(end));
  }

  /** A misspelled name would leave the user's approval to staff without a word. */
  #checkUserApproves(): void {
    const { name, userApproves = [] } = this.#assistant;
    const guarded = this.#tools.filter(({ approve }) => approve).map((one) => one.name);
    const unknown = userApproves.find(
      (one) => !guarded.includes(one) && !this.#live.some((agent) => agent.guards(one)),
    );
    if (unknown === undefined) return;
    const text = `Assistant ${name}: userApproves names ${quote(unknown)}, which is no tool with approve.${didYouMean(unknown, guarded)}`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
}

function inTurn(tool: TeamTool, turn: TurnContext): Tool {
  if (tool.runIn === undefined) return tool;
  return { ...tool, run: (input, call) => tool.runIn!(turn, input, call) };
}
