import {
  MAX_DEATHS,
  MeshError,
  WorkEnd,
  concludeAttempt,
  type AttemptFailure,
  type WorkOutcome,
  type Permit,
  type StoredWork,
  type WorkStorage,
  type RunningAttempt,
} from "@plexus/core";
import type { Runtime } from "../runtime.ts";

/** A gate lets the work pass (nothing), has disposed of it (`left`), or fails the attempt. */
export type GateResult = void | "left" | AttemptFailure;

/** One check before the handler. It returns a promise only if it has to wait. */
export type Gate<Work> = (work: Work) => GateResult | Promise<GateResult>;

/** One attempt at a task, an event or a stored command. */
export interface AttemptedWork<End = void> extends WorkStorage<End | Promise<End>> {
  /** True once this process no longer has the work. The attempt then ends, and stores nothing. */
  readonly released: boolean;
  /** The quarantine's permit. The sequence asks for it, and the kind of work ends it. */
  permit: Permit | undefined;
  /** Undefined if deaths of processes do not count against the work. */
  deathCount(): StoredWork | undefined;
  /** Calls the handler, with `attempt` as the `work` of its scope. */
  run(attempt: RunningAttempt): WorkOutcome | "left" | Promise<WorkOutcome | "left">;
}

/** The gates of one kind of work, in their order. */
export interface Gates<Work> {
  /** Find out whether this process has the work. They read no input, which may end a process. */
  readonly claim: readonly Gate<Work>[];
  /** Follow the admission, and get the input and the recorded effects. */
  readonly prepare: readonly Gate<Work>[];
}

/**
 * The sequence of every attempt: claim, admit, prepare, run, and then complete, postpone or give
 * up. It stays synchronous until a step has to wait. Resolves with undefined if the work has left.
 */
export async function runAttempt<End, Work>(
  runtime: Runtime,
  work: Work & AttemptedWork<End>,
  { claim, prepare }: Gates<Work>,
): Promise<End | undefined> {
  const workEnd = new WorkEnd();
  for (const step of [...claim, admit, ...prepare, run]) {
    if (work.released) break;
    const pending = step(work, runtime, workEnd);
    const result = pending instanceof Promise ? await pending : pending;
    if (result === "left" || work.released) break;
    if (result) return concludeAttempt(runtime, work, result, workEnd);
  }
  return undefined;
}

/** Fails work that has ended too many processes, and makes a suspect wait for its turn. */
function admit(work: AttemptedWork<unknown>, runtime: Runtime): GateResult | Promise<void> {
  const count = work.deathCount();
  if (count === undefined) return undefined;
  const { deaths, limit = MAX_DEATHS } = count;
  if (deaths >= limit) {
    const text = `${deaths} processes have ended or fallen silent, one after the other, while they executed it.`;
    return { error: new MeshError("AGENT_LOST", text), final: true };
  }
  work.permit ??= runtime.quarantine.admit(count);
  return work.permit.pending;
}

function run(
  work: AttemptedWork<unknown>,
  _: Runtime,
  workEnd: WorkEnd,
): ReturnType<AttemptedWork["run"]> {
  const { permit } = work;
  const start = () => work.run({ permit, workEnd });
  return permit ? permit.run(start) : start();
}
