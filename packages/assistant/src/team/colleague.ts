import { createHash } from "node:crypto";
import {
  ASSISTANT_PREFIX,
  MeshError,
  canceledError,
  conversationAt,
  conversationThread,
  withFacts,
  type Job,
  type TurnCost,
} from "@plexus/core";
import { tool, type ToolContext } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import type { Assistant } from "../assistant.ts";
import { Source } from "../client/source.ts";
import { TurnStream, type TurnResult } from "../client/turn-stream.ts";
import { contextOfTurn } from "../log/message-context.ts";
import { relayedQuestion } from "../log/relayed.ts";
import { askTool, type AssistantAsTool } from "../tool-list.ts";
import { budgetsOf } from "../turn/budget.ts";
import type { TurnContext } from "../turn/context/context.ts";
import { FREE, plus } from "../turn/turn-end.ts";
import { callersOf } from "./callers.ts";
import type { TeamTool } from "./capabilities.ts";
import { watcher } from "./colleague-progress.ts";
import { mayReport } from "./rights-check.ts";
import { assertProtected } from "./safeguards.ts";
import { awaitCancellation, hasTimedOut, awaitRemote, isCanceled } from "./waiting.ts";

/** Identifies the calling conversation, which uses another assistant as a tool. */
type Parent = Pick<TurnContext, "home" | "thread">;

const MAX_ID = 200;
const input = z.object({
  message: z.string().describe("What you want of it. It knows only what you have told it."),
});

/** An assistant that `parent` asks as a tool. Each parent conversation has its own conversation with it, under the same user and tenant. */
export class Colleague {
  readonly name: string;
  readonly tool: TeamTool;
  readonly #mesh: Mesh;
  readonly #parent: Assistant;

  constructor(mesh: Mesh, parent: Assistant, item: AssistantAsTool) {
    const { assistant, description, timeout, approve } = item;
    this.#mesh = mesh;
    this.#parent = parent;
    this.name = assistant;
    this.tool = {
      ...tool(askTool(assistant), {
        description: `Asks the assistant ${assistant}.${description ? ` ${description}` : ""}`,
        input,
        run: () => undefined,
      }),
      timeout,
      approve,
      runIn: (turn, given, call) =>
        this.#ask(turn, (given as z.output<typeof input>).message, call),
    };
  }

  async #ask(context: TurnContext, text: string, call: ToolContext): Promise<unknown> {
    const { key, signal } = call;
    const { home, thread, turn, remarks, about } = context;
    const { chain, ...others } = callersOf(context);
    if (chain.includes(this.name)) {
      const circle = [...chain, this.name].join(" → ");
      const problem = `Assistants must not ask each other in a circle: ${circle}. Answer with what you know.`;
      throw new MeshError("INVALID_INPUT", problem);
    }
    assertProtected(this.#mesh, context, ASSISTANT_PREFIX + this.name);
    const source = askedBy(this.#mesh, context, this.name);
    const budgets = budgetsOf({ ...context, mesh: this.#mesh, assistant: this.#parent });
    const generation = context.state.deletedAt;
    const caller = {
      chain,
      ...others,
      conversation: conversationAt(thread).id,
      turn: turn.id,
      ...(generation !== undefined && { generation }),
      budgets,
      ...(about && { about }),
    };
    const message = { text, whileBusy: "wait", caller, ...contextOfTurn(turn) } as const;
    const submit = () => source.sendCommand("send", message, { id: key, signal });
    const watch = this.#parent.show?.colleagues ? watcher(this.name, call.progress) : undefined;
    let spent: TurnCost = FREE;
    const answer = async (): Promise<TurnResult> => {
      // The colleague must not read what was said before this conversation's id was reused.
      const erasure = context.state.erasures?.find(
        (one) => "upTo" in one && one.colleague === this.name,
      );
      if (erasure) await deleteAsked(source, erasure, signal);
      const stream = new TurnStream(source, key, submit, signal);
      // A turn that has failed has a cost, too, and may have asked questions.
      for await (const event of stream) {
        watch?.(event);
        if (event.type === "reply") spent = plus(spent, event);
        if (event.type === "tool-result" && event.cost) spent = plus(spent, event.cost);
        if (event.type !== "turn-end") continue;
        const asked = event.questions.map((one) => relayedQuestion(one, this.name, turn.id));
        remarks.set(key, { cost: plus(FREE, event), asked });
      }
      return stream.result.catch((error: MeshError) => {
        // The turn has ended, so the call must not wait for it.
        throw withFacts(error, { failedTask: key });
      });
    };
    try {
      return this.#resultOf(await awaitRemote(context, answer), home);
    } catch (error) {
      // After a drain, the next host reads the whole cost from the end of the colleague's turn.
      const isGivenUp = hasTimedOut(signal) || isCanceled(context);
      if (isGivenUp && !remarks.has(key))
        await context.effects.charge(spent).catch(() => undefined);
      if (hasTimedOut(signal)) await withdraw(source, key);
      throw error;
    }
  }

  #resultOf({ status, text, questions }: TurnResult, home: string): unknown {
    if (status !== "completed") {
      const problem = `${this.name} was stopped before it had answered. What it has done until then stays done.`;
      throw canceledError(problem);
    }
    if (questions.length === 0) return text;
    const outlook = mayReport(this.#mesh, this.name, home)
      ? "Do not ask again: you will be told the outcome, perhaps days later."
      : `You will not be told the outcome. Tell the user to ask you for it later, and then ask ${this.name} what has become of the calls.`;
    return {
      answer: text,
      waitingForApproval: questions.map(({ call }) => ({ tool: call.name, input: call.input })),
      note: `These calls need a person's approval, and have not run. Tell the user so. ${outlook}`,
    };
  }
}

/** Cancels the work of an assistant that was called as a tool, on one message, begun or not. */
async function withdraw(source: Source, asked: string): Promise<void> {
  await awaitCancellation(source.sendCommand("stop", { asked }));
}

/** Returns the client of the child conversation in which a parent conversation calls `assistant` as a tool. */
export function askedBy(mesh: Mesh, { home, thread }: Parent, assistant: string): Source {
  const address = conversationAt(thread);
  const id = shortened(`${home}:${address.id}`);
  return new Source(mesh, assistant, conversationThread({ ...address, id }));
}

/** The conversation of a job that `thread` has started. */
export function sourceOfJob(
  mesh: Mesh,
  thread: string,
  { assistant, conversation }: Pick<Job, "assistant" | "conversation">,
): Source {
  const address = { ...conversationAt(thread), id: conversation! };
  return new Source(mesh, assistant!, conversationThread(address));
}

/** Deletes the child conversation of an assistant that was called as a tool. Needs no host if that conversation never started. */
export async function deleteAsked(
  source: Source,
  { command: id, upTo }: { command?: string; upTo?: number } = {},
  signal?: AbortSignal,
): Promise<void> {
  if (await source.store.summary(source.thread))
    await source.sendCommand("delete", { upTo }, { id, signal });
}

function shortened(id: string): string {
  if (id.length <= MAX_ID) return id;
  const hash = createHash("sha256").update(id).digest("hex");
  return `${id.slice(0, MAX_ID - hash.length).toWellFormed()}${hash}`;
}
