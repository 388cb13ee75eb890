import {
  ambiguousName,
  doubtfulEffect,
  isMeshError,
  settledWithin,
  toMeshError,
  isThenable,
  type WorkOutcome,
} from "@plexus/core";
import { runInScope, type Scope } from "../handler-context.ts";

type Ending = WorkOutcome | Promise<WorkOutcome>;

const COPY_MS = 5_000; // a full store must not keep a failed attempt from ending

/**
 * Calls a handler with its effects. Returns synchronously if the handler does, and never throws.
 * @param wait awaits an asynchronous handler, and may stop doing so when the scope is canceled
 */
export function runHandler<Input, S extends Scope>(
  scope: S,
  handler: (input: Input, scope: S) => unknown,
  input: Input,
  wait = (handling: PromiseLike<unknown>): Promise<unknown> => Promise.resolve(handling),
): Ending {
  const refusal = scope.runningAttempt?.refusal;
  if (refusal) return { error: scope.canceled ?? refusal };
  const start = (): Ending => {
    try {
      if (scope.canceled) throw scope.canceled;
      const ambiguous = ambiguousEffect(scope);
      if (ambiguous !== undefined) throw doubtfulEffect(ambiguous);
      const result = runInScope(scope, handler, input, scope);
      if (!isThenable(result)) return returned(scope, result);
      return wait(result).then(
        (value) => returned(scope, value),
        (thrown: unknown) => threw(scope, thrown),
      );
    } catch (thrown) {
      return threw(scope, thrown);
    }
  };
  const loading = scope.recorded?.load();
  return loading ? orCanceled(scope, loading).then(start, start) : start();
}

/** Keeps what a failed attempt has awaited and sent, for the attempts that follow. */
export function keepResults(scope: Scope, thrown: unknown): Promise<unknown> | undefined {
  const { awaitedResults, sends } = scope;
  const keeping = [awaitedResults, sends].flatMap((one) => one?.interrupted(thrown) ?? []);
  return keeping.length > 0 ? settledWithin(Promise.all(keeping), COPY_MS) : undefined;
}

function ambiguousEffect({ loadedRecords }: Scope): string | undefined {
  return loadedRecords?.length ? ambiguousName(loadedRecords) : undefined;
}

function returned(scope: Scope, value: unknown): Ending {
  if (scope.broken) return threw(scope, scope.broken);
  scope.hasOutcome = true;
  scope.awaitedResults?.returned();
  const outcome = (): WorkOutcome => {
    scope.end();
    return scope.broken ? { error: scope.broken } : { value };
  };
  const sending = scope.returned();
  return sending ? sending.then(outcome, (thrown: unknown) => threw(scope, thrown)) : outcome();
}

function threw(scope: Scope, thrown: unknown): Ending {
  const outcome = (): WorkOutcome => {
    scope.end();
    if (scope.broken) return { error: scope.broken };
    if (isMeshError(thrown)) return { error: thrown };
    if (scope.canceled) return { error: scope.canceled };
    return { error: toMeshError(thrown), accident: true };
  };
  scope.hasOutcome = true;
  if (!scope.canceled) scope.threw();
  const keeping = keepResults(scope, thrown);
  return keeping ? keeping.then(outcome, outcome) : outcome();
}

/** Ends with the result of a handler, or with the reason once its scope is canceled. */
export async function orCanceled(scope: Scope, result: PromiseLike<unknown>): Promise<unknown> {
  const { promise: canceled, reject } = Promise.withResolvers<never>();
  if (scope.canceled) reject(scope.canceled);
  const stop = scope.onCancel(reject);
  try {
    return await Promise.race([result, canceled]);
  } finally {
    stop();
  }
}
