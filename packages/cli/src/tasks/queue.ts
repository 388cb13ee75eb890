import { MeshError } from "@plexus/core";
import { localUser } from "@plexus/local";
import { waitingWork, type Mesh } from "@plexus/mesh";
import { Command } from "commander";
import { subjectOf, targetArgument } from "../agents/halt.ts";
import { pauseLine, targetOf } from "../agents/halted.ts";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { note, paint, print, printJson, uptime } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { noteWaits } from "../terminal/waiting-work.ts";

interface PauseOptions extends MeshOptions {
  readonly all?: true;
  readonly reason?: string;
}

/** `plexus queue ls|pause|resume` */
export function queueCommand(): Command {
  return new Command("queue")
    .description("count, pause and resume the queues of tasks")
    .addCommand(
      meshCommand("ls", "show each agent's backlog, and the age of its oldest task")
        .alias("list")
        .inspectAction(list),
    )
    .addCommand(
      about("pause", "start no more tasks; running tasks and calls continue", pause).option(
        "--reason <text>",
        "shown with the pause",
      ),
    )
    .addCommand(about("resume", "end a pause", resume));
}

function about(verb: string, description: string, act: typeof pause): Command {
  return meshCommand(verb, description)
    .argument("[target]", "agent, or agent.capability", targetArgument)
    .option("--all", "all queues of the mesh")
    .action((target: string | undefined, options: PauseOptions) => {
      const subject = subjectOf(target, options);
      if (subject === undefined) throw new UsageError("Name an agent, agent.capability, or --all.");
      return withMesh(options, (mesh) => act(mesh, subject, options));
    });
}

async function list(mesh: Mesh, { json }: MeshOptions): Promise<void> {
  const queues = await mesh.queues.list();
  if (json) return printJson(queues);
  const rows = queues.map(({ agent, backlog, delayed, oldestMs, instances, pauses }) => [
    paint("bold", agent),
    String(backlog),
    backlog === 0 ? "-" : uptime(oldestMs / 1_000),
    String(delayed),
    String(instances),
    pauses.map(({ capability = "all" }) => capability).join(", ") || "-",
  ]);
  if (rows.length === 0) print(`No agent of mesh ${mesh.mesh} has a queue yet.`);
  else printTable(["AGENT", "BACKLOG", "OLDEST", "DELAYED", "INSTANCES", "PAUSED"], rows);
  for (const one of mesh.queues.pauses()) note(pauseLine(one));
  await noteWaits(waitingWork(mesh));
}

async function pause(mesh: Mesh, subject: string, { reason, json }: PauseOptions): Promise<void> {
  const paused = await mesh.queues.pause(subject, {
    by: mesh.principal?.name ?? localUser(),
    ...(reason && { reason }),
  });
  if (json) printJson({ paused });
  else print(pauseLine(paused));
}

async function resume(mesh: Mesh, subject: string, { json }: PauseOptions): Promise<void> {
  const resumed = await mesh.queues.resume(subject);
  const pauses = mesh.queues.pauses();
  if (resumed === undefined) {
    const text = `There is no pause of ${subject}. Paused: ${pauses.map(targetOf).join(", ") || "nothing"}.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  if (json) printJson({ resumed, pauses });
  else print(["The pause has ended.", ...pauses.map(pauseLine)].join("\n"));
}
