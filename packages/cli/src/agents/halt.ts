import { MeshError, closest, isToken } from "@plexus/core";
import { localUser } from "@plexus/local";
import type { Halt, Mesh } from "@plexus/mesh";
import { InvalidArgumentError, type Command } from "commander";
import { UsageError } from "../terminal/exit-codes.ts";
import { haltLine, targetOf } from "./halted.ts";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";

interface TargetOptions extends MeshOptions {
  readonly all?: true;
}

interface HaltOptions extends TargetOptions {
  readonly reason?: string;
  readonly finish?: true;
}

const EVERYTHING = "*";

/** `plexus halt` */
export function haltCommand(): Command {
  return meshCommand("halt", "stop an agent, one capability or everything, or list the halts")
    .argument("[target]", "agent, or agent.capability", targetArgument)
    .option("--all", "everything in the mesh")
    .option("--reason <text>", "the reason that refused callers are given")
    .option("--finish", "let running work finish instead of canceling it")
    .addHelpText(
      "after",
      `
Calls are refused with HALTED. Tasks are kept, and run after \`plexus resume\`. A halt also holds for processes that join
later, and after a restart of the broker.`,
    )
    .action(async (target: string | undefined, options: HaltOptions) => {
      const subject = subjectOf(target, options);
      if (subject === undefined && (options.finish || options.reason !== undefined)) {
        throw new UsageError("Name what to halt: an agent, agent.capability, or --all.");
      }
      await withMesh(options, async (mesh) => {
        if (subject === undefined) list(mesh, options);
        else await halt(mesh, subject, options);
      });
    });
}

/** `plexus resume` */
export function resumeCommand(): Command {
  return meshCommand("resume", "end a halt, so that the waiting work runs")
    .argument("[target]", "as it was halted: agent, or agent.capability", targetArgument)
    .option("--all", "end the halt of everything; halts of single agents stay")
    .action(async (target: string | undefined, options: TargetOptions) => {
      const subject = subjectOf(target, options);
      if (subject === undefined) {
        throw new UsageError("Name what to resume, as `plexus halt` lists it, or --all.");
      }
      await withMesh(options, (mesh) => resume(mesh, subject, options));
    });
}

async function halt(mesh: Mesh, subject: string, options: HaltOptions): Promise<void> {
  const { reason, finish = false, json } = options;
  const halted = await mesh.halt(subject, {
    finish,
    by: mesh.principal?.name ?? localUser(),
    ...(reason === undefined ? {} : { reason }),
  });
  const { agent, capability } = halted;
  const concerned = mesh
    .agents(agent)
    .filter(({ capabilities }) => capability === undefined || capabilities.includes(capability));
  const deaf = concerned.filter(({ obeysHalts }) => !obeysHalts);
  const nearest = concerned.length === 0 ? nearestTo(mesh, halted) : undefined;
  if (json) {
    const ignoredBy = deaf.map(({ instance }) => instance);
    printJson({ ...halted, instances: concerned.length, ignoredBy, nearest });
    return;
  }
  print(haltLine(halted));
  if (concerned.length === 0 && agent !== undefined) {
    const hint = nearest === undefined ? "" : ` Did you mean ${nearest}?`;
    note(`No process hosts ${subject} now; it is halted when one does.${hint}`);
  }
  for (const { instance, host, pid } of deaf) {
    note(
      `${instance} (${oneLine(host)}, pid ${pid}) does not obey halts, and continues. Stop its process.`,
    );
  }
  print(`End the halt with: plexus resume ${targetOf(halted)}`);
}

async function resume(mesh: Mesh, subject: string, { json }: TargetOptions): Promise<void> {
  const resumed = await mesh.resume(subject);
  const left = mesh.halts();
  if (resumed === undefined) throw notHalted(subject, left);
  if (json) {
    printJson({ resumed, halts: left });
    return;
  }
  print(`The halt of ${subject === EVERYTHING ? "everything" : subject} has ended.`);
  for (const one of left) print(`Still: ${haltLine(one)}`);
}

function list(mesh: Mesh, { json }: MeshOptions): void {
  const halts = mesh.halts();
  if (json) printJson(halts);
  else if (halts.length === 0) print(`Nothing is halted in mesh ${mesh.mesh}.`);
  else for (const one of halts) print(haltLine(one));
}

/** Suggests a hosted name that is close to the target of a halt which no process hosts. */
function nearestTo(mesh: Mesh, { agent, capability }: Halt): string | undefined {
  if (agent === undefined) return undefined;
  const names = mesh
    .agents()
    .flatMap((one) =>
      capability === undefined
        ? [one.agent]
        : one.capabilities.map((offered) => `${one.agent}.${offered}`),
    );
  if (names.includes(`workflow-${agent}`)) return `workflow-${agent}`;
  return closest(capability === undefined ? agent : `${agent}.${capability}`, names);
}

function notHalted(subject: string, left: readonly Halt[]): MeshError {
  const what = subject === EVERYTHING ? "everything" : subject;
  const names = left.map((one) => `plexus resume ${targetOf(one)}`);
  const others =
    names.length === 0
      ? "Nothing is halted."
      : `To end the current halts, run: ${names.join(", ")}.`;
  return new MeshError("INVALID_INPUT", `There is no halt of ${what}. ${others}`);
}

export function subjectOf(target: string | undefined, { all }: TargetOptions): string | undefined {
  if (all && target !== undefined) throw new UsageError(`Name ${target} or --all, not both.`);
  return all ? EVERYTHING : target;
}

export function targetArgument(text: string): string {
  const parts = text.split(".");
  if (parts.length <= 2 && parts.every(isToken)) return text;
  throw new InvalidArgumentError("Use agent or agent.capability.");
}
