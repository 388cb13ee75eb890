import type { StubBehaviour, StubRequest, StubToolCall } from "@plexus/testing";
import { z } from "zod";

export type FrameworkName = "AI SDK" | "OpenAI Agents" | "Mastra" | "LangGraph";

/** The run's context, as each framework offers it to a tool. */
export interface Cart {
  add(item: string): void;
  items(): string[];
}

/** A tool, described apart from any framework. */
export interface Work {
  run(order: string, cart: Cart): unknown;
  readonly asks?: true | ((order: string) => boolean);
  /** What becomes of its error: a text of the user's for the model, or the end of the run. Default: the framework decides. */
  readonly onError?: "explains" | "fails";
  /** A function of the user's turns its result into what the model reads. */
  readonly presents?: true;
  readonly timeoutMs?: number;
}

/** A situation in which a hosted agent must do what it does alone. */
export interface Scenario {
  readonly name: string;
  /** The frameworks that have the feature. Default: all. */
  readonly only?: readonly FrameworkName[];
  /** The model's tool calls, step by step. */
  readonly calls?: StubToolCall[][];
  /** The model's answer after those calls. Default: the text `Done.` */
  readonly last?: StubBehaviour | ((request: StubRequest) => StubBehaviour);
  readonly tools?: Record<string, Work>;
  /** The tools of a second agent, to which the first one hands off or delegates. */
  readonly second?: { readonly by: "hand-off" | "tool"; readonly calls: StubToolCall[][] };
  /** A person's answers to a run's questions, in order: a text is the reason for a refusal. */
  readonly answers?: readonly (true | string)[];
  /** A guardrail that objects only the first time, as a model that judges may. */
  readonly guard?: "input" | "output" | "tool input" | "tool output" | "tool rejects" | "throws";
  readonly maxSteps?: number;
  readonly output?: z.ZodObject;
  /** The prompts of runs at the same time. */
  readonly prompts?: readonly string[];
  /** The first host stops at the model's last answer, or while the tool `slow` runs. */
  readonly takeOver?: "at the model" | "at a tool";
  /** The order of the tools' runs is compared too, unless the answer is streamed: Mastra then starts tools as their calls arrive. */
  readonly ordered?: true;
  /** In these frameworks the user's own code throws the error. A host retries that by default, so they are hosted with one attempt. */
  readonly ownError?: readonly FrameworkName[];
  /** Matches the JSON of what happens alone, which shows that the scenario takes place. */
  readonly shows: RegExp;
}

const call = (name: string, order: unknown = "a1"): StubToolCall => ({
  name,
  id: `${name}-${String(order)}`,
  input: { order },
});
const fail = (thrown: unknown) => () => {
  throw thrown;
};
const lookup: Work = { run: (order) => ({ order, state: "lost" }) };
const refund: Work = { run: (order) => `${order} is refunded`, asks: true };
const broken: Work = { run: fail(new TypeError("The scale is broken.")) };
const add: Work = { run: (order, cart) => (cart.add(order), "added") };
const list: Work = { run: (_, cart) => `cart: ${cart.items().join("+")}` };
const output = z.object({ refunds: z.number() });

const WITH_CONTEXT = ["OpenAI Agents", "Mastra"] as const;
const OPENAI = ["OpenAI Agents"] as const;

/** A tool call whose arguments are cut off, and a refusal, which the stub cannot make by itself. */
function exact(kind: "cut off" | "refusal") {
  return ({ wire, stream }: StubRequest): StubBehaviour => {
    const about = { id: "r", model: "m", created: 1, created_at: 1 };
    const asked = { name: "lookup", arguments: '{"order":' };
    if (wire === "openai") {
      const tool_calls = [{ index: 0, id: "c", type: "function", function: asked }];
      const said = kind === "refusal" ? { refusal: "I cannot." } : { tool_calls };
      const message = { role: "assistant", content: null, ...said };
      const body = {
        ...about,
        choices: [{ index: 0, message, delta: message, finish_reason: "stop" }],
      };
      return { kind: "exact", ...(stream ? { events: [body, "[DONE]"] } : { body }) };
    }
    const item =
      kind === "refusal"
        ? {
            type: "message",
            role: "assistant",
            content: [{ type: "refusal", refusal: "I cannot." }],
          }
        : { type: "function_call", call_id: "c", ...asked };
    const whole = { id: "i", status: "completed", ...item };
    const usage = { input_tokens: 1, output_tokens: 1, total_tokens: 2 };
    const response = { ...about, status: "completed", output: [whole], usage };
    const events = [
      { type: "response.created", response },
      { type: "response.output_item.added", output_index: 0, item: whole },
      { type: "response.output_item.done", output_index: 0, item: whole },
      { type: "response.completed", response },
    ];
    return { kind: "exact", ...(stream ? { events } : { body: response }) };
  };
}

