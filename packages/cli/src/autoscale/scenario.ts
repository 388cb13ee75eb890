import { toMs, tryParseJson, type Duration } from "@plexus/core";
import type { Scenario } from "@plexus/ops";
import { z } from "zod";
import { assertFile, linesOf } from "../arguments/read-text.ts";
import { UsageError } from "../terminal/exit-codes.ts";

type Given = Partial<Scenario> & Pick<Scenario, "arrivals">;

const MAX_SECONDS = 2 * 86_400;
const TOO_LONG = "A simulation takes at most two days of load.";

/** Parses a load such as `10:30s,80:2m`: each step is tasks per second, and a duration. */
export function syntheticLoad(steps: string): Given {
  let total = 0;
  const arrivals = steps.split(",").flatMap((step) => {
    const [, rate, time] = /^(\d{1,7}(?:\.\d+)?):(\d+[smhd])$/.exec(step.trim()) ?? [];
    if (rate === undefined)
      throw new UsageError(
        '--load is tasks a second and for how long, such as "10:1m,80:2m,0:5m".',
      );
    const length = toMs(time as Duration) / 1_000;
    if ((total += length) > MAX_SECONDS) throw new UsageError(TOO_LONG);
    return Array.from({ length }, () => Number(rate));
  });
  return { arrivals };
}

const amount = z.number().min(0);
const Line = z.object({
  time: z.iso.datetime(),
  name: z.string(),
  loads: z
    .array(z.object({ backlog: amount, ended: amount, workMs: amount, slots: amount }))
    .min(1),
});

/** Reads the task arrivals of an entry's first agent from the output of `plexus autoscale --dry-run --json`. */
export async function recordedLoad(path: string, name: string): Promise<Given> {
  await assertFile(path).catch(({ message }: Error) => {
    throw new UsageError(`--recorded: ${message}`);
  });
  const arrivals: number[] = [];
  let beginMs: number | undefined;
  let [ended, workMs, slots, placed] = [0, 0, 0, 0];
  for await (const text of linesOf(path)) {
    const line = Line.safeParse(tryParseJson(text)).data; // the last line may be cut off
    if (line?.name !== name) continue;
    const load = line.loads[0]!;
    beginMs ??= Date.parse(line.time);
    ended += load.ended;
    workMs += load.workMs;
    slots = Math.round(load.slots) || slots;
    const seconds = Math.round((Date.parse(line.time) - beginMs) / 1_000) + 1;
    if (seconds > MAX_SECONDS) throw new UsageError(TOO_LONG);
    const rate = Math.max(0, ended + load.backlog - placed) / (seconds - arrivals.length);
    for (; arrivals.length < seconds; placed += rate) arrivals.push(rate);
  }
  if (beginMs === undefined)
    throw new UsageError(
      `${path} has no load of ${name}. Record some: plexus autoscale --dry-run --json > load.jsonl`,
    );
  return {
    arrivals,
    beginMs,
    ...(ended > 0 && { taskMs: workMs / ended }),
    ...(slots > 0 && { slots }),
  };
}
