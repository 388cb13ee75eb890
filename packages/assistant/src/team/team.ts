import {
  BoundedMap,
  MeshError,
  checkTools,
  didYouMean,
  quote,
  type MessageContext,
} from "@plexus/core";
import type { Tool } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { sdkTool } from "../ai-sdk/tool.ts";
import { needsApproval } from "../ai-sdk/definition.ts";
import type { Assistant } from "../assistant.ts";
import type { CommandInput } from "../log/protocol/commands.ts";
import { openCalls } from "../log/transcript.ts";
import { asserterFor } from "../options.ts";
import {
  askTool,
  readHandoffs,
  readToolList,
  type AgentAsTools,
  type ToolList,
} from "../tool-list.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { screened } from "../turn/tools/reason.ts";
import { capabilityTools, openTasks, type TeamTool } from "./capabilities.ts";
import { recordedChoice } from "./chosen.ts";
import { Colleague, askedBy, deleteAsked, sourceOfJob } from "./colleague.ts";
import { LiveAgent } from "./live-agent.ts";
import { approvalRuleOf, checkApprovable, withToolApproval } from "./tool-approval.ts";
import { transferTools } from "./transfer.ts";
import { awaitCancellation, isCanceled } from "./waiting.ts";
import { endRemoteWork, stopAsked } from "./work-below.ts";

/** Maximum number of cached live agents. A function in `tools` may name a different agent for each customer. */
const MAX_LIVE_AGENTS = 1_000;
/** The names in each `toolApproval` that have been logged as missing. */
const warned = new WeakMap<object, Set<string>>();

/** The tools, agents and assistants in an assistant's `tools`, bound to the mesh of the serving process. */
export class Team {
  readonly #mesh: Mesh;
  readonly #assistant: Assistant;
  readonly #tools: TeamTool[];
  readonly #sdk: ToolList["sdk"];
  /** The names of the tools in the option `tools`, except those of live agents. */
  readonly #names: string[];
  readonly #live: LiveAgent[] = [];
  readonly #agents: string[];
  readonly #colleagues: Colleague[];
  /** The live agents of all turns by their options, so that a turn need not read their tools again. */
  readonly #known: BoundedMap<string, LiveAgent>;

