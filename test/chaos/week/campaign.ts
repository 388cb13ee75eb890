import type { Campaign } from "../campaign.ts";
import { runMixedOutage, simulateMixedOutage } from "./mixed-outage.ts";
import { runReleases } from "./releases.ts";
import { runRetention } from "./retention.ts";
import { runWeek } from "./run.ts";

/** The troubles of a week in production, for a program as a new user writes it. */
export const weekCampaign: Campaign = {
  summary:
    'the program of "An agent with tools" on 1,000 events: 429s, outages, kills, a restart and a deploy; then releases of changed code, and topics that fill',
  faults: ["releases", "retention"],
  async run({ seed, scale, faults, log }) {
    const has = (part: string) => faults?.includes(part) ?? true;
    const parts = [
      ...(has("releases") ? [await runReleases(Math.max(2, Math.ceil(100 * scale)), log)] : []),
      ...(has("retention") ? [await runRetention(Math.max(8_000, 60_000 * scale), log)] : []),
    ];
    const others = {
      lines: parts.flatMap(({ lines }) => lines),
      broken: parts.flatMap(({ broken }) => broken),
    };
    if (faults) {
      const { lines, broken } = others;
      return { ok: broken.length === 0, lines: [...lines, ...broken], figures: { others } };
    }
    const customers = Math.max(3, Math.ceil(125 * scale));
    const outageMs = Math.max(4_000, Math.round(600_000 * scale));
    const report = await runWeek({ seed, customers, outageMs }, log);
    const { refused } = report;
    const mixed = await runMixedOutage(seed, 100, Math.round(120_000 * scale));
    const simulated = simulateMixedOutage(seed, 100, 20 * 3_600_000);
    const bars = {
      "more than one of 100 events died in a mixed outage":
        Math.max(mixed.dead.fetch, mixed.dead.openai) <= 1,
      "an event was still open after a mixed outage": mixed.open === 0,
      "more than two of 100 events died in 20 simulated hours": simulated <= 2,
      "a bug took over 30 s to make its dead letters": mixed.bugMs < 30_000,
    };
    const missed = Object.entries(bars).flatMap(([miss, holds]) => (holds ? [] : [miss]));
    const broken = [...report.broken, ...missed, ...others.broken];
    const lines = [
      `tickets  ${report.events} of ${customers} customers, ${report.deadLetters} dead letters`,
      `refunds  ${report.approved} approved, ${report.refunds} made, ${report.repeatedRequests} requests repeated with their key`,
      `shop     ${refused[429]} answers with 429, ${refused[503]} with 503 in ${outageMs / 2_000} s`,
      `model    ${report.modelCalls} calls, ${report.repeatedModelCalls} repeated, ${refused.model} refused`,
      `mixed    of 100 events, ${mixed.dead.fetch} die with fetch, ${mixed.dead.openai} with OpenAI's client and ${simulated} in 20 simulated hours; a bug's within ${mixed.bugMs} ms`,
    ];
    return {
      ok: broken.length === 0,
      lines: [...lines, ...others.lines, ...broken.slice(0, 10)],
      figures: { ...report, mixed, simulated, others },
    };
  },
};
