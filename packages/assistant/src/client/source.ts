import { assistantContract, type Duration } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { ThreadClient, boundsOf } from "@plexus/workflow";
import type { CommandInput, CommandOutput, ConversationCommands } from "../log/commands.ts";
import { framesTopic, type Frame } from "../log/frames.ts";

/** How one command is given. */
interface Telling {
  readonly id?: string | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly timeout?: Duration | undefined;
}

/** The three ways to one conversation: its stored entries, its owner, and the frames that the owner sends. */
export class Source {
  readonly mesh: Mesh;
  readonly assistant: string;
  readonly thread: string;
  readonly store: ReturnType<Mesh["threads"]>;
  readonly #owners: ThreadClient;

  constructor(mesh: Mesh, assistant: string, thread: string) {
    const contract = assistantContract(assistant);
    this.mesh = mesh;
    this.assistant = assistant;
    this.thread = thread;
    this.store = mesh.threads(contract);
    this.#owners = new ThreadClient(mesh, contract);
  }

  /** Gives the owner a command, and repeats it under the same id until an owner has taken it. */
  async tell<K extends keyof ConversationCommands>(
    command: K,
    input: CommandInput<K>,
    { id, signal, timeout }: Telling = {},
  ): Promise<CommandOutput<K>> {
    const given = boundsOf({
      ...(signal && { detach: signal }),
      ...(timeout !== undefined && { timeout }),
    });
    const bounds = { ...given, patient: this.mesh.connected };
    return (await this.#owners.command(
      this.thread,
      command,
      input,
      id,
      bounds,
    )) as CommandOutput<K>;
  }

  /** Resolves when every later frame reaches the listener. */
  listen(listener: (frame: Frame) => void): Promise<{ unsubscribe(): Promise<void> }> {
    const where = { thread: this.thread };
    return this.mesh.subscribe(framesTopic(this.assistant), ({ frame }) => listener(frame), {
      where,
    });
  }
}
