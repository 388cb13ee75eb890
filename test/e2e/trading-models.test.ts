import { startModelServer } from "@plexus/testing";
import {
  Desk,
  matchesCalmRun,
  type Note,
  type Outcome,
  planRun,
  Role,
  type RunPlan,
  takeSeat,
} from "@plexus/trading";
import { afterEach, expect, test, vi } from "vitest";
import { Commentary } from "../../packages/examples/trading/src/contracts/topics.ts";
import { LlmFaults } from "../../packages/examples/trading/src/demo/llm-faults.ts";
import { reportJson } from "../../packages/examples/trading/src/demo/report.ts";
import { plexus } from "../support/cli.ts";
import { useMeshes } from "../support/mesh.ts";
import { sized } from "../support/size.ts";
import { ALL_BARS, expected, naming, SOME_BARS, startCalmModel } from "../support/trading.ts";

// The roles share this process. trading.test.ts has the demo ask a model that works, and one that fails.

const meshes = useMeshes();

afterEach(() => void vi.unstubAllEnvs());

/** Runs the desk with all roles, whose environment has these variables, and `meanwhile` beside it. */
async function trade(
  plan: RunPlan,
  env: Readonly<Record<string, string>>,
  meanwhile?: (desk: Desk, stop: () => void) => Promise<void>,
): Promise<Outcome> {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  const { promise: failed, reject: fail } = Promise.withResolvers<never>();
  failed.catch(() => undefined); // unless the desk hears of it
  await using stack = new AsyncDisposableStack();
  const desk = stack.use(await Desk.open(await meshes.join(), plan));
  for (const role of Role.options) {
    stack.use(await takeSeat(await meshes.join(), { role, index: 0, of: 1 }, fail));
  }
  const stop = new AbortController();
  const [outcome] = await Promise.all([
    desk.run(stop.signal, failed),
    meanwhile?.(desk, () => stop.abort()).catch(fail),
  ]);
  return outcome;
}

/** How often each error code was the reason to go on without the model. */
function reasonsOf(outcome: Outcome): Record<string, number> {
  return reportJson(outcome, "", {})["degraded"] as Record<string, number>;
}

test("a model that works is asked once for each month and quarter", async () => {
  const { bars, months, quarters } = sized(SOME_BARS, ALL_BARS);
  await using model = await startCalmModel();
  const plan = planRun({ symbols: 0, seed: 1, rate: 3_000, bars, modelWithinMs: 30_000 });
  expect(await trade(plan, naming(model))).toMatchObject({
    read: { model: months, lexicon: 0 },
    written: { model: quarters, template: 0 },
    closing: expected(plan).closing,
  });
  expect(model.count).toBe(months + quarters);
});

test("with a model that fails and is out for a while decisions keep flowing, degraded and counted, and it is used again by itself", async () => {
  // Bars for nearly two minutes; the run is stopped when all has happened.
  const plan = planRun({ symbols: 0, seed: 1, rate: 50, bars: 5_665, modelWithinMs: 5_000 });
  await using faults = await LlmFaults.start(plan.seed);
  const reader = await meshes.join();
  const outcome = await trade(plan, faults.env, async (desk, stop) => {
    const written: Note["mode"][] = [];
    const said: string[] = [];
    let share = 0;
    const progress = () => ({
      ...desk.progress(),
      elapsedMs: (share * plan.bars * 1_000) / plan.rate,
    });
    faults.follow({ plan, progress, say: (line) => said.push(line) });
    const until = async (mode: Note["mode"]): Promise<void> => {
      await using _ = await reader.subscribe(Commentary, (event) => {
        if (event.kind === "note") written.push(event.note.mode);
      });
      await expect.poll(() => written.splice(0), { timeout: 60_000 }).toContain(mode);
    };
    await until("model");
    share = 0.5;
    await expect.poll(() => said.at(-1)).toContain("the stub model is out");
    await until("template");
    share = 0.7;
    await expect.poll(() => said.at(-1)).toContain("the stub model is back");
    await until("model");
    stop();
  });
  const { lost, read, written, degraded } = outcome;
  expect({ lost, ledgerMatches: matchesCalmRun(outcome) }).toEqual({
    lost: 0,
    ledgerMatches: true,
  });
  const reasons = Object.values(reasonsOf(outcome)).reduce((sum, times) => sum + times, 0);
  expect([reasons, degraded]).toEqual([read.lexicon + written.template, reasons]);
  expect(reportJson(outcome, "", {})).toMatchObject({ stopped: true });
  expect(faults.trial(outcome).recoveredMs).not.toBeNull();
}, 240_000);

test("a model that is named and never answers is told of, and the trades are those of the word list", async () => {
  const { bars, months, quarters } = sized(SOME_BARS, ALL_BARS);
  await using model = await startModelServer();
  model.always({ kind: "reset" });
  const plan = planRun({ symbols: 0, seed: 1, rate: 2_000, bars, modelWithinMs: 10_000 });
  const outcome = await trade(plan, { PLEXUS_LLM_BASE_URL: model.url, PLEXUS_LLM_MODEL: "nobody" });
  expect(outcome).toMatchObject({
    read: { model: 0, lexicon: months },
    written: { model: 0, template: quarters },
    closing: expected(plan).closing,
  });
  expect(reasonsOf(outcome)).toMatchObject({ MODEL_FAILED: expect.any(Number) });
});

test("a model that the environment names by half is refused before anything starts", async () => {
  const env = { PLEXUS_LLM_MODEL: "some-model" };
  expect(await plexus(["demo", "--symbols", "0"], { env })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining("PLEXUS_LLM_BASE_URL is not set"),
  });
});