  /** Builds the team without contacting any agent. Throws `INVALID_CONTRACT`. */
  constructor(
    mesh: Mesh,
    assistant: Assistant,
    known = new BoundedMap<string, LiveAgent>(MAX_LIVE_AGENTS),
  ) {
    const list = readToolList(assistant.name, assistant.tools);
    const { own, sdk, agents, assistants } = list;
    checkApprovable(assistant, list);
    this.#mesh = mesh;
    this.#assistant = assistant;
    this.#known = known;
    this.#colleagues = assistants.map((item) => new Colleague(mesh, assistant, item));
    this.#tools = own;
    this.#sdk = sdk;
    this.#agents = agents.flatMap(({ agent }) => (typeof agent === "string" ? [] : agent.name));
    for (const item of agents) {
      const { agent, ...options } = item;
      if (typeof agent === "string") this.#live.push(this.#liveAgent(agent, options));
      else this.#tools.push(...capabilityTools(mesh, agent, item));
    }
    this.#tools.push(...this.#colleagues.map(({ tool }) => tool));
    this.#names = [...this.#tools.map(({ name }) => name), ...sdk.map(([name]) => name)];
    this.#tools.push(...transferTools(mesh, readHandoffs(assistant)));
    checkTools([...this.#tools, ...sdk.map(([name]) => ({ name }))], assistant.toolTimeout);
    // A function may leave a tool out in one turn and offer it in the next.
    if (assistant.perTurn?.tools === undefined) {
      this.#checkUserApproves();
      this.#checkShownOutputs();
      this.#checkToolApproval([]);
    }
  }

  /** The team for the definition that one turn has chosen. Throws `INVALID_CONTRACT`. */
  with(assistant: Assistant): Team {
    return new Team(this.#mesh, assistant, this.#known);
  }

  /** The names of the assistants that this assistant may ask as tools. */
  get colleagues(): string[] {
    return this.#colleagues.map(({ name }) => name);
  }

  /** The tools of one turn. */
  async toolsOf(context: TurnContext, values: MessageContext): Promise<Tool[]> {
    const live = (await Promise.all(this.#live.map((one) => one.tools(context)))).flat();
    const sdk = await Promise.all(this.#sdk.map(([name, one]) => sdkTool(name, one, values)));
    const tools = [...this.#tools.map((one) => inTurn(one, context)), ...sdk, ...live];
    if (live.length > 0) checkTools(tools, undefined);
    this.#checkToolApproval(live.map(({ name }) => name));
    return withToolApproval(this.#assistant, tools);
  }

  /**
   * Ends the work of the assistants that a stopped or deleted turn has asked. A process that takes such a turn over does so too.
   * Resolves with those that have not confirmed it in time.
   */
  async cancelIfEnded(context: TurnContext): Promise<string[]> {
    if (!isCanceled(context)) return [];
    const { state, turn } = context;
    const open = new Set(openCalls(turn).map(({ name }) => name));
    const names = new Set([...this.colleagues, ...(recordedChoice(context)?.colleagues ?? [])]);
    // A speaker's copy of the state does not have the deletion that has ended its turn.
    const upTo = Math.max(0, (state.deletedAt ?? 0) - (turn.speaker ? 0 : 1));
    const unstopped = new Set([...names].filter((name) => open.has(askTool(name))));
    const end = (name: string) => {
      const source = askedBy(this.#mesh, context, name);
      // A message may have been on its way while the conversation was deleted.
      const ending =
        state.turn === turn ? stopAsked(source, turn.id) : deleteAsked(source, { upTo });
      return awaitCancellation(ending.then(() => unstopped.delete(name)));
    };
    await Promise.all([
      ...Array.from(unstopped, end),
      turn.resumed &&
        awaitCancellation(
          Promise.allSettled(
            openTasks(this.#mesh, context, this.#agents).map((one) =>
              endRemoteWork(this.#mesh, context.thread, one, "stop"),
            ),
          ),
        ),
    ]);
    return [...unstopped];
  }

  /** Forwards an answer to the colleague that raised the question. A user's reason first passes this assistant's checks. */
  async forwardAnswer(
    thread: string,
    to: string,
    answer: CommandInput<"answer">,
    id: string,
    context: MessageContext,
    inJob?: string,
  ): Promise<void> {
    const { asUser, reason: given } = answer;
    const site = { mesh: this.#mesh, assistant: this.#assistant, thread };
    const reason = asUser && given ? await screened(site, context, given) : given;
    const source = inJob
      ? sourceOfJob(this.#mesh, thread, { assistant: to, conversation: inJob })
      : this.#askedIn(thread, to);
    await source.sendCommand("answer", { ...answer, reason }, { id });
  }

  #askedIn(thread: string, name: string) {
    return askedBy(this.#mesh, { home: this.#assistant.name, thread }, name);
  }

  #liveAgent(agent: string, options: Omit<AgentAsTools, "agent">): LiveAgent {
    const key = JSON.stringify([agent, options]);
    if (!this.#known.has(key)) this.#known.set(key, new LiveAgent(this.#mesh, agent, options));
    return this.#known.get(key)!;
  }

  /** Validates the names in `toolApproval`, because a misspelled one would let its tool run unapproved. */
  #checkToolApproval(live: readonly string[]): void {
    const { name, toolApproval, perTurn } = this.#assistant;
    if (typeof toolApproval !== "object") return;
    const names = [...this.#names, ...live];
    const unlisted = this.#live.filter((agent) => !live.some((one) => agent.owns(one)));
    for (const one of Object.keys(toolApproval)) {
      if (names.includes(one) || unlisted.some((agent) => agent.owns(one))) continue;
      const text = `toolApproval names ${quote(one)}, which is not in tools.${didYouMean(one, names)}`;
      asserterFor(name)(perTurn?.tools !== undefined, text);
      // A function may offer the tool in another turn.
      const known = warned.get(toolApproval) ?? new Set<string>();
      if (!known.has(one))
        this.#mesh.log.warn({ assistant: name }, `in a turn of ${name}, ${text}`);
      warned.set(toolApproval, known.add(one));
    }
  }

  /** Validates `show.outputs`, unless it may name the tools of an assistant that takes a hand-off. */
  #checkShownOutputs(): void {
    const { name, show, handoffs = [] } = this.#assistant;
    if (typeof show?.outputs !== "object" || handoffs.length > 0) return;
    for (const one of show.outputs) {
      asserterFor(name)(
        this.#names.includes(one) || this.#live.some((agent) => agent.owns(one)),
        `show.outputs names ${quote(one)}, which is not in tools.${didYouMean(one, this.#names)}`,
      );
    }
  }

  /** Validates `userApproves`, because a misspelled name would silently leave the approval to staff. */
  #checkUserApproves(): void {
    const { name, userApproves = [] } = this.#assistant;
    const guarded = [
      ...userApproves.filter((one) => approvalRuleOf(this.#assistant, one) !== undefined),
      ...this.#tools.filter(({ approve }) => approve).map((one) => one.name),
      ...this.#sdk.filter(([, one]) => needsApproval(one)).map(([one]) => one),
    ];
    const unknown = userApproves.find(
      (one) => !guarded.includes(one) && !this.#live.some((agent) => agent.guards(one)),
    );
    if (unknown === undefined) return;
    const text = `Assistant ${name}: userApproves names ${quote(unknown)}, which is not a tool that has the option approve.${didYouMean(unknown, guarded)}`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
}

function inTurn(tool: TeamTool, turn: TurnContext): Tool {
  if (tool.runIn === undefined) return tool;
  return { ...tool, run: (input, call) => tool.runIn!(turn, input, call) };
}
