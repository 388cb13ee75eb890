import { toMs, type Duration } from "@plexus/core";
import { describeDecision, inSeconds, simulate } from "@plexus/ops";
import { Command } from "commander";
import { countArgument, durationArgument, nameArgument } from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { print, printJson } from "../terminal/output.ts";
import { declaredPlan } from "./declared.ts";
import { recordedLoad, syntheticLoad } from "./scenario.ts";

interface SimulateOptions {
  readonly load?: string;
  readonly recorded?: string;
  readonly taskTime?: Duration;
  readonly slots?: number;
  readonly startTime: Duration;
  readonly json?: true;
}

/** `plexus autoscale simulate` */
export function simulateCommand(): Command {
  return new Command("simulate")
    .description("try a policy against synthetic or recorded tasks, without a broker")
    .argument("<agent>", "an entry of the mesh file", nameArgument)
    .argument("[mesh-file]", "default: mesh.ts of this project")
    .option("--load <steps>", 'tasks a second and for how long, such as "10:1m,80:2m,0:5m"')
    .option("--recorded <file>", "the output of `plexus autoscale --dry-run --json`")
    .option(
      "--task-time <duration>",
      "how long a task takes (default: as recorded, or 1s)",
      durationArgument,
    )
    .option(
      "--slots <n>",
      "tasks that a replica runs at once (default: as recorded, or 16)",
      countArgument,
    )
    .option("--start-time <duration>", "how long a replica takes to start", durationArgument, "2s")
    .option("--json", "machine-readable output")
    .action(run);
}

async function run(
  name: string,
  file: string | undefined,
  options: SimulateOptions,
): Promise<void> {
  const { load, recorded } = options;
  if ((load === undefined) === (recorded === undefined))
    throw new UsageError('Give either --load "10:1m,80:2m,0:5m" or --recorded <file>.');
  const { policies, budget } = (await declaredPlan(file, false)).plan;
  const policy = policies.get(name);
  if (!policy)
    throw new UsageError(`${name} has no policy. These have: ${[...policies.keys()].join(", ")}.`);
  const given = load === undefined ? await recordedLoad(recorded!, name) : syntheticLoad(load);
  const taskMs = Math.max(1, Math.round(toMs(options.taskTime ?? given.taskMs ?? "1s")));
  const slots = options.slots ?? given.slots ?? 16;
  const result = simulate(
    name,
    policy,
    { beginMs: Date.now(), ...given, taskMs, slots, startMs: toMs(options.startTime) },
    budget,
  );
  if (options.json) return printJson(result);
  const seconds = given.arrivals.length;
  print(
    `${seconds} s of ${load ? "synthetic" : "recorded"} load; a task takes ${inSeconds(taskMs)}, a replica has ${slots} slots.`,
  );
  for (const change of result.changes)
    print(`${String(change.second).padStart(6)} s  ${describeDecision(change)}`);
  print(
    `${result.ended} tasks ended, ${result.left} are left; wait p95 ${inSeconds(result.waitP95Ms)}.`,
  );
  print(
    `${result.replicaSeconds} replica-seconds; the peak of ${result.peak} all the time would take ${result.peak * seconds}.`,
  );
}
