import { availableParallelism } from "node:os";
import { spawnNode } from "@plexus/testing";
import { SABOTAGES, untilDivergence, type explore } from "../sim/pbft/search.ts";
import type { Campaign } from "./campaign.ts";

const SCHEDULES = 100_000;

export const simulatedReplicas: Campaign = {
  summary: "100,000 simulated schedules of PBFT with twins, lies, partitions and restarts",
  async run({ seed, scale }) {
    const cores = Math.min(8, availableParallelism());
    const each = Math.ceil((SCHEDULES * scale) / cores);
    const shares = await Promise.all(
      Array.from({ length: cores }, async (_, core) => {
        await using explorer = spawnNode(new URL("agents/explorer.ts", import.meta.url), {
          args: [String(seed + core * each), String(each)],
        });
        return JSON.parse(await explorer.waitForLine("{", 3_600_000)) as ReturnType<typeof explore>;
      }),
    );
    const violations = shares.flatMap((share) => share.violations);
    const counts: Record<string, number> = {};
    for (const [what, times] of shares.flatMap((share) => Object.entries(share.counts)))
      counts[what] = (counts[what] ?? 0) + times;
    const found = SABOTAGES.map(
      ([name, sabotage]) => [name, untilDivergence(sabotage, seed, 10_000)] as const,
    );
    return {
      ok: violations.length === 0 && found.every(([, after]) => after !== undefined),
      lines: [
        `${each * cores} schedules: ${violations.length} violations (bar: 0 in ${SCHEDULES})`,
        ...violations.slice(0, 10),
        Object.entries(counts)
          .map(([what, times]) => `${what} ${times}`)
          .join(", "),
        ...found.map(
          ([name, after]) =>
            `${name}: ${after ? `a divergence after ${after} schedules` : "NOT FOUND"}`,
        ),
      ],
      figures: {
        schedules: each * cores,
        violations: violations.length,
        counts,
        found: Object.fromEntries(found),
      },
    };
  },
};
