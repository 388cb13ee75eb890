import { matchesCalmRun } from "@plexus/trading";
import { startTrading } from "../../support/trading-run.ts";
import { cpuSeconds } from "../processes.ts";
import { serve } from "../serve.ts";

const desk = {
  /** Runs the demo from a cold start. Its processes inherit this one's build. */
  async run(servers: string, brokerPid: number, load: { rate: number; seconds: number }) {
    await using run = await startTrading(servers, load);
    const pids = [process.pid, brokerPid, ...run.desk.progress().seats.map(({ pid }) => pid)];
    const usedSeconds = (): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
    const [usedBefore, startedMs] = [usedSeconds(), performance.now()];
    await run.until(({ elapsedMs }) => elapsedMs >= load.seconds * 1_000);
    const share = (usedSeconds() - usedBefore) / ((performance.now() - startedMs) / 1_000);
    const outcome = await run.outcome;
    const { latency, signalsPerSecond, lost, duplicates } = outcome;
    const isRight = outcome.error === undefined && matchesCalmRun(outcome);
    const faults = lost + duplicates + (isRight ? 0 : 1);
    return { cpuPercent: share * 100, latency, signalsPerSecond, faults };
  },
};

export type TradingDesk = typeof desk;
serve(desk);
