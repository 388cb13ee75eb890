import { mayVouch } from "@plexus/core";
import { openIdentity, restoreMesh, verifyBackup } from "@plexus/mesh/backup";
import type { Command } from "commander";
import { brokerAccess } from "../arguments/broker-access.ts";
import { meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { interruptible } from "../terminal/interrupt.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";
import { hasBucket, noteMissed, progressNote, sizeOf } from "./report.ts";

interface RestoreOptions extends MeshOptions {
  readonly check?: true;
  readonly keepSessions?: true;
}

const UNVOUCHED =
  "This restore had no admin's identity. Records that were written during the backup are refused if their writer's credentials have ended since. To keep them, restore into an empty broker again with an admin's identity in --creds or PLEXUS_IDENTITY.";

/** `plexus restore` */
export function restoreCommand(): Command {
  return meshCommand("restore", "bring a backup into a broker or cluster that lacks its mesh")
    .argument("<folder>", "what plexus backup has written")
    .option("--check", "only verify the backup; this needs no broker")
    .option("--keep-sessions", "keep the backup's sessions, also those revoked since")
    .addHelpText(
      "after",
      "\nStart the mesh's processes afterwards. A restore that was broken off can be repeated. Progress goes to stderr.",
    )
    .action((folder: string, options: RestoreOptions) =>
      options.check ? check(folder, options) : restore(folder, options),
    );
}

async function check(folder: string, { json }: RestoreOptions): Promise<void> {
  const onProgress = progressNote(json);
  const found = await interruptible((signal) => verifyBackup(folder, { signal, onProgress }));
  noteMissed(found);
  if (json) return printJson(found);
  print(
    oneLine(`The backup of mesh ${found.mesh} from ${found.began} is whole: ${sizeOf(found)}.`),
  );
}

async function restore(folder: string, options: RestoreOptions): Promise<void> {
  const { mesh, access } = brokerAccess(options);
  const onProgress = progressNote(options.json);
  const { keepSessions } = options;
  const identity = openIdentity({})?.first;
  const admin = identity && mayVouch(identity) ? identity : undefined;
  const done = await interruptible((signal) =>
    restoreMesh(folder, access, { mesh, admin, keepSessions, signal, onProgress }),
  );
  if (!admin && hasBucket(done, "+trust")) note(UNVOUCHED);
  noteMissed(done);
  const sessions = keepSessions
    ? `Sessions that were revoked since ${done.began} are valid again. Revoke them again.`
    : "All sessions and their webhooks are ended, so their users must sign in again.";
  const hasSessions = hasBucket(done, "+tokens");
  if (hasSessions && options.json) note(oneLine(sessions));
  if (options.json) return printJson(done);
  print(
    oneLine(`Mesh ${done.mesh} is restored from its backup of ${done.began}: ${sizeOf(done)}.`),
  );
  if (hasBucket(done, "+trust")) print("Run plexus auth push before you start its processes.");
  if (hasSessions) print(oneLine(sessions));
  if (hasBucket(done, "keys~"))
    print(oneLine(`Repeat each plexus forget since ${done.began}: those keys are back.`));
}
