import { MeshError, parseShare } from "@plexus/core";
import { localUser } from "@plexus/local";
import type { CanaryStatus, Mesh } from "@plexus/mesh";
import { Command, InvalidArgumentError } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";

/** `plexus agents canary ls|set|end` */
export function canaryCommand(): Command {
  return new Command("canary")
    .description("give a version of an agent a share of the work")
    .addCommand(
      meshCommand("ls", "list the versions that have a share").alias("list").inspectAction(list),
    )
    .addCommand(
      meshCommand("set", "set the share, in all processes; 0% takes the work back")
        .argument("<agent>", "its name", nameArgument)
        .argument("<version>", "as `plexus agents ls` shows it")
        .argument("<share>", "such as 5% or 0.05", shareArgument)
        .addHelpText("after", "\n`plexus agents stats <agent>` compares the versions.")
        .meshAction(
          async (mesh, agent: string, version: string, share: number, options: MeshOptions) => {
            const by = mesh.principal?.name ?? localUser();
            const canary = await mesh.canaries.set(agent, { version, share, by });
            if (options.json) printJson({ canary });
            else print(canaryLine(canary));
          },
        ),
    )
    .addCommand(
      meshCommand("end", "remove the share that was set; the version keeps working")
        .argument("<agent>", "its name", nameArgument)
        .meshAction(end),
    );
}

/** Describes a canary's share of the work, and whether the share has an effect. */
export function canaryLine(canary: CanaryStatus): string {
  const { agent, version, share, by, instances, others } = canary;
  const percent = Number((share * 100).toPrecision(12));
  const who = by === undefined ? "as its instances ask" : `set by ${oneLine(by)}`;
  let effect = `It has ${instances} of ${instances + others} instances.`;
  if (instances === 0) effect = "It has no instance.";
  else if (canary.ignored) effect = "Its hosts ignore the share.";
  else if (others === 0) effect = "No other version runs, so it gets all work.";
  return `${agent} ${oneLine(version)} has a share of ${percent}%, ${who}. ${effect}`;
}

function shareArgument(text: string): number {
  const share = parseShare(text);
  if (share !== undefined) return share;
  throw new InvalidArgumentError("Give a share from 0% to 100%, such as 5% or 0.05.");
}

function list(mesh: Mesh, { json }: MeshOptions): void {
  const canaries = mesh.canaries.list();
  if (json) printJson(canaries);
  else print(canaries.map(canaryLine).join("\n") || `No agent of mesh ${mesh.mesh} has a canary.`);
}

async function end(mesh: Mesh, agent: string, { json }: MeshOptions): Promise<void> {
  const ended = await mesh.canaries.end(agent);
  const left = mesh.canaries.list().find((one) => one.agent === agent);
  if (ended === undefined) {
    const hint = left ? ` ${canaryLine(left)} \`plexus agents canary set\` overrides that.` : "";
    throw new MeshError("INVALID_INPUT", `No share was set for ${agent}.${hint}`);
  }
  if (json) return printJson({ ended });
  print(`The share that was set for ${agent} ${oneLine(ended.version)} has ended.`);
  if (left) note(canaryLine(left));
  else if (ended.instances > 0 && ended.others > 0)
    note("Its instances now get work like those of the other versions.");
}
