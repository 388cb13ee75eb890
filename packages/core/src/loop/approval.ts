import { z } from "zod";
import { MeshError, quote } from "../base/errors.ts";
import { gateName } from "../effects/record-name.ts";
import { longNumberProblem } from "../json/long-numbers.ts";
import { withTimeout } from "../resilience/with-timeout.ts";
import { errorText } from "./tool-errors.ts";

/** Whether a tool's calls need a person's approval: `true` for all calls, or a function that decides from each call's input. */
export type ApprovalRule<Input = unknown> =
  | boolean
  | ((input: Input, context?: { readonly signal: AbortSignal }) => boolean | Promise<boolean>);

/** A decision of an assistant's `toolApproval`, in the AI SDK's words. */
export interface ApprovalStatus {
  readonly type: "not-applicable" | "approved" | "denied" | "user-approval";
  readonly reason?: string | undefined;
}

/** The question that a person is asked before a tool runs. */
export interface ApprovalRequest {
  readonly tool: string;
  /** The tool's input, as the model gave it. */
  readonly input: unknown;
  /** Tells the person which answers are possible. */
  readonly approve: "yes or no";
}

const WANTED = "Answer yes, no, or { approved, reason }.";

/** The answers to an {@link ApprovalRequest}. */
export const approvalSchema = z.union(
  [
    z.boolean(),
    z.enum(["yes", "no"]),
    z.object({ approved: z.boolean(), reason: z.string().optional() }),
  ],
  { error: WANTED },
);

/** A person's answer to an approval request. The model is told the `reason` for a refusal. */
export type ApprovalAnswer = z.infer<typeof approvalSchema>;

/** The fields of a tool that approval needs. */
export interface GuardedTool {
  readonly name: string;
  /** The JSON Schema of the input. */
  readonly schema?: unknown;
  readonly approve?: ApprovalRule | undefined;
  check(input: unknown): { readonly value: unknown } | { readonly problem: string };
}

/** Checks the input that a model has written for a tool of any kind. */
export function checkCall(tool: GuardedTool, input: unknown): ReturnType<GuardedTool["check"]> {
  const problem = longNumberProblem(tool.schema ?? {}, input);
  return problem === undefined ? tool.check(input) : { problem };
}

/** The functions that approval needs from the code that calls a tool. */
export interface ApprovalSite {
  /** Records a rule's decision, so that a replay gets the same decision. */
  effect<T>(name: string, run: () => Promise<T>): Promise<T>;
  /** Asks a person to approve a tool call. Repeated calls with the same `name` ask only once. */
  ask(request: ApprovalRequest, schema: z.ZodType<ApprovalAnswer>, name: string): unknown;
  /** @internal A rule of the caller. It can deny a call or ask for approval, but cannot waive the tool's `approve`. */
  readonly policy?: ((input: unknown, signal: AbortSignal) => Promise<ApprovalStatus>) | undefined;
  /** @internal Aborts a rule that is running. */
  readonly signal?: AbortSignal | undefined;
  /** @internal How long a rule may take. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

/**
 * Decides whether a tool call may run. Returns undefined if so, and otherwise the reason for the model. Refuses in case of doubt.
 * @param name names the call, and must be the same in each replay
 */
export async function refusalOf(
  tool: GuardedTool,
  input: unknown,
  name: string,
  site: ApprovalSite,
): Promise<string | undefined> {
  const ruled = approvalDecisionOn(tool, input, name, site);
  // Await only a real promise. An extra `await` would change the call position by which a replay finds this question's stored answer.
  const ruling = ruled instanceof Promise ? await ruled : ruled;
  if (ruling.is === "refuse") return ruling.why;
  if (ruling.is === "run") return undefined;
  const request = { tool: tool.name, input, approve: "yes or no" } as const;
  const record = gateName(name, "approval");
  const answer = await site.ask(request, approvalSchema, record);
  const approved = approvalIn(answer);
  if (approved !== undefined) return approved ? undefined : refusalText(answer);
  const text = `Whether tool ${quote(tool.name)} may run was answered with ${quote(answer)}. ${WANTED}`;
  throw new MeshError("INVALID_OUTPUT", text);
}

/** Words a refusal for the model. The inbox's approver sets `unasked` if it could ask nobody. */
export function refusalText(answer: unknown): string {
  const { reason, unasked } = Object(answer) as { reason?: string; unasked?: true };
  const what = unasked ? "This call has not run" : "A person has refused this call";
  return reason ? `${what}: ${reason}` : `${what}.`;
}

/** The decision of a tool's `approve` about one call. `why` is a text for the model. `status` is set if the policy has decided. */
export type ApprovalDecision =
  | { readonly is: "run" | "ask"; readonly status?: ApprovalStatus }
  | { readonly is: "refuse"; readonly why: string; readonly status?: ApprovalStatus };

/** Applies a tool's `approve` to a call. A rule that throws or times out refuses the call. */
export function approvalDecisionOn(
  tool: GuardedTool,
  input: unknown,
  name: string,
  site: Omit<ApprovalSite, "ask">,
): ApprovalDecision | Promise<ApprovalDecision> {
  const { approve = false } = tool;
  if (approve === false && !site.policy) return { is: "run" };
  const checked = checkCall(tool, input);
  if (!("value" in checked)) {
    return { is: "refuse", why: `The input does not match: ${checked.problem}` };
  }
  if (typeof approve !== "function" && !site.policy) return { is: "ask" };
  const decided = site.effect(gateName(name, "rule"), () => decide(approve, checked.value, site));
  return Promise.resolve(decided).then(({ asks, problem, status }): ApprovalDecision => {
    if (status?.type === "denied")
      return { is: "refuse", why: status.reason || "Tool call execution denied.", status };
    if (problem === undefined) return { is: asks ? "ask" : "run", ...(status && { status }) };
    return { is: "refuse", why: `It is unknown whether this is allowed: ${problem}` };
  });
}

/** Returns whether an answer approves, or undefined if it is neither a yes nor a no. */
export function approvalIn(answer: unknown): boolean | undefined {
  const { data } = approvalSchema.safeParse(answer);
  if (typeof data === "object") return data.approved;
  return typeof data === "string" ? data === "yes" : data;
}

async function decide(
  approve: ApprovalRule,
  input: unknown,
  { signal, timeoutMs, policy }: Omit<ApprovalSite, "ask">,
): Promise<{
  readonly asks: boolean;
  readonly problem?: string;
  readonly status?: ApprovalStatus;
}> {
  try {
    const bounds = { signal, timeoutMs, what: "The approval rule" };
    const status = policy && (await withTimeout((own) => policy(input, own), bounds));
    if (status?.type === "denied") return { asks: true, status };
    const asks: unknown =
      typeof approve === "function"
        ? await withTimeout((own) => approve(input, { signal: own }), bounds)
        : approve;
    if (status && asks === false) return { asks: status.type === "user-approval", status };
    return { asks: asks !== false }; // only `false` skips approval, not the `undefined` that untyped code may return
  } catch (error) {
    signal?.throwIfAborted();
    return { asks: true, problem: errorText(error) };
  }
}
