import { backUpMesh } from "@plexus/mesh/backup";
import type { Command } from "commander";
import { brokerAccess } from "../arguments/broker-access.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { interruptible } from "../terminal/interrupt.ts";
import { oneLine, print, printJson } from "../terminal/output.ts";
import { hasBucket, noteMissed, progressNote, sizeOf } from "./report.ts";

/** `plexus backup` */
export function backupCommand(): Command {
  return meshCommand("backup", "copy all that a running mesh has stored into a folder")
    .argument("<folder>", "a new or empty one")
    .addHelpText(
      "after",
      "\nThe mesh keeps working. A secured mesh needs an admin's credentials. Progress goes to stderr.",
    )
    .action(async (folder: string, options: MeshOptions) => {
      const { mesh = "plexus", access } = brokerAccess(options);
      const onProgress = progressNote(options.json);
      const made = await interruptible((signal) =>
        backUpMesh(mesh, folder, access, { signal, onProgress }),
      );
      noteMissed(made);
      if (options.json) return printJson(made);
      print(oneLine(`Mesh ${mesh} is backed up in ${folder}, and verified: ${sizeOf(made)}.`));
      print(`It holds all that was confirmed before ${made.began}.`);
      const inMemory = made.inMemory.filter((stream) => stream !== `KV_${mesh}-registry`);
      if (inMemory.length > 0) print(`Left out, as they are in memory: ${inMemory.join(", ")}.`);
      if (hasBucket(made, "+trust"))
        print("The authority's folder is not in it. Keep a copy: a restore needs its keys.");
      if (hasBucket(made, "keys~"))
        print("It has the keys of forgettable data, and plexus forget does not reach it.");
    });
}
