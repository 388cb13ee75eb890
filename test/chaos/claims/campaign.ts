import type { Campaign } from "../campaign.ts";
import { runClaims } from "./run.ts";

/** Several agents and a person on each case, judged at a real PostgreSQL and a stand-in bank. */
export const claimCampaign: Campaign = {
  summary:
    'the program of "Agents that work on one case" on 200 claims: kills, withdrawals and an absent decider',
  async run({ seed, scale, log }) {
    const claims = Math.max(18, 2 * Math.round(100 * scale));
    const timeoutMs = Math.max(3_000, Math.round(20_000 * scale));
    const kills = Math.round(8 * scale);
    const report = await runClaims({ seed, claims, timeoutMs, kills }, log);
    const { paid, withdrawn, refused, opinions, broken } = report;
    const lines = [
      `claims    ${claims}: ${paid} paid, ${withdrawn} withdrawn, ${refused} refused; ${report.copies} copies of outbox rows were published`,
      `races     ${report.races} withdrawals met an approval, and ${report.racesWithdrawn} of them won`,
      `opinions  ${opinions.punctual} punctual, ${opinions.late} late; ${opinions.outwaited} waited past their timeout for the decider`,
      `faults    ${kills + 2} kills and an outage of PostgreSQL; the decider was away for ${Math.round(report.awayMs / 1_000)} s, with a timeout of ${timeoutMs / 1_000} s`,
      `repeats   ${report.repeatedTransfers} transfers repeated with their key; ${report.modelCalls} model calls`,
    ];
    return { ok: broken.length === 0, lines: [...lines, ...broken.slice(0, 10)], figures: report };
  },
};
