import { seededRandom } from "@plexus/testing";
import type { Campaign } from "../campaign.ts";
import { STAGES } from "./shop.ts";
import { runTrial } from "./trial.ts";

const EXAMPLES = 5;

/** Backups of a working mesh, each of which is restored and run to its end. */
export const backupCampaign: Campaign = {
  summary: "20 backups under a load of all kinds of work, four of a cluster and four into one",
  async run({ seed, scale, log }) {
    const random = seededRandom(seed);
    const figures = { backups: Math.ceil(20 * scale), orders: 0, continued: 0, broken: 0 };
    const examples: string[] = [];
    for (let n = 1; n <= figures.backups; n++) {
      const from = n % 5 === 2 ? "cluster" : "single";
      const to = n % 5 === 3 ? "cluster" : "single";
      const { orders, continued, broken } = await runTrial(from, to, random);
      log(
        `${n}: ${from} to ${to}, ${orders} orders, ${continued} continued, ${broken.length} faults`,
      );
      figures.orders += orders;
      figures.continued += continued;
      figures.broken += broken.length;
      examples.push(...broken.slice(0, EXAMPLES).map((one) => `backup ${n}: ${one}`));
    }
    const lines = [
      `backups ${figures.backups} restored, with ${figures.orders} orders of ${STAGES.length} stages; ${figures.continued} orders were unfinished`,
      `faults  ${figures.broken} events, commands or writes missing or doubled`,
    ];
    return { ok: figures.broken === 0, lines: [...lines, ...examples], figures };
  },
};
