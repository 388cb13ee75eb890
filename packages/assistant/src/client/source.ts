import {
  assistantContract,
  newTicket,
  outsideCallLimits,
  type Duration,
  type Entity,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { ThreadClient, boundsOf } from "@plexus/workflow";
import {
  STOPPABLE,
  type CommandInput,
  type CommandOutput,
  type ConversationCommands,
} from "../log/protocol/commands.ts";
import { framesTopic, type Frame } from "../log/protocol/frames.ts";
import type { ConversationEvent } from "./events.ts";

/** Filters the events and errors that a client returns to its caller. */
export interface ReaderView {
  /** If set, event streams also include `part` events: reasoning, sources, files and tool input as the model writes them. */
  readonly parts?: true;
  /** Returns the event as the caller should see it, or undefined to drop it. */
  event(event: ConversationEvent): ConversationEvent | undefined;
  /** Maps the error of a command or a read to the error that the caller gets. */
  error(error: unknown): unknown;
}

const EVERYTHING: ReaderView = { event: (event) => event, error: (error) => error };

/** Options for sending one command. */
export interface CommandOptions {
  readonly id?: string | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly timeout?: Duration | undefined;
  /** Makes several commands count as one call for a deletion that overtakes them. */
  readonly ticket?: number;
}

/** A client's access to one conversation: the stored entries, commands to the owner, and the frames that the owner publishes. */
export class Source {
  readonly mesh: Mesh;
  readonly assistant: string;
  readonly thread: string;
  readonly store: ReturnType<Mesh["threads"]>;
  readonly view: ReaderView;
  readonly #owners: ThreadClient;
  readonly #commands: Entity["commands"];

  constructor(mesh: Mesh, assistant: string, thread: string, view = EVERYTHING) {
    const contract = assistantContract(assistant);
    this.mesh = mesh;
    this.assistant = assistant;
    this.thread = thread;
    this.view = view;
    this.store = mesh.threads(contract);
    this.#commands = contract.commands;
    this.#owners = new ThreadClient(mesh, contract);
  }

  /** Sends a command to the owner, and retries under the same id until an owner has accepted it. */
  async sendCommand<K extends keyof ConversationCommands>(
    command: K,
    input: CommandInput<K>,
    { id, signal, timeout, ticket }: CommandOptions = {},
  ): Promise<CommandOutput<K>> {
    const bounds = {
      ...boundsOf({ detach: signal, timeout }),
      retriesOutages: this.mesh.connected,
      ticket: ticket ?? (STOPPABLE.has(command) ? newTicket() : undefined),
    };
    const give = (name: string, value: unknown) =>
      this.#owners.command(this.thread, name, value, id, bounds);
    const send = () =>
      Object.hasOwn(this.#commands, command)
        ? give(command, input)
        : give("upgraded", { command, input });
    // Only a command that asks for an answer counts against the budget of the tool that sends it.
    const response = STOPPABLE.has(command) ? send() : outsideCallLimits(send);
    return (await this.viewed(response)) as CommandOutput<K>;
  }

  /** Awaits `work`, and maps its error through the client's filter (`view`), which may hide details from the caller. */
  viewed<T>(work: Promise<T>): Promise<T> {
    return work.catch((error: unknown) => {
      throw this.view.error(error);
    });
  }

  /** Subscribes to the conversation's live updates. Resolves once the subscription is active, so that no later update is missed. */
  listen(listener: (frame: Frame) => void): Promise<{ unsubscribe(): Promise<void> }> {
    const where = { thread: this.thread };
    const topic = framesTopic(this.assistant);
    return this.viewed(this.mesh.subscribe(topic, ({ frame }) => listener(frame), { where }));
  }
}
