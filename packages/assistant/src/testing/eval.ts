import { AssertionError } from "node:assert";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { ASSISTANT_PREFIX, MeshError, isMeshError, type ConversationOwner } from "@plexus/core";
import { askJudge, openModels, type NamedBudget } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import type { Conversation } from "../client/conversation.ts";
import { assertOptions } from "../client/copies.ts";
import { serve, type ServeOptions, type ServedAssistant } from "../serve.ts";
import type { EvalLimits } from "../turn/context/setting.ts";
import type { EvalOptions } from "./eval-options.ts";
import { lastAnswerOf } from "./last-answer.ts";
import { Stubs } from "./stubs.ts";

type Options = EvalOptions & { readonly script?: unknown; readonly price?: unknown };

const DEFAULT_USD = 1;
const LEAVING = { tries: 40, ms: 50 };

/** The parts of a test chat that only an eval has: its first messages, its stubs, its judge and its cap on cost. */
export class Eval {
  readonly history: readonly unknown[];
  /** The owner of the stored conversation from which the eval begins. */
  readonly owner: ConversationOwner;
  readonly #options: Options;
  readonly #stubs: Stubs;
  readonly #budgets: readonly NamedBudget[];
  #served!: { readonly mesh: Mesh; readonly assistant: Assistant };

  /** Validates the options and loads the starting history. Rejects with `INVALID_INPUT`. */
  static async open(options: Options): Promise<Eval> {
    checkOptions(options);
    const { from = [] } = options;
    if (!("export" in from)) return new Eval(options, from, {});
    const history = await from.export();
    if (history.length === 0)
      throw invalid("the conversation in from has no messages. Check its id, user and tenant.");
    return new Eval(options, history, from.address);
  }

  private constructor(options: Options, history: readonly unknown[], owner: ConversationOwner) {
    const { maxUsd: usd = DEFAULT_USD } = options;
    this.history = history;
    this.owner = owner;
    this.#options = options;
    this.#stubs = new Stubs(options);
    this.#budgets = usd === Infinity ? [] : [{ name: `eval:${randomUUID()}`, usd }];
  }

  /** Serves the assistant with the stubs and the cap. Rejects with `CONFLICT` if the mesh has a host of it already. */
  async serve(mesh: Mesh, assistant: Assistant, options: ServeOptions): Promise<ServedAssistant> {
    const { llm } = this.#options;
    this.#served = { mesh, assistant };
    // The host of the previous test may still be listed for a moment.
    for (let tries = 0; this.#hosts > 0 && tries < LEAVING.tries; tries++) await sleep(LEAVING.ms);
    this.#assertHosts(0);
    const evalLimits: EvalLimits = {
      budgets: this.#budgets,
      restrict: (served) => this.#stubs.restrict(served),
      stubsJob: (name) => this.#stubs.stubsJob(name),
      standIn: (name) => this.#stubs.standIn(name),
    };
    const limited = { ...assistant, evalLimits };
    return serve(mesh, limited, { ...options, ...(llm && { llm }) });
  }

  /** Takes a turn, and rejects if the model has called a tool that may not run, or if the cap is reached. */
  async watch<T>(chat: Pick<Conversation, "address">, turn: () => Promise<T>): Promise<T> {
    this.#assertHosts(1);
    let result: T;
    try {
      result = await turn();
    } catch (error) {
      if (this.isSpent(error)) throw this.#spent(error);
      this.#stubs.assertNoneRefused(chat.address.id);
      throw error;
    }
    this.#stubs.assertNoneRefused(chat.address.id);
    return result;
  }

  /** See `TestChat.judge`. */
  async judge(
    chat: Pick<Conversation, "backwards">,
    criterion: string,
    options: { readonly reference?: string },
  ): Promise<void> {
    assertOptions("judge", options, ["reference"]);
    const { mesh, assistant } = this.#served;
    const { live, llm, judge = live ? assistant.model : undefined } = this.#options;
    if (judge === undefined && (!live || assistant.perTurn?.model)) {
      const text = 'judge() needs a model. Give testChat() one as judge: "provider/model".';
      throw new MeshError("INVALID_CONTRACT", text);
    }
    const question = { criterion, ...options, ...(await lastAnswerOf(chat)) };
    const shared = typeof judge === "object" ? undefined : llm;
    await using own = shared
      ? undefined
      : await openModels({ fleet: mesh, ...(judge && { model: judge }) });
    const route = shared && typeof judge === "string" ? judge : assistant.name;
    const asking = askJudge(shared ?? own!, route, question, { budget: this.#budgets });
    const { pass, reason } = await asking.catch((error: unknown) => {
      throw this.isSpent(error) ? this.#spent(error) : error;
    });
    if (pass) return;
    const message = `The answer does not meet the criterion ${JSON.stringify(criterion)}. The judge says: ${reason}\nThe answer: ${JSON.stringify(question.answer)}`;
    throw new AssertionError({ message });
  }

  /** Whether an error says that the eval's cap is reached. A budget of the assistant itself only fails a turn. */
  isSpent(error: unknown): error is MeshError {
    if (!isMeshError(error, "BUDGET_EXCEEDED")) return false;
    const { budget } = Object(error.details) as { budget?: unknown };
    return this.#budgets.some(({ name }) => name === budget);
  }

  /** The model layer's own message names a command for operators, which does not reach the broker of a test. */
  #spent(cause: MeshError): MeshError {
    const text = `The eval's cap of $${this.#budgets[0]!.usd} does not cover the next call of a model. Raise maxUsd.`;
    return new MeshError("BUDGET_EXCEEDED", text, { cause, details: cause.details });
  }

  get #hosts(): number {
    const { mesh, assistant } = this.#served;
    return mesh.agents.list(ASSISTANT_PREFIX + assistant.name).length;
  }

  /** Throws if another host serves the assistant: that host would run eval turns with real tools, and this one real turns with stubs. */
  #assertHosts(most: number): void {
    const { assistant } = this.#served;
    if (this.#hosts <= most) return;
    const text = `An eval needs a mesh on which nothing else serves assistant ${assistant.name}. Leave out the option mesh, and give a stored conversation as from.`;
    throw new MeshError("CONFLICT", text, { retryable: false });
  }
}

function checkOptions({ live = false, from = [], maxUsd = DEFAULT_USD, ...rest }: Options): void {
  if (typeof live !== "boolean") throw invalid("live is true or false.");
  if (live && (rest.script ?? rest.price) !== undefined)
    throw invalid("a live chat keeps the assistant's model, so it takes no script and no price.");
  if (typeof maxUsd !== "number" || !(maxUsd >= 0))
    throw invalid("maxUsd is a number of US dollars, such as 0.5.");
  if (!Array.isArray(from) && typeof Object(from).export !== "function")
    throw invalid("from is a conversation, or a list of messages.");
  if (rest.llm && typeof (rest.judge ?? "") !== "string")
    throw invalid("with llm, judge is the name of one of its groups.");
}

function invalid(text: string): MeshError {
  return new MeshError("INVALID_INPUT", `testChat(): ${text}`);
}
