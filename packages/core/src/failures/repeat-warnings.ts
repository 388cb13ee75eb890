// Warnings about two repeats that a handler's author may not expect, and that can cost money.
import type { MeshError } from "../base/errors.ts";
import { warnOnce } from "../base/warn-once.ts";
import type { NextAttempt } from "./next-attempt.ts";
import type { Patience } from "./patience.ts";
import { unsafeCallOf } from "./unsafe-call.ts";

/** Work that has failed, and will run again. */
export interface RepeatedWork {
  readonly kind: string;
  readonly attempt: number;
  readonly patience: Patience;
  /** The property, such as `context.attempt`, by which the handler has read its attempt. */
  readonly attemptReadAs?: string | undefined;
}

/** Warns once if the next execution repeats a last attempt, or a turn's call that is not idempotent. */
export function warnOfRepeat(
  name: string,
  work: RepeatedWork,
  error: MeshError,
  { waitsFor }: NextAttempt,
): void {
  const { kind, attempt, patience, attemptReadAs } = work;
  // All other work records its sends, and makes none again that may have acted.
  const call = kind === "turn" && unsafeCallOf(error);
  if (call) {
    warnOnce(
      `A turn of ${name} repeats the call ${call.capability}, which is not idempotent and may already have acted, because it has failed with ${error.code}. Remove the tool's wait, or make the capability safe to repeat and declare it idempotent.`,
    );
  }
  const isWaiting = waitsFor !== undefined && waitsFor !== "answer" && patience.kind !== "no-wait";
  if (attemptReadAs && isWaiting && attempt >= patience.attempts) {
    warnOnce(
      `${name} reads ${attemptReadAs}, and its last attempt is now repeated while it waits. So a fallback in that attempt, such as a refund, can be followed by a success. To run the last attempt only once, set retry: { wait: 0 }.`,
    );
  }
}
