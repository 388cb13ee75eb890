import { connect } from "@plexus/mesh";
import { spawnNode, startBroker, startModelServer, type NodeProcess } from "@plexus/testing";
import type { Campaign } from "./campaign.ts";
import { Asker } from "./contract.ts";
import { quiet } from "./quiet.ts";
import { Quota, type QuotaPlan } from "./quota.ts";

/** How many tasks ask a provider that allows how much. */
export interface RateLimitPlan extends QuotaPlan {
  readonly seed: number;
  readonly tasks: number;
  readonly hosts: number;
}

export interface RateLimitReport {
  readonly completed: number;
  /** Tasks that failed or gave a wrong result, and what was said of them, by code. */
  readonly failed: Readonly<Record<string, number>>;
  readonly deadLetters: number;
  readonly refused: number;
  /** Share of the requests that were allowed while there was work. */
  readonly used: number;
  readonly seconds: number;
}

const SLOTS = 64;
const START_MS = 60_000;
const DEADLINE = "30m";
const LATENCY = { p50: 40, p99: 200 };
const LEAST_USED = 0.95;

const FULL = { tasks: 10_000, requests: 600, windowMs: 60_000, hosts: 4 };

export const rateLimitCampaign: Campaign = {
  summary: "10,000 tasks at a provider that allows 600 requests a minute, in bursts (17 minutes)",
  async run({ seed, scale, log }) {
    const tasks = Math.round(FULL.tasks * scale);
    const report = await runRateLimitCampaign({ ...FULL, seed, tasks }, log);
    const { completed, failed, deadLetters, refused, used, seconds } = report;
    return {
      ok: completed === tasks && deadLetters === 0 && used >= LEAST_USED,
      figures: { ...report, tasks },
      lines: [
        `tasks      ${tasks} submitted, ${completed} completed, ${deadLetters} dead letters ${JSON.stringify(failed)}`,
        `throughput ${(used * 100).toFixed(1)} % of what was allowed, in ${seconds.toFixed(1)} s`,
        `provider   refused ${refused} requests, the first half with Retry-After, the second without`,
      ],
    };
  },
};

/** Submits all tasks at once and waits for them. */
export async function runRateLimitCampaign(
  plan: RateLimitPlan,
  log: (line: string) => void,
): Promise<RateLimitReport> {
  const { seed, tasks, hosts } = plan;
  const quota = new Quota(plan);
  await using broker = await startBroker();
  await using provider = await startModelServer({ seed, latency: LATENCY });
  provider.always(() => quota.answer(quota.served < tasks / 2));
  const askers: NodeProcess[] = [];
  try {
    for (let i = 0; i < hosts; i++) {
      askers.push(
        spawnNode(new URL("./agents/asker.ts", import.meta.url), {
          args: [provider.url, String(SLOTS)],
          env: { PLEXUS_SERVERS: broker.url, PLEXUS_LOG_LEVEL: "silent" },
        }),
      );
    }
    await Promise.all(askers.map((asker) => asker.waitForLine("ready", START_MS)));
    await using mesh = await connect({ servers: broker.url, http: false, log: quiet });
    log(`${tasks} tasks on ${hosts} hosts`);
    const begun = performance.now();
    const failed: Record<string, number> = {};
    let completed = 0;
    const one = async (question: number): Promise<void> => {
      const task = await mesh.submit(Asker, "ask", { question }, { deadline: DEADLINE });
      const outcome = await task.result({ timeout: DEADLINE }).then(
        (answer) => (answer === question ? "" : "WRONG"),
        (error: unknown) => (error as { code?: string }).code ?? String(error),
      );
      if (outcome !== "") failed[outcome] = (failed[outcome] ?? 0) + 1;
      else if (++completed % Math.ceil(tasks / 10) === 0) log(`${completed} of ${tasks}`);
    };
    await Promise.all(Array.from({ length: tasks }, (_, question) => one(question)));
    const seconds = (performance.now() - begun) / 1_000;
    const letters = await mesh.tasks.deadLetters.list({ limit: tasks });
    const { served, refused, lapsed } = quota;
    const used = served / (served + lapsed);
    return { completed, failed, deadLetters: letters.length, refused, used, seconds };
  } finally {
    await Promise.all(askers.map((asker) => asker.kill()));
  }
}
