import { buildLatestDemo } from "../upgrade/support/releases.ts";
import { HEADROOM } from "./headroom/figures.ts";
import { Remote } from "./remote.ts";
import type { TradingDesk } from "./roles/trading-desk.ts";
import type { Bench, Measurement, Site } from "./rounds.ts";

const { cpu: CPU, decision: DECISION, order: ORDER, saturation: SATURATION } = HEADROOM;
const ANSWER = "mean order, from its submission until its answer";
const FAULTS = "lost, doubled, or a wrong ledger";

type Turn = `${"today" | "previous"}${"" | ", flooded"}`;

/** Cold runs of the trading demo at its target rate and at saturation, beside the latest release. */
export const headroom: Bench<Turn> = {
  contenders: ["today", "previous", "today, flooded", "previous, flooded"],
  legend: {
    today: "the trading demo at 10,000 signals/s for 20 s, from a cold start",
    previous: "the last release in test/upgrade/support/releases.ts",
    "today, flooded": "500,000 signals as fast as the demo takes them, from a cold start",
  },
  rounds: { full: 5, quick: 1 },
  firstRounds: { previous: 3, "today, flooded": 3, "previous, flooded": 3 },
  bars: [
    { name: `${CPU}, % of a core`, is: "at most", bar: 130, of: (value) => value("today", CPU) },
    {
      name: `${DECISION} in ms, every round`,
      is: "at most",
      bar: 50,
      everyRound: true,
      of: (value) => value("today", DECISION),
    },
    {
      name: `${ORDER} ÷ the previous release`,
      is: "at most",
      bar: 2,
      of: (value) => value("today", ORDER) / value("previous", ORDER),
    },
    {
      name: `${SATURATION} ÷ the previous release`,
      is: "at least",
      bar: 1.25,
      of: (value) => value("today, flooded", SATURATION) / value("previous, flooded", SATURATION),
    },
    ...(["today", "today, flooded"] as const).map((turn) => ({
      name: `${FAULTS}: ${turn}, every round`,
      is: "at most" as const,
      bar: 0,
      everyRound: true,
      of: (value: (turn: Turn, name: string) => number) => value(turn, FAULTS),
    })),
  ],
  sample,
};

async function sample(turn: Turn, { servers, brokerPid, quick }: Site): Promise<Measurement[]> {
  const release = turn.startsWith("previous") ? await buildLatestDemo() : undefined;
  await using desk = Remote.start<TradingDesk>("trading-desk", { release });
  const isFlooded = turn.endsWith("flooded");
  const [rate, seconds] = isFlooded ? [200_000, 2.5] : [10_000, 20];
  const load = { rate, seconds: quick ? seconds / 2 : seconds };
  const run = await desk.ask("run", servers, brokerPid, load);
  const faults = { name: FAULTS, unit: "", value: run.faults };
  if (isFlooded) return [{ name: SATURATION, unit: "1/s", value: run.signalsPerSecond }, faults];
  const mean = (name: string, hop: string) => ({ name, unit: "ms", value: run.latency[hop]!.mean });
  return [
    { name: CPU, unit: "%", value: run.cpuPercent },
    mean(DECISION, "decision"),
    mean(ORDER, "booked"),
    mean(ANSWER, "answers"),
    faults,
  ];
}
