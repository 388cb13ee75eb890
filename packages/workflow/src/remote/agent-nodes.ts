import {
  MeshError,
  escapeKey,
  isMeshError,
  typeWithUnknownFields,
  type Agent,
  type AgentCaller,
  type Capability,
  type Command,
  type Duration,
  type Entity,
} from "@plexus/core";
import type { z } from "zod";
import type { NodeContext } from "../model/context.ts";
import type { NodeFunction } from "../graph/node.ts";
import { parseOrThrow } from "../model/parse.ts";
import type { EntityCommands } from "./graph-port.ts";
import { taskOf } from "./task-thread.ts";

/** The part of a mesh that submits durable tasks. Submissions with the same key are one task. */
export interface Submitter {
  readonly tasks: {
    readonly deadLetters: { discard(id: string): Promise<void> };
    submitByName(
      agent: string,
      capability: string,
      input: unknown,
      options?: {
        readonly key?: string;
        readonly anyInput?: boolean;
        readonly deadline?: Duration;
      },
    ): Promise<{
      readonly id: string;
      result(options?: {
        readonly timeout?: Duration;
        readonly signal?: AbortSignal;
      }): Promise<unknown>;
      cancel(): Promise<boolean>;
    }>;
  };
}

/** The part of a mesh that sends commands to entities. An entity does not execute a command again whose id it remembers. */
export interface Commander {
  get(entity: Entity, key: string): unknown;
}

/** Maps a node's state to the input of a call, and the call's answer to an update. */
interface Mapping<In extends z.ZodType, Out extends z.ZodType, State, Update> {
  readonly input: (state: State) => z.input<In>;
  readonly output: (answer: z.output<Out>, state: State) => Update;
}

type Answer<A extends Agent, K extends keyof A["capabilities"]> = z.output<
  A["capabilities"][K]["output"]
>;

const LONGEST: Duration = "365d";

/** The option with which a host refuses to drop a field that the node's contract knows. */
function listing(schema: z.ZodType, input: unknown): object {
  return { contentType: typeWithUnknownFields(schema, input) };
}

/**
 * Creates a node that calls a capability of an agent. A run that resumes calls it again if no answer was recorded. For work
 * that must not happen twice, use {@link taskNode}.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { StateGraph, agentNode } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: { greet: { input: z.string(), output: z.string() } },
 * });
 * await using mesh = await connect();
 * const greet = agentNode(mesh, Greeter, "greet", {
 *   input: (state: { name: string }) => state.name,
 *   output: (greeting) => ({ greeting }),
 * });
 * new StateGraph({ name: z.string(), greeting: z.string() }).addNode("greet", greet);
 * ```
 */
export function agentNode<
  A extends Agent,
  K extends keyof A["capabilities"] & string,
  State,
  Update,
>(
  caller: AgentCaller,
  contract: A,
  capability: K,
  options: Mapping<A["capabilities"][K]["input"], A["capabilities"][K]["output"], State, Update> & {
    readonly timeout?: Duration;
  },
): NodeFunction<Update, State> {
  const spec = capabilityOf(contract, capability);
  const { timeout } = options;
  return async (state, { signal }) => {
    const input = options.input(state);
    const answer = await caller.agents.invoke(contract.name, capability, input, {
      signal,
      ...listing(spec.input, input),
      ...(timeout === undefined ? {} : { timeout }),
      ...((spec.idempotent || spec.readOnly) && { isHarmless: true }),
      ...(spec.durable && { asTask: { timeout } }),
    });
    const result = parseOrThrow(
      spec.output,
      answer,
      "INVALID_OUTPUT",
      `${contract.name}.${capability}`,
    );
    return options.output(result as Answer<A, K>, state);
  };
}

