import type { ReplayStep, UnaskedStep } from "@plexus/assistant";
import { toMeshError } from "@plexus/core";
import { UsageError } from "../terminal/exit-codes.ts";

export type Steps = AsyncGenerator<ReplayStep | UnaskedStep, void>;

export type Unasked = Pick<UnaskedStep, "is" | "why"> & { readonly missed?: boolean };

/** The parts that differ between the replay of an assistant and that of a listener. */
interface Replayer<Step, Trial> {
  readonly trials: { run(step: Step, round?: number): Promise<Trial> };
  readonly findings: {
    readonly noise: {
      confirm(again: (step: Step, round: number) => Promise<NoInfer<Trial>>): Promise<void>;
    };
    add(step: Step, trial: Trial, order: number): void;
    addUnasked(step: Unasked): void;
  };
}

/** Why a replay has ended before its last step. */
export type Stop = "cap" | "interrupted" | "errors";

/** After so many failures in a row, a model is taken to be down or misconfigured. */
const MAX_FAILURES = 20;

/** Replays steps, `concurrency` at a time. Calls that are under way always end before it returns or throws. */
export async function runSteps<Step extends { readonly is: "ready" }, Trial>(
  steps: AsyncGenerator<NoInfer<Step> | Unasked, void>,
  { trials, findings }: Replayer<Step, Trial>,
  concurrency: number,
  signal: AbortSignal,
): Promise<Stop | undefined> {
  let [taken, failures] = [0, 0];
  let stop: Stop | undefined;
  const fail = (error: unknown): void => {
    if (error instanceof UsageError) throw error;
    if (signal.aborted) return;
    const { code, message } = toMeshError(error);
    if (code === "BUDGET_EXCEEDED") return void (stop ??= "cap");
    findings.addUnasked({ is: "failed", why: message });
    if (++failures >= MAX_FAILURES) stop ??= "errors";
  };
  const replay = async (step: Step, order: number): Promise<void> => {
    findings.add(step, await trials.run(step), order);
    failures = 0;
  };
  const isOver = () => stop !== undefined || signal.aborted;
  const work = async (): Promise<void> => {
    try {
      while (!isOver()) {
        const order = taken++;
        const { done, value: step } = await steps.next();
        if (done || isOver()) return;
        if (step.is === "ready") await replay(step, order).catch(fail);
        else findings.addUnasked(step);
      }
    } catch (error) {
      stop ??= "errors";
      throw error;
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: concurrency }, work));
  await steps.return();
  if (!isOver()) await findings.noise.confirm((step, round) => trials.run(step, round)).catch(fail);
  if (signal.aborted) return "interrupted";
  for (const end of ends) if (end.status === "rejected") throw end.reason;
  return stop;
}
