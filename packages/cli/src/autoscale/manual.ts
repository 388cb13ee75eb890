import { MeshError, didYouMean, toMs, type Duration } from "@plexus/core";
import { localUser } from "@plexus/local";
import type { Mesh } from "@plexus/mesh";
import { Records, describePin, describeDecision } from "@plexus/ops";
import { InvalidArgumentError, type Command } from "commander";
import {
  durationArgument,
  meshCommand,
  nameArgument,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { UsageError } from "../terminal/exit-codes.ts";
import { ago, note, oneLine, print, printJson, shorten } from "../terminal/output.ts";

interface PinOptions extends MeshOptions {
  readonly for?: Duration;
  readonly reason?: string;
}

const SILENT_MS = 45_000;
const SILENT = "plexus: no autoscaler seems to run. `plexus autoscale` starts one.";

export function statusCommand(): Command {
  return meshCommand(
    "status",
    "show the leader's last decisions, with their reasons",
  ).inspectAction(async (mesh, options: MeshOptions) => {
    const status = await new Records(mesh).status();
    if (options.json) return printJson(status ?? { decisions: [] });
    if (!status || Date.now() - status.atMs > SILENT_MS) note(SILENT);
    if (status) print(oneLine(`Decided ${ago(status.atMs)} by ${status.leader}:`));
    for (const decision of status?.decisions ?? []) print(oneLine(describeDecision(decision)));
  });
}

export function pinCommand(): Command {
  return meshCommand("pin", "set the replicas by hand, whatever policy and budget say")
    .argument("<agent>", "an entry of the mesh file", nameArgument)
    .argument("<replicas>", "0 to 9999", (text) => {
      if (!/^\d{1,4}$/.test(text)) throw new InvalidArgumentError("Use 0 to 9999.");
      return Number(text);
    })
    .option("--for <duration>", "default: until it is released", durationArgument)
    .option("--reason <text>", "shown with the pin")
    .meshAction(pin);
}

/** Throws if the leading autoscaler does not scale an agent of this name. If no autoscaler is reporting, any name is accepted. */
async function assertScaled(records: Records, name: string): Promise<void> {
  const status = await records.status();
  const names = status?.decisions.map((one) => one.name) ?? [];
  if (!status || Date.now() - status.atMs > SILENT_MS) note(SILENT);
  else if (!names.includes(name))
    throw new MeshError(
      "INVALID_INPUT",
      `The autoscaler has no policy for ${name}.${didYouMean(name, names) || ` It scales: ${names.join(", ")}.`}`,
    );
}

async function pin(mesh: Mesh, name: string, replicas: number, options: PinOptions): Promise<void> {
  if (options.for !== undefined && toMs(options.for) === 0)
    throw new UsageError("--for must be more than 0. `plexus autoscale release` ends a pin.");
  const records = new Records(mesh);
  await assertScaled(records, name);
  const pinned = {
    replicas,
    by: mesh.principal?.name ?? localUser(),
    ...(options.reason && { reason: shorten(options.reason, 200) }),
    ...(options.for !== undefined && { untilMs: Date.now() + toMs(options.for) }),
  };
  const words = describePin(name, pinned);
  await records.pin(name, pinned);
  if (options.json) printJson({ name, pinned });
  else print(oneLine(`${name} is ${words}.`));
}

export function releaseCommand(): Command {
  return meshCommand("release", "end a pin: the policy decides again")
    .argument("<agent>", "an entry of the mesh file", nameArgument)
    .meshAction(async (mesh, name: string, options: MeshOptions) => {
      const records = new Records(mesh);
      const released = await records.pinOf(name);
      if (released) await records.pin(name, undefined);
      else await assertScaled(records, name);
      if (options.json) printJson({ name, released: released ?? null });
      else print(released ? `The policy of ${name} decides again.` : `${name} is not pinned.`);
    });
}
