import type { AgentExecutionOptionsBase } from "@mastra/core/agent";
import { MeshError, isPlainObject, quote } from "@plexus/core";
import { recordingPlace, type EffectScope, type ToolUse } from "./effect-scope.ts";
import { changesBetween, copyOf, isShared, tracked, type Tracked } from "./run-context.ts";

export type Options = AgentExecutionOptionsBase<unknown>;
export type Step = Parameters<NonNullable<Options["prepareStep"]>>[0];

/** The options of a tool's `execute`. The location of the call's id depends on whether Mastra has already converted the tool. */
interface ToolOptions {
  readonly toolCallId?: string;
  readonly agent?: { readonly toolCallId?: string };
}

/** A tool in the form that Mastra passes to `prepareStep`. */
interface StepTool {
  readonly requireApproval?: unknown;
  readonly needsApprovalFn?: (input: unknown, context: object) => unknown;
  readonly validateInput?: (input: unknown) => { error?: unknown; data?: unknown } | undefined;
  readonly beforeApproval?: (
    input: unknown,
    context: object,
    runtime: object,
  ) => Promise<{ proceed?: boolean; output?: unknown } | undefined>;
  readonly toModelOutput?: (output: unknown) => unknown;
  readonly onOutput?: (call: { toolCallId: string }) => unknown;
  readonly execute?: (input: unknown, options: ToolOptions) => unknown;
}

/** Whether a call needs a person's approval. `instead` holds a result that replaces the call. */
interface Decision {
  readonly asks: boolean;
  readonly instead?: readonly unknown[];
}

/** Mastra's mark on its own tools that need no approval even under `requireToolApproval`. */
const EXEMPT = Symbol.for("mastra.tool.approvalExempt");
/** Mastra's mark on a result that reports invalid input or output. Mastra does not pass such a result to `toModelOutput`. */
const INVALID = Symbol.for("mastra.tool.modelFacingValidationError");
/** The field of a recorded tool result that stores Mastra's mark for invalid input or output. */
const STORED_INVALID = "plexus:invalid";

/**
 * Wraps the tools of one step so that their executions are recorded. Approval is hidden from Mastra, which would store the waiting run in
 * its own storage. Each wrapped tool asks for approval itself.
 */
export function toolsIn(
  scope: EffectScope,
  tools: Record<string, unknown>,
  { requestContext, activeTools }: Pick<Step, "requestContext" | "activeTools">,
  { requireToolApproval: forAll, toolCallConcurrency: concurrency }: Options,
): Record<string, unknown> {
  const all = Object.entries(tools as Record<string, StepTool>);
  const byCalls = typeof concurrency === "object" && concurrency.strategy === "called";
  const alwaysAsks = ([name, tool]: [string, StepTool]) =>
    (activeTools?.includes(name) ?? true) && tool.requireApproval === true && !tool.needsApprovalFn;
  const step = { requestContext, forAll, inOrder: callOrder(!byCalls && all.some(alwaysAsks)) };
  return Object.fromEntries(all.map(([name, tool]) => [name, toolIn(scope, name, tool, step)]));
}

/** Reproduces Mastra's ordering: if approvals are involved, a step's calls run one at a time, so that none overtakes a waiting call. */
function callOrder(alwaysInTurn: boolean) {
  let inTurn = Promise.resolve(alwaysInTurn);
  let ended: Promise<unknown> = Promise.resolve();
  return <T>(decision: Promise<Decision>, run: (decided: Decision) => Promise<T>): Promise<T> => {
    const [earlier, before] = [ended, inTurn];
    const asks = decision.then((decided) => decided.asks).catch(() => true);
    const waits = (inTurn = asks.then((own) => own || before));
    const result = waits.then(async (must) => {
      if (must) await earlier;
      return run(await decision);
    });
    ended = Promise.allSettled([earlier, result]);
    return result;
  };
}

interface StepCalls {
  readonly requestContext: Step["requestContext"];
  readonly forAll: Options["requireToolApproval"];
  readonly inOrder: ReturnType<typeof callOrder>;
}

