import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { planSession } from "@plexus/trading";
import { build, buildBases } from "../../distribution/containers/images.ts";
import { tradingStack, until } from "../../distribution/containers/trading-stack.ts";
import { silent } from "../../support/mesh.ts";
import type { Campaign } from "../campaign.ts";
import { auditOf } from "./audit.ts";
import { faultsOf } from "./faults.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
const BAR = 0.999;
const SAMPLE_MS = 10_000;
/** The desk counts a signal a second after it was due, so a fault's cost shows a little later. */
const AFTERMATH_MS = 2_000;
const AUDITS = 6;

/** The trading example's Compose deployment under kills, a rolling deploy and a broker's loss. */
export const tradingCampaign: Campaign = {
  summary: "the trading mesh in containers for 30 minutes: the share of signals that are served",
  async run({ seed, scale, seconds = Math.ceil(1_800 * scale), log }) {
    const session = { rate: Number(process.env["TRADING_RATE"] ?? 500), seconds };
    const plan = planSession(session);
    const folder = join(ROOT, ".cache", "chaos", `trading-${Date.now()}`);
    mkdirSync(folder, { recursive: true });
    const record = (entry: object): void => {
      const line = JSON.stringify({ time: new Date(), ...entry });
      appendFileSync(join(folder, "record.jsonl"), `${line}\n`);
      log(line);
    };
    const errors: string[] = [];
    const failed = (error: unknown): undefined => {
      errors.push(String(error));
      record({ error: String(error) });
    };
    record({ ...session, seed, folder });

    const images = await buildBases();
    await build(images.plexus, ROOT, "deploy/Dockerfile", { BASE: images.base });
    await using stack = await tradingStack(images, session);
    await stack.up();
    let latest = { due: 0, served: 0, decided: 0, decisions: 0, decisionSeconds: 0 };
    /** A desk that does not answer ends no run: its next answer has the same totals. */
    const read = async () => (latest = await stack.figures().catch(() => latest));
    await until("the session has begun", async () => (await read()).due > 0);
    const beganMs = Date.now() - (latest.due / plan.rate + 1) * 1_000;
    const reach = (second: number) => sleep(Math.max(0, beganMs + second * 1_000 - Date.now()));
    const unserved = async () => (await read()).due - latest.served;

    const costs: Record<string, { times: number; unserved: number }> = {};
    {
      using _ = setInterval(() => void read().then(record), SAMPLE_MS);
      for (const fault of faultsOf(stack, seconds, seed)) {
        const { kind, target, at } = fault;
        await reach(at);
        const [before, fromMs] = [await unserved(), Date.now()];
        if (latest.due === plan.bars) failed(`The session ended before: ${kind}, ${target}`);
        else await fault.inflict().catch(failed);
        await sleep(AFTERMATH_MS);
        const cost = (await unserved()) - before;
        const total = (costs[kind] ??= { times: 0, unserved: 0 });
        total.times += 1;
        total.unserved += cost;
        const [second, tookMs] = [Math.round((fromMs - beganMs) / 1_000), Date.now() - fromMs];
        record({ kind, target, second, tookMs, unserved: cost });
      }
      await reach(seconds + 3);
    }
    const { due, served, decisions, decisionSeconds } = await read();
    const share = served / plan.bars;
    const meanMs = (1_000 * decisionSeconds) / decisions;
    const byFaults = Object.values(costs).reduce((sum, cost) => sum + cost.unserved, 0);
    const otherwise = plan.bars - served - byFaults;
    const figures = { ...session, due, served, share, meanMs, costs, otherwise };
    record(figures);

    const alerts = await stack
      .query('count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))')
      .then((series) => series.map(({ metric }) => metric["alertname"]), failed);
    const audit = await auditOrders(stack.servers, plan, record).catch(failed);
    record({ alerts, errors });
    await stack
      .compose("logs", "--no-color", "--timestamps", "--tail=100")
      .then((text) => appendFileSync(join(folder, "containers.log"), text), failed);

    const cost = (signals: number) => `${signals} signals (${(signals / plan.rate).toFixed(2)} s)`;
    const isWhole = audit?.isExact === true && !alerts?.includes("PlexusEventsLost");
    return {
      ok: share >= BAR && isWhole && errors.length === 0,
      lines: [
        `${served} of ${plan.bars} signals served: ${(100 * share).toFixed(3)} %`,
        `${plan.rate} signals a second for ${seconds} s, mean decision ${meanMs.toFixed(1)} ms`,
        ...Object.entries(costs).map(
          ([kind, total]) => `${kind}, ${total.times} times: ${cost(total.unserved)}`,
        ),
        `between the faults: ${cost(otherwise)}`,
        `orders: ${JSON.stringify(audit)}`,
        `alerts: ${JSON.stringify(alerts)}`,
        ...errors,
        `record: ${folder}`,
      ],
      figures: { ...figures, audit, alerts, errors },
    };
  },
};

/** Audits again while orders are missing, because the last ones may still be on their way. */
async function auditOrders(
  servers: string,
  plan: ReturnType<typeof planSession>,
  record: (entry: object) => void,
) {
  const audit = auditOf(plan);
  await using mesh = await connect({ servers, mesh: "trading", http: false, log: silent });
  for (let attempt = 1; ; attempt++) {
    const found = await audit(mesh);
    record(found);
    const isExact = found.lost + found.twice + found.unexpected === 0 && found.isSameLedger;
    if (found.lost === 0 || attempt === AUDITS) return { ...found, isExact };
    await sleep(SAMPLE_MS);
  }
}
