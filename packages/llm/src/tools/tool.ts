import { types } from "node:util";
import {
  MeshError,
  closest,
  quote,
  toMs,
  typeWithUnknownFields,
  type Agent,
  type AgentCaller,
  type ApprovalRule,
  type ConversationAddress,
  type Duration,
  type WrittenPart,
} from "@plexus/core";
import { z } from "zod";
import type { JsonSchema } from "../base/model.ts";
import { JsonForm, type Checked } from "../answers/structured.ts";
import { resultOfGenerator } from "./generator.ts";
import { userTool, type UserOutput, type UserToolOptions } from "./user-tool.ts";

/** The second argument of a tool's `run` function. */
export interface ToolContext<Context = unknown, PageContext = unknown> {
  readonly signal: AbortSignal;
  /** An idempotency key, which stays the same whenever this tool call is executed again. */
  readonly key: string;
  /** Milliseconds after which the loop abandons the call and fires `signal`. Absent if there is no timeout. */
  readonly timeoutMs?: number;
  /** In the turn of an assistant: the conversation, with its `user` and `tenant`. The model cannot choose them. */
  readonly conversation?: ConversationAddress;
  /** In the turn of an assistant with a `context` schema: the value that your server has sent with the message. */
  readonly context?: Context;
  /** In the turn of an assistant with a `pageContext` schema: the value that the user's page has sent. Do not base rights on it. */
  readonly pageContext?: PageContext;
  /** In the turn of an assistant: adds data, sources, files or metadata to the answer that the user sees. */
  readonly writer?: { write(part: WrittenPart): void };
  /**
   * @internal Shows a progress value to the conversation's readers, replacing the previous value. `from` names the assistants that
   * forwarded the value.
   */
  readonly progress?: (value: unknown, from?: readonly string[]) => void;
}

/** The second argument of a tool's `run` or `approve`. Annotate it as `RunContext<MyContext>` to give the assistant's context its type. */
export type RunContext<Context = unknown, PageContext = unknown> = ToolContext<
  Context,
  PageContext
> &
  (unknown extends Context ? unknown : { readonly context: Context }) &
  (unknown extends PageContext ? unknown : { readonly pageContext: PageContext });

/** The second argument of a tool's `approve`. */
type RuleContext = Pick<ToolContext, "signal" | "conversation" | "context" | "pageContext">;

/** A function that a model can call. Create one with {@link tool} or {@link agentTool}. */
export interface Tool {
  readonly name: string;
  readonly description: string;
  readonly schema: JsonSchema;
  /** Whether the tool's calls need a person's approval. Default: no call does. */
  readonly approve?: ApprovalRule | undefined;
  /** Timeout of each call, unless the loop has a `toolTimeout`. */
  readonly timeout?: Duration | undefined;
  /** How long an outage of a call may postpone a durable loop. See {@link tool}. */
  readonly wait?: Duration | undefined;
  /** If set, an assistant runs each call as a background job, and its model gets the job's id at once instead of the result. */
  readonly background?: true;
  /** If set, an assistant's customers get the tool's result and its progress. */
  readonly show?: true;
  /** @internal Present if the user or the browser answers its calls. `run` is then never called. */
  readonly byUser?: UserOutput;
  check(input: unknown): Checked;
  run(input: unknown, context: ToolContext): unknown;
}

/**
 * Makes a function of this process a tool that a model can call. The input is checked against its schema before the function
 * runs, and the model gets the result as JSON. With `by: "user"` and an `output` schema in place of `run`, the user of an assistant
 * answers each call, or code in that user's browser does.
 *
 * @example
 * ```ts
 * import { tool } from "plexus/llm";
 * import { z } from "zod";
 *
 * const price = tool("price", {
 *   description: "The price of a share, in dollars",
 *   input: z.object({ symbol: z.string() }),
 *   run: ({ symbol }) => `${symbol} costs 104`,
 * });
 * ```
 */
export function tool<
  S extends z.ZodType,
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- lets a caller annotate the context
  C extends ToolContext = ToolContext,
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the same for the rule
  R extends RuleContext = RuleContext,
