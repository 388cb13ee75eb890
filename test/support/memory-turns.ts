// Runs an assistant's real conversation host, session and turns on a log in memory. It needs no broker.
import { randomUUID } from "node:crypto";
import { MeshError, isMeshError, type ConversationEntry, type TurnEndEntry } from "@plexus/core";
import { JsonForm, localFleet, openModels, type Models } from "@plexus/llm";
import type { Assistant } from "../../packages/assistant/src/assistant.ts";
import { readHostState } from "../../packages/assistant/src/files/fold.ts";
import { ConversationHost } from "../../packages/assistant/src/host/conversation-host.ts";
import type {
  CommandInput,
  CommandOutput,
  ConversationCommands,
} from "../../packages/assistant/src/log/protocol/commands.ts";
import type { Frame } from "../../packages/assistant/src/log/protocol/frames.ts";
import type { ConversationState } from "../../packages/assistant/src/log/state.ts";
import { readToolList } from "../../packages/assistant/src/tool-list.ts";
import { runTurn } from "../../packages/assistant/src/turn/turn.ts";
import { MemoryLog } from "./memory-log.ts";
import { copyHandlers } from "../../packages/assistant/src/branches/copies.ts";
import { editHandlers } from "../../packages/assistant/src/branches/edits.ts";
import { jobHandlers } from "../../packages/assistant/src/jobs/commands.ts";

type EntryOf<Type> = Extract<ConversationEntry, { type: Type }>;

/** One process that owns the conversation. */
interface Owner {
  readonly conversationHost: ConversationHost;
  /** Fires when the process dies or begins to drain. It takes the thread no more from then on. */
  readonly gone: AbortController;
}

/**
 * One conversation and its successive owners. The assistant's `model` is a model object, and its tools are made by `tool()`. Jobs need a mesh, so
 * a background tool runs here within its turn.
 *
 * @example
 * ```ts
 * await using chat = new MemoryTurns(assistant("support", { model: scriptedModel(["Hello."]) }));
 * chat.log.onWrite = ({ write, when }) => write === 1 && when === "after" && chat.crash();
 * expect(await chat.ask("Hi")).toMatchObject({ status: "completed", text: "Hello." });
 * ```
 */
export class MemoryTurns implements AsyncDisposable {
  readonly log: MemoryLog;
  /** The frames that all owners have published. */
  readonly frames: Frame[] = [];
  /** The messages of the warnings that turns have logged. */
  readonly warnings: string[] = [];
  readonly #fleet = localFleet();
  readonly #models = new Map<Assistant, Promise<Models>>();
  #assistant: Assistant;
  #owner: Promise<Owner>;
  #current: Owner | undefined;

  /** @param log a log that holds entries already */
  constructor(assistant: Assistant, log = new MemoryLog()) {
    this.log = log;
    this.#assistant = assistant;
    this.#owner = this.#start();
  }

