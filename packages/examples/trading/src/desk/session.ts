import type { Mesh } from "@plexus/mesh";
import * as z from "zod";
import { withoutWaiting } from "../agents/live.ts";
import { recorded } from "../agents/recorded.ts";
import { nowMicros } from "../base/micros.ts";
import { agents, entities } from "../contracts/contracts.ts";
import { Commands } from "../contracts/desk-topics.ts";
import { Decided } from "../contracts/live-topics.ts";
import { planRun, type RunPlan } from "../contracts/run-plan.ts";
import { Availability } from "./availability.ts";

/** A session ends before its first events expire, because a restarted process needs them all. */
export const Session = z.object({
  rate: z.coerce.number().int().min(1).max(100_000),
  seconds: z.coerce.number().int().min(1).max(3_300),
});
type Session = z.infer<typeof Session>;

/** The time in which the processes subscribe and the analysts publish their first views. */
const OPENS_IN_US = 15_000_000;
/** Three brokers flush each write of a batch of orders, so batches are rarer than in the demo. */
const BATCH_EVERY_MS = 250;
const SETTLE_EVERY_MS = 250;

const METRICS = [
  ["due", "trading_signals_due_total", "Signals that were due over a second ago"],
  ["served", "trading_signals_served_total", "Signals that were decided within a second"],
  ["decided", "trading_signals_decided_total", "Signals on which every strategy has decided"],
  ["decisions", "trading_decisions_total", "Decisions of the strategies"],
  ["decisionSeconds", "trading_decision_seconds_total", "Time from due signals to decisions"],
] as const;

/** The plan of a deployment, in which all containers of a role have the same seat. */
export function planSession({ rate, seconds }: Session): RunPlan {
  // At most ten trading days a second, so that a strategy can keep the views of all months.
  const symbols = Math.max(10, Math.ceil(rate / 10));
  const plan = planRun({ symbols, seed: 1, rate, bars: rate * seconds, standbys: true });
  return { ...plan, batchEveryMs: BATCH_EVERY_MS };
}

/** Opens a deployment's session, unless one is stored, and serves its figures as metrics. */
export async function runSession(mesh: Mesh, session: Session): Promise<void> {
  const stored = (await recorded(mesh, Commands)).map(({ event }) => event);
  let prepare = stored.find((command) => command.kind === "prepare");
  let start = stored.find((command) => command.kind === "start");
  if (prepare === undefined) {
    const hosted = Object.values({ ...agents, ...entities });
    await Promise.all(hosted.map((one) => mesh.agents.waitFor(one, { timeout: "5m" })));
    prepare = { kind: "prepare", plan: planSession(session) };
    await mesh.publish(Commands, prepare);
  }
  if (start === undefined) {
    start = { kind: "start", startAt: nowMicros() + OPENS_IN_US };
    await mesh.publish(Commands, start);
  }

  const availability = new Availability(prepare.plan, start.startAt, nowMicros());
  await mesh.subscribe(
    Decided,
    ({ strategy, dueAts }) => {
      const now = nowMicros();
      for (const dueAt of dueAts) availability.decide(strategy, dueAt, now);
    },
    withoutWaiting(),
  );
  const cells = METRICS.map(
    ([total, name, help]) => [total, mesh.meter.counter(name, help, []).with({})] as const,
  );
  setInterval(() => {
    availability.settle(nowMicros());
    for (const [total, cell] of cells) cell.value = availability.totals[total];
  }, SETTLE_EVERY_MS);
}
