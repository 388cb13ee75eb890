import {
  MAX_TIMER_MS,
  MeshError,
  backoffMs,
  canceledError,
  currentWork,
  isMeshError,
  onAbort,
  raceSignal,
  sleep,
  toMs,
  type Write,
} from "@plexus/core";
import type { CommitOptions, CommitResult, WorkspaceCommitter } from "./committer.ts";
import { newId } from "../base/new-id.ts";
import type { WorkspaceReader } from "../journal/reader.ts";
import { Restart, TransactionRun, type WorkspaceTransaction } from "./transaction.ts";

/** Options of {@link Workspace.transact}. */
export interface TransactOptions extends CommitOptions {
  /** The maximum number of times that the function runs, including retries after conflicts. Default 1, or 10 with `retry`. */
  readonly attempts?: number;
  /** Run the function again, on the newest version, when its commit is refused. */
  readonly retry?: boolean;
}

const RETRY_BACKOFF = { firstMs: 20, maxMs: 1_000, factor: 2 };
const ATTEMPTS = 10;
const TIMEOUT = "30s";

/** Runs a transaction's function until its commit succeeds or its attempts are used up. */
export async function runTransaction<T>(
  reader: WorkspaceReader,
  committer: WorkspaceCommitter,
  options: TransactOptions,
  run: (context: WorkspaceTransaction) => T | Promise<T>,
  seen: (path: string, version: number) => void,
): Promise<CommitResult & { readonly value: T }> {
  const { id = newId(), retry = false, attempts = retry ? ATTEMPTS : 1, signal } = options;
  for (let attempt = 1; ; attempt++) {
    if (signal?.aborted) throw abortError(signal);
    const own = { ...options, id: attempt === 1 ? id : `${id}.${attempt}` };
    try {
      // Only a conflict or a restart leads to another attempt.
      return await runOnce(reader, committer, own, run, attempt, seen);
    } catch (error) {
      const refused = error instanceof Refused;
      if (!refused && !(error instanceof Restart)) throw error;
      if (attempt >= attempts && refused) throw error.cause;
      if (refused) await sleep(backoffMs(RETRY_BACKOFF, attempt, Math.random));
    }
  }
}

async function runOnce<T>(
  reader: WorkspaceReader,
  committer: WorkspaceCommitter,
  options: TransactOptions & { readonly id: string },
  run: (context: WorkspaceTransaction) => T | Promise<T>,
  attempt: number,
  seen: (path: string, version: number) => void,
): Promise<CommitResult & { readonly value: T }> {
  const { head, sequence } = await begin(reader, options);
  const context = new TransactionRun(reader, head, sequence, attempt, (id) =>
    committer.hasSent(id),
  );
  const { signal } = options;
  const stop = onAbort(signal, () => context.close(abortError(signal!)));
  try {
    const value = await raceSignal((async () => run(context))(), context.signal);
    const footprint = await context.footprint(options);
    if (footprint.writes.length === 0) {
      return { commit: options.id, version: head, conflicts: [], value };
    }
    try {
      const [{ path: first }] = footprint.writes as [Write];
      const more = footprint.writes.length - 1;
      const message = more === 0 ? `write ${first}` : `write ${first} and ${more} more`;
      const result = await committer.commit(footprint, options, message);
      for (const { path } of footprint.writes) seen(path, result.version);
      return { ...result, value };
    } catch (error) {
      throw isMeshError(error, "CONFLICT") ? new Refused(error) : error;
    }
  } finally {
    stop();
    context.close();
  }
}

/** Asks the owner for the version that an attempt starts from. Rejects with `TIMEOUT` or `CANCELED`. */
async function begin(
  reader: WorkspaceReader,
  { timeout, signal }: TransactOptions,
): ReturnType<WorkspaceReader["stat"]> {
  const ms = Math.min(toMs(timeout ?? TIMEOUT), MAX_TIMER_MS);
  const over = new AbortController();
  const late = new MeshError("TIMEOUT", `A transaction: no answer within ${ms} ms.`);
  // In stored work, the command's own default timeout outlasts an outage of the brokers.
  const isPatient = timeout === undefined && currentWork().onWait.outlastsDelays;
  const timer = isPatient ? undefined : setTimeout(() => over.abort(late), ms);
  const stop = onAbort(signal, () => {
    const text = "A transaction: the caller gave up.";
    over.abort(canceledError(text, { cause: signal?.reason }));
  });
  try {
    return await raceSignal(reader.stat([]), over.signal);
  } finally {
    clearTimeout(timer);
    stop();
  }
}

function abortError({ reason }: AbortSignal): MeshError {
  if (isMeshError(reason)) return reason;
  return canceledError("The transaction was given up.", { cause: reason });
}

/** Wraps the conflict of a transaction's own commit, after which the transaction may be retried. */
class Refused extends Error {
  override readonly cause: MeshError;

  constructor(cause: MeshError) {
    super(cause.message);
    this.cause = cause;
  }
}