  /** Gives a command, and repeats it under the same id if its owner goes away, as a client does. */
  sendCommand<K extends keyof ConversationCommands>(
    command: K,
    input: CommandInput<K>,
    id: string = randomUUID(),
  ): Promise<CommandOutput<K>> {
    return this.#withOwner(({ conversationHost, gone: { signal } }) => {
      const call = { thread: this.log.thread, id, signal, owned: signal };
      return conversationHost.handlers[command]!(input, call) as Promise<CommandOutput<K>>;
    });
  }

  /** Sends a message, waits until the conversation is at rest, and returns the end of the last turn. */
  async ask(text: string, more: Omit<CommandInput<"send">, "text"> = {}): Promise<TurnEndEntry> {
    await this.sendCommand("send", { text, ...more });
    return this.lastEnd();
  }

  /** Waits until the conversation is at rest, and returns the end of the last turn. */
  async lastEnd(): Promise<TurnEndEntry> {
    await this.rest();
    return this.entries("turn-end").at(-1)!;
  }

  /** Resolves when no turn runs, no message waits, and the owner has given the thread back. */
  rest(): Promise<void> {
    return this.#withOwner(async ({ conversationHost, gone }) => {
      await conversationHost.resume(this.log.thread);
      gone.signal.throwIfAborted();
    });
  }

  /** The stored entries of one type, or all of them. Hidden and erased entries are included. */
  entries<Type extends ConversationEntry["type"]>(type?: Type): EntryOf<Type>[] {
    const all = this.log.recorded.map(({ event }) => event);
    return all.filter((one): one is EntryOf<Type> => type === undefined || one.type === type);
  }

  /** The state that a new owner would read from the store. */
  async state(): Promise<ConversationState> {
    return readHostState(await this.log.read(this.log.thread));
  }

  /** Kills the owner, and starts the next one. */
  crash(): void {
    this.#current?.gone.abort(new MeshError("FENCED", "The owner has died."));
    this.log.revoke();
    this.#owner = this.#start();
  }

  /** Drains the owner, and then starts the next one. That one serves `next`, as after a deploy. */
  async leave(next = this.#assistant, graceMs?: number): Promise<void> {
    const reason = new MeshError("FENCED", "The owner is leaving.");
    const drain = async ({ conversationHost, gone }: Owner): Promise<Owner> => {
      gone.abort(reason);
      await conversationHost.leave([this.log.thread], reason, graceMs);
      this.#assistant = next;
      return this.#start();
    };
    await (this.#owner = this.#current ? drain(this.#current) : this.#owner.then(drain));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.log.onWrite = () => undefined;
    await this.#owner;
    this.log.revoke();
    for (const models of this.#models.values()) await (await models)[Symbol.asyncDispose]();
  }

  async #withOwner<T>(work: (owner: Owner) => Promise<T>): Promise<T> {
    for (;;) {
      // A draining owner takes commands for as long as it has the thread.
      const owner = this.#current ?? (await this.#owner);
      try {
        return await work(owner);
      } catch (error) {
        if (!owner.gone.signal.aborted || !isMeshError(error, "FENCED")) throw error;
        await this.#owner;
      }
    }
  }

  async #start(): Promise<Owner> {
    this.#current = undefined;
    const assistant = this.#assistant;
    const { name, model, output } = assistant;
    if (!this.#models.has(assistant)) {
      this.#models.set(assistant, openModels({ fleet: this.#fleet, model: model! }));
    }
    const log = {
      info: () => undefined,
      warn: (_: object, text: string) => this.warnings.push(text),
    };
    const served = {
      mesh: { ...this.#fleet, log },
      assistant,
      models: await this.#models.get(assistant)!,
      route: name,
      memory: undefined,
      form: output && new JsonForm(output, `The output of ${name}`),
      values: {},
      tools: readToolList(name, assistant.tools).own,
    };
    const gone = new AbortController();
    const conversationHost = new ConversationHost({
      assistant,
      store: {
        own: async (thread) => {
          gone.signal.throwIfAborted();
          return this.log.own(thread);
        },
        read: (thread, range) => this.log.read(thread, range),
        list: () => this.log.list(),
      },
      runTurn: (context) => runTurn(served, context),
      publish: (_thread, frame) => void this.frames.push(frame),
      deleted: async () => undefined,
      checkOutput: async () => null,
      moreHandlers: (access) => ({
        ...copyHandlers(access, assistant, log),
        ...editHandlers(assistant, access, async () => new Map()),
        // Only the jobs of other assistants use the mesh.
        ...jobHandlers(undefined as never, access, assistant.name),
      }),
      forwardAnswer: needsMesh,
      handoffRunner: { speak: needsMesh, resume: needsMesh, leave: needsMesh },
    });
    // The mesh resumes only a busy thread. `rest` reports a failure.
    if (this.log.standing === "busy")
      conversationHost.resume(this.log.thread).catch(() => undefined);
    return (this.#current = { conversationHost, gone });
  }
}

function needsMesh(): never {
  throw new Error("Hand-offs and other assistants need a mesh.");
}
