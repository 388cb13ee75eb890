import { type ModelServer, type NodeProcess, spawnNode, startModelServer } from "@plexus/testing";
import {
  barsBefore,
  feedSchedule,
  lexiconScore,
  loadDataset,
  type RunPlan,
  simulate,
  type Simulation,
} from "@plexus/trading";
import { expect } from "vitest";
import { main, neutral } from "./cli.ts";

/** The beginning of the real data, and all of it: bars, months with headlines, and quarters. */
export const SOME_BARS = { bars: 600, months: 7, quarters: 9 };
export const ALL_BARS = { bars: 5_665, months: 54, quarters: 82 };

const dataset = loadDataset();

/** What one process computes for the bars of this run. */
export function expected(plan: Pick<RunPlan, "symbols" | "seed" | "bars">): Simulation {
  const { symbols, seed } = plan;
  const bars = barsBefore(feedSchedule(dataset, plan), plan.bars);
  return simulate({ dataset, symbols, seed, bars });
}

/** A model that scores headlines as the word list does. */
export async function startCalmModel(): Promise<ModelServer> {
  const model = await startModelServer();
  model.always(({ messages, schema }) => {
    if (schema === undefined) return { kind: "reply", text: "Calm." };
    const lines = messages.at(-1)!.text.split("\n");
    return { kind: "reply", json: { scores: lines.map(lexiconScore) } };
  });
  return model;
}

/** The variables that name this model. */
export function naming({ url }: ModelServer): Record<string, string> {
  return { PLEXUS_LLM_BASE_URL: url, PLEXUS_LLM_MODEL: "stub-model" };
}

/** The options with which the demo publishes so many of the real bars at this rate. */
export function realBars(bars: number, rate: number): string[] {
  return ["--symbols", "0", "--rate", String(rate), "--seconds", String(bars / rate)];
}

/** Starts `plexus demo --json ...args`. */
export function startDemo(args: readonly string[], env: Record<string, string> = {}): NodeProcess {
  return spawnNode(main, { args: ["demo", "--json", ...args], env: { ...neutral, ...env } });
}

/** What a demo reports when it has ended with this exit code. */
export async function resultOf<T>(run: NodeProcess, code = 0): Promise<T> {
  expect({ ...(await run.exited), stderr: run.stderr() }).toMatchObject({ code });
  return JSON.parse(await run.waitForLine(/^\{/)) as T;
}
