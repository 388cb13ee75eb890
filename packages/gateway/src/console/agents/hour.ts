import { ignoring } from "@plexus/core";
import { readLastHour, usageBucket } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";

const MINUTE_MS = 60_000;
const HOUR = 60;

/** The mesh's totals for each of the last 60 minutes, including the current minute. */
export async function lastHour(mesh: Mesh) {
  const [{ agents }, spent] = await Promise.all([
    mesh.agents.figures(undefined, { minutes: true }),
    readLastHour(usageBucket(mesh)).catch(ignoring("UNAUTHORIZED")),
  ]);
  const work = Map.groupBy(
    agents.flatMap(({ minutes = [] }) => minutes),
    ({ at }) => at,
  );
  const now = Math.floor(Date.now() / MINUTE_MS);
  const minutes = Array.from({ length: HOUR }, (_, index) => {
    const at = (now - HOUR + 1 + index) * MINUTE_MS;
    const sum = (of: "count" | "errors") =>
      (work.get(at) ?? []).reduce((all, one) => all + one[of], 0);
    const [nanoUsd, unpriced] = spent?.get(at) ?? [0, false];
    const cost = { usd: nanoUsd / 1e9, ...(unpriced && { unpriced }) };
    return { at, count: sum("count"), errors: sum("errors"), ...cost };
  });
  return { minutes, seesSpending: spent !== undefined };
}
