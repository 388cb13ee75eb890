import { toMs, type Duration } from "../base/duration.ts";
import { MeshError, isMeshError } from "../base/errors.ts";
import { jsonDigest } from "../json/canonical-json.ts";
import { postponement } from "../failures/postponement.ts";
import { inheritUnsafeCall } from "../failures/unsafe-call.ts";
import { MAX_PUSHBACK_MS, detailsOf, pushbackOf, statedWaitOf } from "../resilience/pushback.ts";
import { errorText } from "./tool-errors.ts";
import type { Work } from "../base/ambient/work.ts";

/**
 * Whether a loop can be postponed. An `unrecorded` loop would repeat its steps. `never` is for a
 * loop whose caller needs an answer now, and for a background job, which runs only once.
 */
export type Postponable = "yes" | "unrecorded" | "never";

const DIGEST_LENGTH = 8;
/** Bounds the subject of a wait, which is stored in a header. */
const MAX_NAMED_CALLS = 100;

interface WaitingTool {
  readonly name: string;
  readonly wait?: Duration | undefined;
}

/** False if the model reads a tool's outage. Any tool waits in work that waits out outages. */
export function mayWait(work: Work, { wait }: WaitingTool, postponable: Postponable): boolean {
  if (postponable === "never") return false;
  return (postponable === "yes" && wait !== undefined) || work.onWait.outlastsOutages;
}

/**
 * Returns the error that postpones a loop after its tool has thrown, or undefined if the model is
 * to read the failure. For a loop that cannot continue later, the error gives the work up.
 * @param key the call's idempotency key; each call has the whole of its tool's `wait`
 */
export function toolPostponement(
  work: Work,
  tool: WaitingTool,
  key: string,
  thrown: unknown,
  postponable: Postponable,
): MeshError | undefined {
  if (!mayWait(work, tool, postponable)) return undefined;
  const { name, wait } = tool;
  const call = callDigest(key);
  const isWaiting = work.attempt?.last?.subject?.includes(call) === true;
  const waitMs = wait === undefined ? undefined : toMs(wait);
  const error = postponement(thrown, waitMs, `tool ${name} ${call}`, isWaiting);
  if (error === undefined) return undefined;
  const text = `Tool ${name}: ${errorText(thrown)}`;
  if (postponable === "unrecorded") {
    const cure = `The loop cannot wait for the tool, because it would repeat its steps. Give llm.run the options { effects: context, key: ["ask"] }.`;
    return new MeshError("INVALID_CONTRACT", `${cure} ${text}`, { cause: thrown });
  }
  const { code, details } = error;
  return new MeshError(code, text, { retryable: true, cause: thrown, details });
}

/** Names a call in the subject of a wait. @param key the call's idempotency key */
export function callDigest(key: string): string {
  return jsonDigest(key).slice(0, DIGEST_LENGTH);
}

/** Whether an error postpones its work for a tool. */
export function isPostponement(error: unknown): boolean {
  return isMeshError(error) && statedWaitOf(error) !== undefined;
}

/**
 * `Promise.all` for the calls of one step, except that a postponement lets the other calls end
 * first, so that their results are recorded.
 */
export async function allCalls<T>(calls: readonly Promise<T>[]): Promise<T[]> {
  const postponed: MeshError[] = [];
  const results = await Promise.all(
    calls.map((call, index) =>
      call.catch((error: unknown) => {
        if (!isPostponement(error)) throw error;
        postponed[index] = error as MeshError;
      }),
    ),
  );
  if (postponed.length > 0) throw together(postponed.filter(Boolean));
  return results as T[];
}

const msOf = (error: MeshError): number => statedWaitOf(error)!.ms ?? MAX_PUSHBACK_MS;

/** Postponed calls run again together, so they share a subject, the longest `wait` and `Retry-After`. */
function together(errors: readonly MeshError[]): MeshError {
  const longest = errors.reduce((a, b) => (msOf(b) > msOf(a) ? b : a));
  if (errors.length === 1) return longest;
  const retryAfterMs = Math.max(...errors.map((one) => pushbackOf(one)?.afterMs ?? 0));
  const { code, message, cause } = longest;
  const waits = errors.map((one) => statedWaitOf(one)!);
  const { isStray: _, ...own } = statedWaitOf(longest)!;
  const others = waits.filter(({ subject }) => subject !== own.subject).slice(0, MAX_NAMED_CALLS);
  const subject = [own.subject, ...others.map((one) => one.subject.slice(-DIGEST_LENGTH))].join(
    " ",
  );
  const wait = { ...own, subject, ...(waits.every((one) => one.isStray) && { isStray: true }) };
  const details = { ...detailsOf(longest), retryAfterMs, wait };
  const all = new MeshError(code, message, { retryable: true, cause, details });
  return inheritUnsafeCall(all, ...errors);
}