>(
  name: string,
  options:
    | UserToolOptions<S>
    | {
        readonly description: string;
        readonly input: S;
        readonly by?: undefined;
        /** Whether a call needs a person's approval: a boolean for all calls, or a function that decides from the input. */
        readonly approve?:
          | boolean
          | ((input: z.output<S>, context: R) => boolean | Promise<boolean>);
        /**
         * Timeout of each call, unless the loop has a `toolTimeout`. Default: 30 s in `llm.run`, not counting waits for a model; none in a
         * `modelAgent`.
         */
        readonly timeout?: Duration;
        /**
         * How long an outage or a rate limit may postpone a durable loop, which then continues at
         * this tool. After that time the work fails. Default: as long as the work itself waits
         * out an outage. In work that does not, the model reads the error.
         */
        readonly wait?: Duration;
        /** In an assistant: the model gets a receipt at once, and is woken with the result. `timeout` is then the job's deadline. */
        readonly background?: boolean;
        /** In an assistant: customers get the result and the progress, so that a page can draw them. Default false. */
        readonly show?: boolean;
        /** Returns the result. A generator yields progress values; the result is its return value, or else its last yielded value. */
        readonly run: (input: z.output<S>, context: C) => unknown;
      },
): Tool {
  if (options.by !== undefined) {
    checkOptions(name, options, ["description", "input", "output", "by"]);
    return userTool(name, options);
  }
  const {
    description,
    input,
    run,
    approve,
    timeout,
    wait,
    background = false,
    show = false,
  } = options;
  checkOptions(name, options, [
    "description",
    "input",
    "approve",
    "timeout",
    "wait",
    "background",
    "show",
    "run",
  ]);
  for (const [option, value] of Object.entries({ background, show })) {
    if (typeof value !== "boolean")
      throw new MeshError("INVALID_CONTRACT", `Tool ${name}: ${option} is true or false.`);
  }
  if (background && show) {
    const text = `Tool ${name} runs in the background, so only the model gets its result. To show its progress, give the assistant show: { outputs: [${quote(name)}] }.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  if (typeof run !== "function") {
    const text = `Tool ${name}: run is a function that returns the result.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  if (background && wait !== undefined) {
    const text = `Tool ${name} runs in the background, so wait cannot postpone it. Remove wait.`;
    throw new MeshError("INVALID_CONTRACT", text);
  }
  const form = new JsonForm(input, `Tool ${name}`);
  return {
    name,
    description,
    schema: form.schema,
    approve: approve as ApprovalRule | undefined,
    timeout,
    ...(background ? { background } : waitOption(name, wait)),
    ...(show && { show }),
    check: (value) => form.read(value),
    run(value, context) {
      const output = run(value as z.output<S>, context as C);
      return types.isGeneratorObject(output) ? resultOfGenerator(output, context) : output;
    },
  };
}

/**
 * Makes a capability of an agent a tool, so that the model of one agent can call another agent.
 *
 * @example
 * ```ts
 * import { agent, connect } from "plexus";
 * import { agentTool } from "plexus/llm";
 * import { z } from "zod";
 *
 * const Greeter = agent("greeter", {
 *   capabilities: { greet: { input: z.string(), output: z.string() } },
 * });
 *
 * await using mesh = await connect();
 * const greet = agentTool(mesh, Greeter, "greet");
 * ```
 */
export function agentTool<A extends Agent>(
  caller: AgentCaller,
  contract: A,
  capability: keyof A["capabilities"] & string,
  options: {
    readonly name?: string;
    readonly description?: string;
    /** Timeout of each call. Default: the capability's timeout. */
    readonly timeout?: Duration;
    /** The same as `wait` of {@link tool}. It also covers an agent that is busy or has no host. */
    readonly wait?: Duration;
    /** The same as `approve` of {@link tool}. A function receives the capability's input. */
    readonly approve?: ApprovalRule<z.input<A["capabilities"][typeof capability]["input"]>>;
  } = {},
): Tool {
  const spec = contract.capabilities[capability];
  if (spec === undefined) {
    throw new MeshError("NO_CAPABILITY", `Agent ${contract.name} has no capability ${capability}.`);
  }
  const { timeout = spec.timeout } = options;
  checkOptions(`${contract.name}.${capability}`, options, [
    "name",
    "description",
    "timeout",
    "wait",
    "approve",
  ]);
  const form = new JsonForm(spec.input, `${contract.name}.${capability}`);
  const { agents } = caller;
  // A capability's timeout bounds one attempt of its task, so it must not cut a stated wait short.
  const isPatient = spec.durable && spec.timeout !== undefined && options.timeout === undefined;
  agents.checkToolRight?.(contract.name, capability);
  return {
    name: options.name ?? `${contract.name}_${capability}`,
    description: options.description ?? spec.description ?? contract.description,
    schema: form.schema,
    approve: options.approve as ApprovalRule | undefined,
    timeout: isPatient ? (options.wait ?? timeout) : timeout,
    ...waitOption(`${contract.name}.${capability}`, options.wait),
    check(value) {
      const result = form.read(value);
      return "value" in result ? { value: result.given } : result; // pass the unparsed input, because the host parses it
    },
    async run(input, context) {
      const output = await agents.invoke(contract.name, capability, input, {
        ...callOptions(spec, input, timeout, context),
        ...(spec.durable && { asTask: {} }), // the tool's signal ends the wait
      });
      const result = spec.output.safeParse(output);
      if (result.success) return result.data;
      const problem = z.prettifyError(result.error);
      throw new MeshError("INVALID_OUTPUT", `${contract.name}.${capability}: ${problem}`);
    },
  };
}

/** Throws `INVALID_CONTRACT` unless `wait` is a duration or absent. */
function waitOption(name: string, wait: Duration | undefined): Pick<Tool, "wait"> {
  if (wait === undefined) return {};
  try {
    toMs(wait);
    return { wait };
  } catch (cause) {
    const text = `Tool ${name}: wait is a duration such as "1d", not ${quote(wait)}.`;
    throw new MeshError("INVALID_CONTRACT", text, { cause });
  }
}

/** Options for a tool's call to a capability. Without a timeout of its own, the call gets the loop's timeout for the tool. */
export function callOptions(
  spec: { readonly input: unknown; readonly idempotent?: boolean; readonly readOnly?: boolean },
  input: unknown,
  own: Duration | undefined,
  { signal, timeoutMs }: ToolContext,
): {
  readonly timeout?: Duration;
  readonly signal: AbortSignal;
  readonly isHarmless?: true;
  readonly contentType: string | undefined;
} {
  const timeout = own ?? timeoutMs;
  return {
    signal,
    contentType: typeWithUnknownFields(spec.input, input),
    ...(timeout !== undefined && { timeout }),
    ...((spec.idempotent || spec.readOnly) && { isHarmless: true }),
  };
}

/** The names that the AI SDK and OpenAI's Agents SDK have for our options. */
const PORTED: Readonly<Record<string, string>> = {
  needsApproval: "approve",
  inputSchema: "input",
  outputSchema: "output",
  parameters: "input",
  execute: "run",
};

/** Throws `INVALID_CONTRACT` for an unknown option. */
export function checkOptions(name: string, options: object, known: readonly string[]): void {
  for (const [option, value] of Object.entries(options)) {
    // Allow `tool(spec.name, spec)`, where ignoring `name` loses nothing.
    const isIdle = value === undefined || (option === "name" && value === name);
    if (known.includes(option) || isIdle) continue;
    const meant = Object.hasOwn(PORTED, option) ? PORTED[option]! : closest(option, known);
    const hint =
      meant && known.includes(meant) ? `Did you mean ${meant}?` : `It takes ${known.join(", ")}.`;
    throw new MeshError("INVALID_CONTRACT", `Tool ${name} has no option ${option}. ${hint}`);
  }
}
