import { MeshError, forTenant, type MessageContext } from "@plexus/core";
import { JsonForm, type ModelSpec, type Models } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { withJobTools, type JobServices } from "../jobs/tools.ts";
import type { RecordedTool } from "../log/definition.ts";
import { contextOfTurn } from "../log/message-context.ts";
import { openSkills } from "../skills/open.ts";
import { chosenDefinition } from "../team/chosen.ts";
import { LiveAgent } from "../team/live-agent.ts";
import { Team } from "../team/team.ts";
import { withToolApproval } from "../team/tool-approval.ts";
import { readToolList, type AgentAsTools, type AssistantTool } from "../tool-list.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { bodyOf, recordedTool, traitsOf } from "../turn/definition.ts";
import { instructionsOf } from "../turn/loop.ts";
import { withCatalog, type TurnSetting } from "../turn/context/setting.ts";
import { valuesOf } from "../turn/context/turn-values.ts";
import { inertTool, type Described, type RecordedPart } from "./prompts.ts";

/** Opens a model until `opened` is disposed. */
export type ModelLender = (
  opened: AsyncDisposableStack,
) => Promise<{ readonly models: Models; readonly route: string }>;

/** The change that a replay tries. */
export interface CandidateOptions {
  /** The assistant definition to try on the recorded turns. If absent, each turn's own recorded definition is used. */
  readonly assistant: Assistant | undefined;
  /** Replaces the definition's model. */
  readonly model: ModelLender | undefined;
  /** Opens the model that the assistant names. Undefined stands for the default model. */
  lend(this: void, model: ModelSpec | undefined): ModelLender;
  /** The context for turns that have recorded none. */
  readonly context?: unknown;
  /** The mesh from which live agents' tool descriptions are fetched. If absent, the recorded tools are used. */
  readonly mesh: Mesh | undefined;
  readonly signal: AbortSignal;
}

/** The assistant definition that a replay tries, with its functions evaluated for one recorded turn. */
export interface Resolved extends Described {
  readonly model: ModelLender;
}

const quiet = (): void => undefined;
/** A stub mesh for building tools that never run: a tool takes its mesh when it is created, but uses it only when it runs. */
const NO_MESH = { agents: {}, threads: quiet } as unknown as Mesh;
const NO_JOB_SERVICES = { mesh: NO_MESH } as JobServices;

/** Evaluates the definition under test for each recorded turn. Calls the functions in `instructions`, `tools` and `model`, no others. */
export class Candidate {
  readonly #options: CandidateOptions;
  readonly #live = new Map<string, LiveAgent>();
  #skills: ReturnType<typeof openSkills> | undefined;

  constructor(options: CandidateOptions) {
    this.#options = options;
  }

  /** Evaluates the definition for a turn. Undefined if the recorded one is wanted and missing. Rejects as the turn itself would fail. */
  async resolve(part: RecordedPart, old: Described | undefined): Promise<Resolved | undefined> {
    const { assistant, model } = this.#options;
    const { tenant } = part.conversation;
    if (assistant) return forTenant(tenant, () => this.#call(assistant, part, old));
    if (old === undefined) return undefined;
    await using opened = new AsyncDisposableStack();
    const { models, route } = await model!(opened);
    return { ...old, body: { ...old.body, model: traitsOf(models, route) }, model: model! };
  }

  async #call(given: Assistant, part: RecordedPart, old: Described | undefined): Promise<Resolved> {
    const { context, signal, model: replacement, lend } = this.#options;
    await using opened = new AsyncDisposableStack();
    const values = valuesOf(given, { context, ...contextOfTurn(part.turn) });
    // Hide the turn's recorded steps, so that the `model` and `tools` functions run again instead of reusing their recorded results.
    const site = { ...part, turn: { ...part.turn, steps: [] }, effects: { signal }, values };
    const defined = { ...given, budget: [], ...(replacement && { model: "replaced" }) };
    const assistant = await chosenDefinition(
      { ...site, assistant: defined } as unknown as TurnSetting,
      opened,
      { info: quiet, warn: quiet },
    );
    const setting = { ...site, assistant } as unknown as TurnSetting;
    const model = replacement ?? lend(assistant.model);
    const form = assistant.output && new JsonForm(assistant.output, `The output of ${given.name}`);
    const [tools, instructions] = [
      await this.#toolsOf(setting, old),
      await instructionsOf(setting),
    ];
    const skills = await (this.#skills ??= openSkills(given, { warn: quiet }));
    const resolved = { assistant, form, skills, ...(await model(opened)) };
    const body = bodyOf(resolved, withCatalog(instructions, resolved), "");
    // Take `providerOptions` from the live definition: the recorded one omits credentials, which the provider may need.
    const { providerOptions } = assistant;
    const settings = { ...body.settings, ...(providerOptions && { providerOptions }) };
    return { body: { ...body, settings }, tools, texts: skills?.texts, form, model };
  }

  async #toolsOf(
    setting: TurnContext & { readonly assistant: Assistant; readonly values: MessageContext },
    old: Described | undefined,
  ): Promise<RecordedTool[]> {
    const { assistant, values } = setting;
    const { name, tools: items = [] } = assistant;
    const live = readToolList(name, items).agents.filter(({ agent }) => typeof agent === "string");
    const others = items.filter((item) => !(live as AssistantTool[]).includes(item));
    const team = new Team(NO_MESH, {
      ...assistant,
      tools: others,
      userApproves: [],
      toolApproval: {},
    });
    const tools = await team.toolsOf(setting, values);
    for (const item of live) tools.push(...(await this.#liveTools(item, setting, old)));
    const guarded = withToolApproval(assistant, tools);
    return withJobTools(NO_JOB_SERVICES, assistant, setting, guarded).map(recordedTool);
  }

  async #liveTools(item: AgentAsTools, turn: TurnContext, old: Described | undefined) {
    const { agent, ...options } = item as AgentAsTools & { readonly agent: string };
    const [{ mesh }, key] = [this.#options, JSON.stringify(item)];
    if (mesh && !this.#live.has(key)) this.#live.set(key, new LiveAgent(mesh, agent, options));
    const described = (await this.#live.get(key)?.tools(turn)) ?? [];
    if (described.length > 0) return described;
    if (old === undefined) {
      const text = `Agent ${agent} does not answer, and the turn has not recorded its tools.`;
      throw new MeshError("NO_AGENT", text);
    }
    const isOwn = ({ name }: RecordedTool) =>
      options.only?.some((one) => name === `${agent}_${one}`) ?? name.startsWith(`${agent}_`);
    return old.tools.filter(isOwn).map(inertTool);
  }
}
