import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { settledWithin } from "@plexus/core";
import { connect } from "@plexus/mesh";
import { seededRandom, spawnNode } from "@plexus/testing";
import { Clerk } from "../../distribution/containers/agents/contract.ts";
import type { CampaignOptions } from "../campaign.ts";
import { AGENTS, type Fleet } from "./fleets.ts";

const CLI = new URL("../../../packages/cli/dist/main.js", import.meta.url);
const [RATE, TASK_MS, SLOTS] = [16, 500, 16];
export const POLICY = { min: 0, max: 7, target: { wait: 1_000 }, stabilize: { down: "8s" } };
const STEPS = [
  [1, 8],
  [8, 28],
  [0, 16],
] as const;

/** Steps the load, with tasks at random times and of random lengths, and notes what happens. Times are from each step's start. */
export async function stepLoad(fleet: Fleet, { seed, log }: CampaignOptions) {
  const random = seededRandom(seed);
  await using stack = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), "plexus-autoscale-"));
  stack.defer(() => rm(folder, { recursive: true }));
  const file = join(folder, "mesh.mjs");
  const clerk = { module: join(AGENTS, "clerk.ts"), scale: POLICY };
  await writeFile(file, `export default ${JSON.stringify({ agents: { clerk } })}`);
  const mesh = stack.use(await connect({ servers: fleet.url, http: false }));
  const scaler = spawnNode(CLI, {
    args: ["autoscale", file, "--server", fleet.url, "--json", ...fleet.flags],
  });
  stack.defer(async () => void (await scaler.kill("SIGTERM")));
  await scaler.waitForLine('"leading":true', 60_000);

  let [alive, peak, submitted, right] = [0, 0, 0, 0];
  const directions: number[] = [];
  void (async () => {
    for await (const line of scaler.lines()) {
      const { event, from, to, reasons } = JSON.parse(line) as {
        event: string;
        from: number;
        to: number;
        reasons: string[];
      };
      if (event === "started") peak = Math.max(peak, ++alive);
      if (["stopped", "crashed", "ended"].includes(event)) alive--;
      if (event !== "decision") continue;
      log(`${from} → ${to}: ${reasons.join("; ")}`);
      if (to !== from && Math.sign(to - from) !== directions.at(-1))
        directions.push(Math.sign(to - from));
    }
  })();

  const results: Promise<unknown>[] = [];
  const steps = [];
  for (const [factor, seconds] of STEPS) {
    log(`load ${factor}×`);
    const [began, turnsBefore] = [performance.now(), Math.max(1, directions.length)];
    const now = (): number => performance.now() - began;
    // The fewest replicas that have more slots than the load fills.
    const target = factor && Math.floor((factor * RATE * TASK_MS) / 1_000 / SLOTS) + 1;
    const waits = Array.from({ length: seconds }, (): number[] => []);
    let reachedMs = Infinity;
    const submit = async (atMs: number, a: number, ms: number): Promise<void> => {
      const task = await mesh.submit(Clerk, "file", { a, b: 1, ms });
      if ((await task.result()).sum === a + 1) right++;
      waits[Math.floor(atMs / 1_000)]!.push(now() - atMs - ms);
    };
    const offer = async (): Promise<void> => {
      for (
        let atMs = 0;
        atMs < seconds * 1_000;
        atMs -= (Math.log(1 - random()) * 1_000) / (factor * RATE)
      ) {
        if (atMs > now()) await sleep(Math.max(1, atMs - now()));
        results.push(
          submit(atMs, submitted++, TASK_MS * (0.5 + random())).catch((error: Error) =>
            log(error.message),
          ),
        );
      }
    };
    const offered = factor > 0 ? offer() : undefined;
    while (now() < seconds * 1_000) {
      const existing = (await fleet.count?.()) ?? alive;
      peak = Math.max(peak, existing);
      if (target === 0 ? existing === 0 : mesh.agents(Clerk).length >= target)
        reachedMs = Math.min(reachedMs, now());
      if (target === 0 && existing === 0) break;
      await sleep(200);
    }
    await offered;
    steps.push({
      factor,
      target,
      reachedMs,
      waits,
      turns: Math.max(0, directions.length - turnsBefore),
    });
  }
  await settledWithin(Promise.all(results), 30_000);
  return { steps, peak, submitted, lost: submitted - right };
}
