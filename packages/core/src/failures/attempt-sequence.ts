import { MeshError } from "../base/errors.ts";
import {
  concludeAttempt,
  type AttemptFailure,
  type AttemptObserver,
  type RunningAttempt,
  type WorkOutcome,
  type WorkStorage,
} from "./attempt-outcome.ts";
import { MAX_DEATHS, type Permit, type StoredWork } from "../resilience/deaths.ts";
import type { PastFailure } from "./history.ts";
import { postponement } from "./postponement.ts";
import { keeperOf, type ServiceTurn, type TurnKeeper } from "./turns.ts";
import { WorkEnd } from "../resilience/work-end.ts";
import { currentWork, type Work as RunningWork } from "../base/ambient/work.ts";

/** A gate lets the work pass (nothing), has disposed of it (`left`), or fails the attempt. */
export type GateResult = void | "left" | AttemptFailure;

/** One check before the handler. It returns a promise only if it has to wait. */
export type Gate<Work> = (work: Work) => GateResult | Promise<GateResult>;

/** The gates of one kind of work, in their order. */
export interface Gates<Work> {
  /** Find out whether this process has the work. They read no input, which may end a process. */
  readonly claim: readonly Gate<Work>[];
  /** Follow the admission, and get the input and the recorded effects. */
  readonly prepare: readonly Gate<Work>[];
}

type RunResult<Outcome> = Outcome | AttemptFailure | "left";
type Deaths = Pick<StoredWork, "deaths" | "limit">;

interface Quarantine<Count> {
  admit(count: Count): Permit | undefined;
}

/** One attempt at a task, an event, a stored command, a turn or a node, up to its outcome. */
interface ExecutedWork<Outcome, Count> {
  /** True once this process no longer has the work. The attempt then ends, and stores nothing. */
  readonly released?: boolean;
  /** The quarantine's permit. The sequence asks for it, and the kind of work ends it. */
  permit?: Permit | undefined;
  /** Undefined if deaths of processes do not count against the work. */
  deathCount(): Count | undefined;
  /** The failure after which the work runs again, if any. */
  lastFailure(): PastFailure | undefined;
  /** Calls the handler, with `attempt` as that of its scope. `work` is the record of the code around it. */
  run(attempt: RunningAttempt, work: RunningWork): RunResult<Outcome> | Promise<RunResult<Outcome>>;
}

/** An attempt whose outcome is stored by the process that executes it. */
export interface AttemptedWork<End = void>
  extends ExecutedWork<WorkOutcome, StoredWork>, WorkStorage<End | Promise<End>> {}

/** Executes an attempt, and then completes the work, postpones it or gives it up. */
export async function runAttempt<End, Work>(
  runtime: AttemptObserver & { readonly quarantine: Quarantine<StoredWork> },
  work: Work & AttemptedWork<End>,
  gates: Gates<Work>,
): Promise<End | undefined> {
  return executeAttempt(runtime.quarantine, work, gates, (outcome: WorkOutcome, workEnd) =>
    concludeAttempt(runtime, work, outcome, workEnd),
  );
}

/**
 * The sequence of an attempt: claim, admit, prepare, check its turn, run and conclude. It stays
 * synchronous until a step has to wait. The result is undefined if the work has left.
 */
export function executeAttempt<Work, Outcome extends object, Count extends Deaths, End>(
  quarantine: Quarantine<Count>,
  work: Work & ExecutedWork<Outcome, Count>,
  { claim, prepare }: Gates<Work>,
  conclude: (outcome: Outcome | AttemptFailure, workEnd: WorkEnd) => End | Promise<End>,
): End | undefined | Promise<End | undefined> {
  const workEnd = new WorkEnd();
  let last: PastFailure | undefined;
  let refusal: MeshError | undefined;
  const ask = async (keeper: TurnKeeper, turn: ServiceTurn): Promise<void> => {
    const { step } = turn;
    const error = await keeper.check(turn);
    if (error) refusal = step ? postponement(error, step.ms, step.subject) : error;
    else last = { ...last, turn: { ...turn, isGranted: true } };
  };
  const checkTurn = (): Promise<void> | undefined => {
    last = work.lastFailure();
    const turn = last?.turn;
    const keeper = turn && keeperOf(turn);
    return keeper && ask(keeper, turn);
  };
  const start = () => {
    const attempt = { permit: work.permit, workEnd, last, refusal };
    const around = currentWork();
    // Most work has never failed, and has no attempt around it to replace.
    if (!last && !around.attempt?.last) return work.run(attempt, around);
    const own = around.with({ attempt });
    return own.run(() => work.run(attempt, own));
  };
  const run = () => (work.permit ? work.permit.run(start) : start());
  const steps = [...claim, () => admit(quarantine, work), ...prepare, checkTurn, run];
  const proceed = (result: GateResult | Outcome): End | undefined | Promise<End | undefined> => {
    while (result !== "left" && !work.released) {
      if (result) return conclude(result, workEnd);
      const next: GateResult | Outcome | Promise<GateResult | Outcome> = steps.shift()!(work);
      if (next instanceof Promise) return next.then(proceed);
      result = next;
    }
    return undefined;
  };
  return proceed(undefined);
}

/** Fails work that has ended too many processes, and makes a suspect wait for its turn. */
function admit<Count extends Deaths>(
  quarantine: Quarantine<Count>,
  work: ExecutedWork<unknown, Count>,
): GateResult | Promise<void> {
  const count = work.deathCount();
  if (count === undefined) return undefined;
  const { deaths, limit = MAX_DEATHS } = count;
  if (deaths >= limit) {
    const text = `${deaths} processes have ended or fallen silent, one after the other, while they executed it.`;
    return { error: new MeshError("AGENT_LOST", text), final: true };
  }
  work.permit ??= quarantine.admit(count);
  return work.permit?.pending;
}
