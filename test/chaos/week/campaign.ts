import type { Campaign } from "../campaign.ts";
import { runWeek } from "./run.ts";

/** The troubles of a week in production, for a program as a new user writes it. */
export const weekCampaign: Campaign = {
  summary:
    'the program of "An agent with tools" on 1,000 events: 429s, outages, kills, a restart and a deploy',
  async run({ seed, scale, log }) {
    const customers = Math.max(3, Math.ceil(125 * scale));
    const outageMs = Math.max(4_000, Math.round(600_000 * scale));
    const report = await runWeek({ seed, customers, outageMs }, log);
    const { refused, broken } = report;
    const lines = [
      `tickets  ${report.events} of ${customers} customers, ${report.deadLetters} dead letters`,
      `refunds  ${report.approved} approved, ${report.refunds} made, ${report.repeatedRequests} requests repeated with their key`,
      `shop     ${refused[429]} answers with 429, ${refused[503]} with 503 in ${outageMs / 2_000} s`,
      `model    ${report.modelCalls} calls, ${report.repeatedModelCalls} repeated, ${refused.model} refused`,
    ];
    return { ok: broken.length === 0, lines: [...lines, ...broken.slice(0, 10)], figures: report };
  },
};