function toolIn(scope: EffectScope, name: string, tool: StepTool, step: StepCalls): StepTool {
  if (typeof tool.execute !== "function") return tool;
  const suspend = () => {
    const text = `Tool ${quote(name)} has called suspend(), which a hosted agent cannot resume. Use requireApproval.`;
    return recordingPlace().scope!.end(new MeshError("INVALID_CONTRACT", text));
  };
  /** The refusal messages by call id. Mastra treats them as results, so the hooks below hide them from the tool. */
  const refusals = new Map<string, unknown>();
  const execute = (input: unknown, options: ToolOptions, ...rest: unknown[]) => {
    const use = { id: options.toolCallId ?? options.agent?.toolCallId ?? "", name };
    const decision = scope.rule(use, () => decide(tool, use, input, step));
    return step.inOrder(decision, async ({ asks, instead }) => {
      if (instead) return instead[0];
      const verdict = asks ? await scope.approval(use, input) : undefined;
      if (verdict && !verdict.approved) return refusals.set(use.id, verdict.reason).get(use.id);
      const given = [input, { ...options, suspend }, ...rest];
      const run = async () => withStoredMark(await Reflect.apply(tool.execute!, tool, given));
      const context = step.requestContext && trackedRequest(step.requestContext, scope);
      return withMark(await scope.tool(use, run, { context }));
    });
  };
  const hooks: StepTool = {
    ...(tool.toModelOutput && {
      toModelOutput: (output) =>
        [...refusals.values()].includes(output) ? undefined : tool.toModelOutput!(output),
    }),
    ...(tool.onOutput && {
      onOutput: (call) => (refusals.has(call.toolCallId) ? undefined : tool.onOutput!(call)),
    }),
  };
  const unasked = { requireApproval: false, needsApprovalFn: undefined, needsApproval: undefined };
  const own = Object.create(Object.getPrototypeOf(tool) as object) as StepTool;
  return Object.assign(own, tool, unasked, hooks, { execute });
}

/** Decides as Mastra does: a rule that throws asks a person, and so does a `beforeApproval` that throws. */
async function decide(
  tool: StepTool,
  { id: toolCallId, name: toolName }: ToolUse,
  args: unknown,
  { requestContext, forAll }: StepCalls,
): Promise<Decision> {
  const seen = { args, requestContext: Object.fromEntries(requestContext?.entries() ?? []) };
  const needs = async () => {
    const { needsApprovalFn, requireApproval: own } = tool;
    const rule = needsApprovalFn ?? (typeof own === "function" ? own : undefined);
    if (rule) return rule(args, seen) as unknown;
    return own || (typeof forAll === "function" ? forAll({ ...seen, toolName } as never) : forAll);
  };
  if (EXEMPT in tool || !(await needs().catch(() => true))) return { asks: false };
  const { error, data = args } = tool.validateInput?.(args) ?? {};
  if (error) return { asks: false }; // the tool itself will reject the invalid input
  try {
    const hook = { toolCallId, toolName, requestContext: seen.requestContext };
    const before = await tool.beforeApproval?.(data, hook, { requestContext });
    if (before?.proceed === false) return { asks: false, instead: [before.output] };
  } catch (thrown) {
    if (thrown instanceof Error && thrown.name === "FGADeniedError") throw thrown;
  }
  return { asks: true };
}

function withStoredMark(result: unknown): unknown {
  if (!isPlainObject(result) || !(INVALID in result)) return result;
  return { ...result, [STORED_INVALID]: result[INVALID] };
}

function withMark(stored: unknown): unknown {
  if (!isPlainObject(stored) || !(STORED_INVALID in stored)) return stored;
  const { [STORED_INVALID]: value, ...result } = stored;
  return Object.defineProperty(result, INVALID, { value });
}

/** Tracks the entries of a `RequestContext`. */
function trackedRequest(
  context: NonNullable<Step["requestContext"]>,
  { recording }: EffectScope,
): Tracked {
  const entries = () => new Map<string, unknown>(context.entries());
  return {
    watch() {
      isShared(context, recording);
      const before = copyOf(entries(), (one) => isShared(one, recording));
      return () => changesBetween(before, entries());
    },
    apply(changes) {
      if (isShared(context, recording)) return;
      const changed = entries();
      tracked(changed, recording).apply(changes);
      for (const { path } of changes) {
        const key = path[0] as string;
        if (changed.has(key)) context.set(key, changed.get(key));
        else context.delete(key);
      }
    },
  };
}
