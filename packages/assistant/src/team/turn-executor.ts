import { toMeshError } from "@plexus/core";
import {
  JsonForm,
  openMemory,
  openModels,
  type ModelSpec,
  type Models,
  type Tool,
} from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { CHOICE, CHOICE_EFFECT, type Choice } from "../log/choice.ts";
import { listOf } from "../options.ts";
import { openSkills } from "../skills/open.ts";
import type { RunTurn, TurnContext, TurnOutcome } from "../turn/context/context.ts";
import { DefinitionRecorder } from "../turn/definition.ts";
import type { Served } from "../turn/context/setting.ts";
import { runTurn } from "../turn/turn.ts";
import { valuesOfTurn } from "../turn/context/turn-values.ts";
import { obeyingCallers } from "./callers.ts";
import { pauseLoop } from "./loop-gate.ts";
import { chosenDefinition } from "./chosen.ts";
import { ModelPool } from "./model-pool.ts";
import { withPerson } from "./person.ts";
import { Team } from "./team.ts";

/** Adds the tools about jobs to those of a turn. */
type Equip = (chosen: Assistant, turn: TurnContext, tools: readonly Tool[]) => readonly Tool[];

/** Opens a model that is not one of the shared groups. The shared budgets apply to it too. */
function openOwn(fleet: Mesh, model: ModelSpec, shared: Models | undefined): Promise<Models> {
  return shared?.openBeside?.(model, fleet) ?? openModels({ fleet, model });
}

/** Executes the turns of one assistant in this process, each with the model, the tools and the budget that its definition chooses. */
export class TurnExecutor implements AsyncDisposable {
  readonly team: Team;
  /** The models of an assistant with a fixed model, or the shared ones. */
  readonly models: Models;
  readonly #equip: Equip;
  readonly #mesh: Mesh;
  readonly #assistant: Assistant;
  readonly #shared: Models | undefined;
  readonly #pool: ModelPool;
  readonly #fixed: Pick<Served, "memory" | "form" | "skills">;

  /** @param shared the `llm` of `serve`. Rejects with `INVALID_CONTRACT`. */
  static async open(
    mesh: Mesh,
    assistant: Assistant,
    equip: Equip,
    shared?: Models,
  ): Promise<TurnExecutor> {
    const { model, perTurn } = assistant;
    const team = new Team(mesh, assistant);
    const skills = await openSkills(assistant, mesh.log);
    if (shared && typeof model !== "object")
      return new TurnExecutor(mesh, assistant, equip, team, shared, shared, skills);
    // If `model` is a function, no default model is needed. The client opened here then only ranks memory facts and erases logged calls.
    const needsNone = model === undefined && perTurn?.model && !process.env["PLEXUS_LLM_MODEL"];
    const models = await (model
      ? openOwn(mesh, model, shared)
      : openModels({ fleet: mesh, ...(needsNone && { groups: {} }) }));
    try {
      return new TurnExecutor(mesh, assistant, equip, team, models, undefined, skills);
    } catch (error) {
      await models[Symbol.asyncDispose]();
      throw error;
    }
  }

  private constructor(
    mesh: Mesh,
    assistant: Assistant,
    equip: Equip,
    team: Team,
    models: Models,
    shared: Models | undefined,
    skills: Served["skills"],
  ) {
    const { name, memory, output } = assistant;
    this.#equip = equip;
    this.team = team;
    this.models = models;
    this.#mesh = mesh;
    this.#assistant = assistant;
    this.#shared = shared;
    this.#pool = new ModelPool((model) => openOwn(mesh, model, shared));
    this.#fixed = {
      memory: memory && openMemory(mesh, memory, { llm: models }),
      form: output && new JsonForm(output, `The output of ${name}`),
      skills,
    };
  }

  /** Executes this assistant's part of a turn, in its own conversation or in one that was handed to it. */
  readonly run: RunTurn = async (given) => {
    const context = withPerson(this.#mesh, this.#assistant, given);
    await using opened = new AsyncDisposableStack();
    const outcome = await obeyingCallers(this.#mesh, context, async () => {
      const paused = await pauseLoop(this.#mesh, context);
      if (paused) return { error: paused };
      return this.#served(context, opened).then(
        (served) => runTurn(served, context),
        (error: unknown) => this.#unserved(context, error),
      );
    });
    return { ...outcome, unstopped: await this.team.cancelIfEnded(context) };
  };

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#pool[Symbol.asyncDispose]();
    if (this.#shared === undefined) await this.models[Symbol.asyncDispose]();
  }

  async #served(context: TurnContext, opened: AsyncDisposableStack): Promise<Served> {
    const [mesh, defined] = [this.#mesh, this.#assistant];
    const values = valuesOfTurn(defined, context.turn);
    const common = { mesh, values, ...this.#fixed };
    if (defined.perTurn === undefined) {
      const tools = this.#equip(defined, context, await this.team.toolsOf(context, values));
      return { ...common, assistant: defined, tools, ...(await this.route(defined, opened)) };
    }
    const site = { ...context, assistant: defined, values };
    const assistant = await chosenDefinition(site, opened, mesh.log);
    const team = this.team.with(assistant);
    const offered = this.#equip(assistant, context, await team.toolsOf(context, values));
    const { value } = await context.effects.record(CHOICE_EFFECT, () =>
      CHOICE.of(this.#choiceOf(assistant, team, offered)),
    );
    // After a takeover the function may return more tools, but the turn keeps the tools that it began with.
    const tools = offered.filter(({ name }) => value.tools?.includes(name) ?? true);
    return { ...common, assistant, tools, ...(await this.route(assistant, opened)) };
  }

  /** Fails a turn whose tools or model could not be loaded. The failure still counts towards the turn's version. */
  async #unserved(context: TurnContext, error: unknown): Promise<TurnOutcome> {
    const assistant = this.#assistant;
    const recorder = new DefinitionRecorder({ ...context, assistant });
    const choose = async () => recorder.chooseVersion(valuesOfTurn(assistant, context.turn));
    await choose().catch(() => undefined); // the turn reports its first error
    recorder.noteIfUnasked();
    return { error: toMeshError(error) };
  }

  #choiceOf({ model, budget }: Assistant, { colleagues }: Team, tools: readonly Tool[]): Choice {
    const defined = this.#assistant;
    return {
      ...(typeof model === "string" && model !== defined.model && { model }),
      ...(defined.perTurn?.tools && { tools: tools.map(({ name }) => name), colleagues }),
      ...(defined.perTurn?.budget && { budget: listOf(budget) }),
    };
  }

  /** The models that serve a definition's `model` until `opened` is disposed, and its name among them. */
  async route({ name, model }: Assistant, opened: AsyncDisposableStack) {
    if (this.#shared && typeof model === "string") return { models: this.#shared, route: model };
    const isFixed = model === undefined || model === this.#assistant.model;
    return { models: isFixed ? this.models : await this.#pool.lend(model, opened), route: name };
  }
}
