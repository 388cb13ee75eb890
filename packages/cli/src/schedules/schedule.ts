import { localUser } from "@plexus/local";
import { frontOf, type Mesh, type Schedule } from "@plexus/mesh";
import { Command } from "commander";
import {
  joinAsService,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { print, printJson } from "../terminal/output.ts";
import { setCommand } from "./set.ts";
import { printSchedule, printSchedules } from "./view.ts";

const MAX_LOOKED_UP = 200;

/** `plexus schedule set|ls|show|pause|resume|trigger|rm|serve` */
export function scheduleCommand(): Command {
  return new Command("schedule")
    .description("begin tasks and runs at set times")
    .addCommand(setCommand())
    .addCommand(
      meshCommand("ls", "list the schedules, and what is wrong with them")
        .alias("list")
        .inspectAction(async (mesh, options: MeshOptions, signal: AbortSignal) => {
          const all = await mesh.schedules.list({ signal });
          const told = all.map(async (one, at) =>
            at < MAX_LOOKED_UP ? withFailure(mesh, one) : one,
          );
          (options.json ? printJson : printSchedules)(await Promise.all(told));
        }),
    )
    .addCommand(
      about(
        "show",
        "show its next ten times, and its last ten",
        async (mesh, name) => withFailure(mesh, await mesh.schedules.get(name)),
        printSchedule,
      ),
    )
    .addCommand(
      about(
        "pause",
        "fire no more until it is resumed",
        (mesh, name) => mesh.schedules.pause(name, { by: mesh.principal?.name ?? localUser() }),
        ({ name }) => print(`Paused. Resume it with: plexus schedule resume ${name}`),
      ),
    )
    .addCommand(
      about(
        "resume",
        "resume it, from its next planned time",
        (mesh, name) => mesh.schedules.resume(name),
        printSchedule,
      ),
    )
    .addCommand(
      about(
        "trigger",
        "fire once now, and print the task or thread",
        async (mesh, name) => ({ id: await mesh.schedules.trigger(name) }),
        ({ id }) => print(id),
      ),
    )
    .addCommand(
      about("rm", "remove it; tasks and runs that it has begun continue", remove, ({ removed }) =>
        print(`Removed ${removed}.`),
      ).alias("remove"),
    )
    .addCommand(
      meshCommand("serve", "also fire the schedules of agents without a host, until Ctrl-C").action(
        serve,
      ),
    );
}

/** Builds a subcommand that takes one schedule's name as its argument. */
function about<T>(
  verb: string,
  description: string,
  act: (mesh: Mesh, name: string) => Promise<T>,
  show: (result: T) => void,
): Command {
  return meshCommand(verb, description)
    .argument("<name>", "name of the schedule", nameArgument)
    .inspectAction(async (mesh, name: string, options: MeshOptions) =>
      (options.json ? printJson : show)(await act(mesh, name)),
    );
}

/** Adds the failure of a schedule's last task as its `problem`. The schedule itself knows only that the task was stored. */
async function withFailure(mesh: Mesh, schedule: Schedule): Promise<Schedule> {
  const id = schedule.history.find((one) => one.id)?.id;
  if (id === undefined || schedule.problem || "graph" in schedule.target) return schedule;
  const { state, error } = (await mesh.tasks.report(id).catch(() => undefined)) ?? {};
  if (!error || (state !== "failed" && state !== "rejected")) return schedule;
  return {
    ...schedule,
    problem: `Its last task has failed with ${error.code}. See: plexus why ${id}`,
  };
}

async function remove({ schedules }: Mesh, name: string): Promise<{ removed: string }> {
  await schedules.get(name); // a misspelt name is an error
  await schedules.remove(name);
  return { removed: name };
}

async function serve(options: MeshOptions): Promise<void> {
  await using mesh = await joinAsService("scheduler", options);
  await interruptible(async (signal) => {
    const { length: schedules } = await mesh.schedules.list({ signal });
    await using _ = mesh.schedules.serve();
    const metrics = await frontOf(mesh).serveMetrics();
    if (options.json) printJson({ mesh: mesh.mesh, schedules, metrics });
    else print(`Serving the schedules of mesh ${mesh.mesh}, now ${schedules}. Ctrl-C ends it.`);
    await fired(signal);
  });
}
