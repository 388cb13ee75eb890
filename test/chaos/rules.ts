import { checkRow } from "../conformance/check.ts";
import type { RuleName } from "../conformance/kind.ts";
import { KINDS } from "../conformance/kinds.ts";
import { RULES } from "../conformance/rules.ts";
import type { Campaign } from "./campaign.ts";

const PATIENCE_MS = 180_000;

/** `--faults` chooses rows and kinds. A `--scale` below 1 runs the short form on one broker, and gives a cell that share of its time. */
export const ruleCampaign: Campaign = {
  summary: "every rule for accepted work, for every kind of work, on a secured cluster",
  faults: [...Object.keys(RULES), ...Object.keys(KINDS)],
  async run({ scale, faults = [], log }) {
    const form = { full: scale === 1, patienceMs: PATIENCE_MS * scale };
    const chosen = (table: object) => {
      const some = faults.filter((name) => name in table);
      return some.length > 0 ? some : undefined;
    };
    const usual = Object.entries(RULES).flatMap(([name, { long }]) =>
      form.full || !long ? name : [],
    );
    const failed: string[] = [];
    let checked = 0;
    for (const rule of chosen(RULES) ?? usual) {
      const began = Date.now();
      const full = form.full || rule === "election";
      const { cells, failures } = await checkRow(
        rule as RuleName,
        { ...form, full },
        chosen(KINDS),
      );
      const seconds = Math.round((Date.now() - began) / 1_000);
      log(
        [`${rule}: ${failures.length} of ${cells} fail (${seconds} s)`, ...failures].join("\n  "),
      );
      checked += cells;
      failed.push(...failures.map((line) => `${rule}/${line.split(":")[0]}`));
    }
    const lines = [`${failed.length} of ${checked} cells fail ${failed.join(" ")}`.trim()];
    return { ok: failed.length === 0, lines, figures: { checked, failed } };
  },
};