/**
 * Creates a node that submits a durable task and waits for its result. A run that resumes waits for the same task, and does not
 * repeat one that has ended meanwhile. Canceling the run cancels the task.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { StateGraph, taskNode } from "plexus/workflow";
 * import { z } from "zod";
 *
 * const Payer = agent("payer", {
 *   capabilities: { pay: { input: z.number(), output: z.string(), durable: true } },
 * });
 * await using mesh = await connect();
 * const pay = taskNode(mesh, Payer, "pay", {
 *   input: (state: { euros: number }) => state.euros,
 *   output: (receipt) => ({ receipt }),
 * });
 * new StateGraph({ euros: z.number(), receipt: z.string() }).addNode("pay", pay);
 * ```
 */
export function taskNode<
  A extends Agent,
  K extends keyof A["capabilities"] & string,
  State,
  Update,
>(
  submitter: Submitter,
  contract: A,
  capability: K,
  options: Mapping<A["capabilities"][K]["input"], A["capabilities"][K]["output"], State, Update> & {
    readonly deadline?: Duration;
  },
): NodeFunction<Update, State> {
  const spec = capabilityOf(contract, capability);
  if (spec.durable === undefined) {
    throw new MeshError(
      "INVALID_CONTRACT",
      `${contract.name}.${capability} cannot be a task: declare it \`durable: true\` in the contract.`,
    );
  }
  const { deadline } = options;
  return async (state, context) => {
    const { signal } = context;
    const input = options.input(state);
    const task = await submitter.tasks.submitByName(contract.name, capability, input, {
      key: keyOf(context),
      ...listing(spec.input, input),
      anyInput: true, // on a repeat, keep the input of the first submission
      ...(deadline === undefined ? {} : { deadline }),
    });
    try {
      const answer = await task.result({ signal, timeout: LONGEST });
      const result = parseOrThrow(
        spec.output,
        answer,
        "INVALID_OUTPUT",
        `${contract.name}.${capability}`,
      );
      return options.output(result as Answer<A, K>, state);
    } catch (error) {
      // Do not cancel if this process was fenced: the run's next owner waits for the same task.
      if (signal.aborted && !isMeshError(signal.reason, "FENCED")) await task.cancel();
      if (!signal.aborted && taskOf(context.thread) !== undefined) {
        // Discard this dead letter, because the run's own task becomes one. Retrying both would do the work twice.
        await submitter.tasks.deadLetters.discard(task.id).catch(() => undefined);
      }
      throw error;
    }
  };
}

/**
 * Creates a node that gives a command to one key of an entity. A run that resumes repeats the command under the same id, so the
 * entity executes it once.
 */
export function commandNode<
  E extends Entity,
  K extends keyof E["commands"] & string,
  State,
  Update,
>(
  commander: Commander,
  contract: E,
  command: K,
  options: Mapping<E["commands"][K]["input"], E["commands"][K]["output"], State, Update> & {
    readonly key: (state: State) => string;
    readonly timeout?: Duration;
  },
): NodeFunction<Update, State> {
  const spec: Command | undefined = contract.commands[command];
  if (spec === undefined) {
    throw new MeshError("NO_CAPABILITY", `Entity ${contract.name} has no command ${command}.`);
  }
  const { timeout } = options;
  return async (state, context) => {
    const client = commander.get(contract, options.key(state)) as EntityCommands;
    const answer = await client[command]!(options.input(state), {
      id: keyOf(context),
      anyInput: true,
      signal: context.signal,
      ...(timeout === undefined ? {} : { timeout }),
    });
    return options.output(answer as z.output<E["commands"][K]["output"]>, state);
  };
}

/** An idempotency key that is the same in every process for this attempt, and different for later attempts. */
function keyOf({ execution, attempt }: NodeContext): string {
  return escapeKey(`${execution}/${attempt}`);
}

function capabilityOf(contract: Agent, capability: string): Capability {
  const spec = contract.capabilities[capability];
  if (spec !== undefined) return spec;
  throw new MeshError("NO_CAPABILITY", `Agent ${contract.name} has no capability ${capability}.`);
}