export const SCENARIOS: readonly Scenario[] = [
  { name: "a plain answer", shows: /"result":"Done."/ },
  {
    name: "parallel tools",
    tools: { lookup, nothing: { run: () => undefined } },
    calls: [[call("lookup"), call("lookup", "a2"), call("nothing")]],
    shows: /lookup A1.*lookup A2/,
  },
  {
    name: "a tool that throws",
    tools: { broken },
    calls: [[call("broken")]],
    shows: /broken A1.*Done/,
  },
  {
    name: "a tool that throws, with an error function",
    only: OPENAI,
    tools: { broken: { ...broken, onError: "explains" } },
    calls: [[call("broken")]],
    shows: /Sorry: TypeError/,
  },
  {
    name: "a tool whose error fails the run",
    only: ["OpenAI Agents", "LangGraph"],
    ownError: ["LangGraph"],
    tools: { lookup, broken: { ...broken, onError: "fails" } },
    calls: [[call("lookup")], [call("broken")]],
    shows: /"error":"[^"]*scale is broken/,
  },
  {
    name: "a tool that never returns and has a timeout, before an approval",
    only: OPENAI,
    tools: { stuck: { run: () => new Promise(() => undefined), timeoutMs: 20 }, refund },
    calls: [[call("stuck")], [call("refund")]],
    answers: [true],
    shows: /Too slow/,
  },
  {
    name: "a tool whose timeout fails the run",
    only: OPENAI,
    tools: { stuck: { run: () => new Promise(() => undefined), timeoutMs: 20, onError: "fails" } },
    calls: [[call("stuck")]],
    shows: /"error":"[^"]*timed out/,
  },
  {
    name: "invalid input for a tool",
    tools: { lookup: { ...lookup, presents: true } },
    calls: [[call("lookup", 7)]],
    shows: /"ran":\[\].*Done/,
  },
  {
    name: "invalid input for a tool that needs approval",
    tools: { refund },
    calls: [[call("refund", 7)]],
    answers: [true],
    shows: /"ran":\[\].*Done/,
  },
  {
    name: "input for a tool that is no JSON",
    tools: { lookup },
    last: (request) =>
      JSON.stringify(request.body).includes('"c"')
        ? { kind: "reply", text: "Done." }
        : exact("cut off")(request),
    shows: /"ran":\[\],"asked":\[\]/,
  },
  { name: "an unknown tool", tools: { lookup }, calls: [[call("teleport")]], shows: /teleport/ },
  {
    name: "an approval that is given",
    tools: { refund: { ...refund, presents: true } },
    calls: [[call("refund")]],
    answers: [true],
    shows: /"asked":\["refund"\].*A1 is refunded/,
  },
  {
    name: "an approval that is refused with a reason",
    tools: { refund: { ...refund, presents: true } },
    calls: [[call("refund")]],
    answers: ["Too dear."],
    shows: /"ran":\[\].*Too dear/,
  },
  {
    name: "a rule that asks about some calls",
    tools: { refund: { ...refund, asks: (order) => order.toUpperCase() !== "A1" } },
    calls: [[call("refund"), call("refund", "a2"), call("refund", "a3")]],
    answers: [true, "No."],
    shows: /"refund A2"\],"asked":\["refund","refund"\]/,
  },
  {
    name: "a rule that throws",
    tools: { refund: { ...refund, asks: fail(new Error("The rule is broken.")) } },
    calls: [[call("refund")]],
    answers: [true],
    shows: /rule is broken|"asked":\["refund"\]/,
  },
  {
    name: "a call behind one that needs approval",
    only: ["Mastra"],
    tools: { lookup, refund },
    calls: [[call("refund"), call("lookup")]],
    answers: [true],
    ordered: true,
    shows: /"asked":\["refund"\]/,
  },
  {
    name: "errors and results before an approval",
    only: ["AI SDK", ...WITH_CONTEXT],
    tools: {
      broken,
      rude: { run: fail("No.") },
      odd: { run: fail({ status: 7 }) },
      lookup: { ...lookup, presents: true },
      refund,
    },
    calls: [
      [call("broken"), call("rude"), call("odd"), call("lookup"), call("lookup", 7)],
      [call("refund")],
    ],
    answers: [true],
    shows: /A1 is refunded/,
  },
  {
    name: "a context that changes before and between approvals",
    only: WITH_CONTEXT,
    tools: { add, list: { ...list, asks: true } },
    calls: [[call("add")], [call("list")], [call("add", "a2")], [call("list", "a2")]],
    answers: [true, true],
    shows: /cart: A1\+A2/,
  },
  {
    name: "runs at the same time, each with its context",
    tools: { add, list },
    calls: [[call("add")], [call("list")]],
    prompts: ["One.", "Two.", "Three."],
    shows: /cart: (A1)?\\*"/,
  },
  {
    name: "a guardrail on the input",
    only: WITH_CONTEXT,
    guard: "input",
    shows: /"error":"[^"]*(guardrail|Blocked)/,
  },
  {
    name: "a guardrail on the output",
    only: WITH_CONTEXT,
    guard: "output",
    shows: /"error":"[^"]*(guardrail|Blocked)/,
  },
  {
    name: "a guardrail that throws",
    guard: "throws",
    ownError: ["AI SDK", "LangGraph"],
    shows: /"error":/,
  },
  ...(["tool input", "tool output", "tool rejects"] as const).map((guard) => ({
    name: `a guardrail of a tool (${guard})`,
    only: OPENAI,
    guard,
    tools: { lookup },
    calls: [[call("lookup")]],
    shows: guard === "tool rejects" ? /Blocked/ : /"error":"[^"]*guardrail/i,
  })),
  {
    name: "the step limit",
    tools: { lookup },
    calls: ["a1", "a2", "a3", "a4"].map((order) => [call("lookup", order)]),
    maxSteps: 2,
    shows: /"ran":\["lookup A1","lookup A2"\]/,
  },
  {
    name: "the step limit across an approval",
    only: WITH_CONTEXT,
    tools: { lookup, refund },
    calls: [[call("refund")], ...["a2", "a3", "a4"].map((order) => [call("lookup", order)])],
    answers: [true],
    maxSteps: 2,
    shows: /"ran":\["lookup A2","refund A1"\]/,
  },
  {
    name: "structured output",
    output,
    last: { kind: "reply", json: { refunds: 4 } },
    shows: /"result":{"refunds":4}/,
  },
  {
    name: "structured output that is invalid",
    ownError: ["LangGraph"],
    output,
    last: { kind: "reply", json: { refunds: "many" } },
    shows: /"error":/,
  },
  {
    name: "a hand-off to an agent that needs approval",
    only: OPENAI,
    tools: { add, list: { ...list, asks: true } },
    second: { by: "hand-off", calls: [[call("add")], [call("list")]] },
    answers: [true],
    shows: /cart: A1/,
  },
  {
    name: "a sub-agent that needs approval",
    only: WITH_CONTEXT,
    tools: { add, list: { ...list, asks: true } },
    second: { by: "tool", calls: [[call("add")], [call("list")]] },
    answers: [true],
    shows: /"asked":\["list"\]/,
  },
  { name: "a model's refusal", last: exact("refusal"), shows: /"read":\[.+\]/ },
  {
    name: "a filtered answer",
    last: { kind: "reply", text: "", finishReason: "content-filter" },
    shows: /"read":\[.+\]/,
  },
  {
    name: "an answer that is cut off",
    last: { kind: "reply", text: "It is", finishReason: "length" },
    shows: /"read":\[.+\]/,
  },
  {
    name: "a provider's error",
    tools: { lookup },
    calls: [[call("lookup")]],
    last: { kind: "status", status: 400, message: "No such thing." },
    shows: /"error":"[^"]*No such thing/,
  },
  {
    name: "a take-over during a model call",
    tools: { add, broken, list },
    calls: [[call("add"), call("broken")], [call("list")]],
    takeOver: "at the model",
    shows: /cart: /,
  },
  {
    name: "a take-over during one of two tools that change the context",
    only: WITH_CONTEXT,
    tools: { slow: add, add, list },
    calls: [[call("add")], [call("slow", "s"), call("add", "a2")], [call("list")]],
    takeOver: "at a tool",
    shows: /cart: A1\+A2\+S/,
  },
];
