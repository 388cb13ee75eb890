import { createHash } from "node:crypto";
import { MeshError, conversationAt, conversationThread } from "@plexus/core";
import { tool, type ToolContext } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { Source } from "../client/source.ts";
import { TurnStream, type TurnResult } from "../client/turn-stream.ts";
import type { AssistantAsTool } from "../tool-list.ts";
import type { TurnContext } from "../turn/context.ts";
import type { TeamTool } from "./capabilities.ts";
import { callOff, hasTimedOut, waitElsewhere } from "./waiting.ts";

const MAX_ID = 200;
const input = z.object({
  message: z.string().describe("What you want of it. It knows only what you have told it."),
});

/** Another assistant that `parent` asks. Each conversation of `parent` has one with it, which belongs to the same user and tenant. */
export class Colleague {
  readonly tool: TeamTool;
  readonly #mesh: Mesh;
  readonly #parent: string;
  readonly #name: string;

  constructor(mesh: Mesh, parent: string, { assistant, description, timeout }: AssistantAsTool) {
    this.#mesh = mesh;
    this.#parent = parent;
    this.#name = assistant;
    this.tool = {
      ...tool(`ask_${assistant}`, {
        description: `Asks the assistant ${assistant}.${description ? ` ${description}` : ""}`,
        input,
        run: () => undefined,
      }),
      timeout,
      runIn: (turn, given, call) =>
        this.#ask(turn, (given as z.output<typeof input>).message, call),
    };
  }

  /** Ends the work on a message, or on all those of a turn, whether it has begun or not. */
  async withdraw(thread: string, asked: string): Promise<void> {
    await callOff(this.#source(thread).tell("stop", { asked }));
  }

  /** Deletes the conversation that belongs to the parent's. One that was never begun needs no host. */
  async delete(thread: string, id?: string): Promise<void> {
    const source = this.#source(thread);
    if (await source.store.summary(source.thread)) await source.tell("delete", null, { id });
  }

  async #ask(context: TurnContext, text: string, { key, signal }: ToolContext): Promise<unknown> {
    const { thread, state, turn } = context;
    const chain = [...(state.caller?.chain ?? []), this.#parent];
    if (chain.includes(this.#name)) {
      const circle = [...chain, this.#name].join(" → ");
      const problem = `Assistants must not ask each other in a circle: ${circle}. Answer with what you know.`;
      throw new MeshError("INVALID_INPUT", problem);
    }
    const source = this.#source(thread);
    const caller = { chain, conversation: conversationAt(thread).id, turn: turn.id };
    const tell = () =>
      source.tell("send", { text, whileBusy: "wait", caller }, { id: key, signal });
    try {
      const answer = () => new TurnStream(source, key, tell, signal).result;
      return this.#resultOf(await waitElsewhere(context, answer));
    } catch (error) {
      if (hasTimedOut(signal)) await this.withdraw(thread, key);
      throw error;
    }
  }

  #resultOf({ status, text, questions }: TurnResult): unknown {
    if (status !== "completed") {
      const problem = `${this.#name} was stopped before it had answered. What it has done until then stays done.`;
      throw new MeshError("CANCELED", problem);
    }
    if (questions.length === 0) return text;
    return {
      answer: text,
      waitingForApproval: questions.map(({ call }) => ({ tool: call.name, input: call.input })),
      note: "These calls need a person's approval, and have not run. Tell the user so. Do not ask again: you will be told the outcome, perhaps days later.",
    };
  }

  #source(thread: string): Source {
    const address = conversationAt(thread);
    const id = shortened(`${this.#parent}:${address.id}`);
    return new Source(this.#mesh, this.#name, conversationThread({ ...address, id }));
  }
}

function shortened(id: string): string {
  if (id.length <= MAX_ID) return id;
  const hash = createHash("sha256").update(id).digest("hex");
  return `${id.slice(0, MAX_ID - hash.length).toWellFormed()}${hash}`;
}
