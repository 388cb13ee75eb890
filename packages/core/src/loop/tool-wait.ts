import { toMs, type Duration } from "../base/duration.ts";
import { MeshError, isMeshError } from "../base/errors.ts";
import { warnOnce } from "../base/warn-once.ts";
import { runningHandler } from "../base/ambient/running-handler.ts";
import { jsonDigest } from "../json/canonical-json.ts";
import { waitingCalls } from "../failures/current-wait.ts";
import { postponement } from "../failures/postponement.ts";
import { inheritUnsafeCall } from "../failures/unsafe-call.ts";
import { detailsOf, pushbackOf, statedWaitOf } from "../resilience/pushback.ts";
import { errorText } from "./tool-errors.ts";

/**
 * Whether a loop can be postponed. An `unrecorded` loop would repeat its steps. `never` is for a
 * loop whose caller needs an answer now, and for a background job, which runs only once.
 */
export type Postponable = "yes" | "unrecorded" | "never";

const DIGEST_LENGTH = 8;
/** Bounds the subject of a wait, which is stored in a header. */
const MAX_NAMED_CALLS = 100;

/**
 * Returns the error that postpones a loop after its tool has thrown, or undefined if the model is
 * to read the failure. Warns if unattended work thereby loses a call that could have waited.
 * @param key the call's idempotency key; each call has the whole of its tool's `wait`
 */
export function toolPostponement(
  { name, wait }: { readonly name: string; readonly wait?: Duration | undefined },
  key: string,
  thrown: unknown,
  postponable: Postponable,
): MeshError | undefined {
  if (postponable === "never") return undefined;
  const call = callDigest(key);
  const isWaiting = waitingCalls().includes(call);
  const error = postponement(thrown, toMs(wait ?? 0), `tool ${name} ${call}`, isWaiting);
  if (error === undefined) return undefined;
  if (postponable === "yes" && wait !== undefined) {
    const { code, details } = error;
    const options = { retryable: true, cause: thrown, details };
    return new MeshError(code, `Tool ${name}: ${errorText(thrown)}`, options);
  }
  if (runningHandler.isPatient()) {
    const forLoop =
      postponable === "yes" ? "" : ', and the loop needs { effects: context, key: ["ask"] }';
    warnOnce(
      `Tool ${name} has met an outage or a rate limit. The model reads the error, so the work may end without that call. To postpone the work instead, the tool needs an option such as wait: "1d"${forLoop}.`,
    );
  }
  return undefined;
}

/** Names a call in the subject of a wait. @param key the call's idempotency key */
export function callDigest(key: string): string {
  return jsonDigest(key).slice(0, DIGEST_LENGTH);
}

/** Whether an error postpones its work for a tool's `wait`. */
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

/** Postponed calls run again together, so they share a subject, the longest `wait` and `Retry-After`. */
function together(errors: readonly MeshError[]): MeshError {
  const longest = errors.reduce((a, b) => (statedWaitOf(b)!.ms > statedWaitOf(a)!.ms ? b : a));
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
