import { sleep, withFacts } from "@plexus/core";
import { checkRetention, provision } from "@plexus/mesh";
import type { Authority, Steward } from "@plexus/ops";
import { Option, type Command } from "commander";
import { meshCommand, withMesh, type MeshOptions } from "../arguments/mesh-options.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { note, oneLine, print, printJson } from "../terminal/output.ts";
import { NOT_IN_FORCE, explained, report } from "./enforce.ts";
import { folderCommand, openAuthority, stewardOf, type AuthOptions } from "./options.ts";
import { loadRoles } from "./roles-file.ts";

const STAY = "keep running, and create again the streams that a restart of the broker loses";
const LOOK_MS = 2_000;

interface PushOptions extends AuthOptions {
  readonly stay?: true;
  readonly force?: true;
  readonly accountOnly?: true;
}

/** `plexus auth push` */
export function pushCommand(): Command {
  return folderCommand("push", "put roles, keys and policy in force, and create the roles' streams")
    .option("--stay", `${STAY}; push what changes in the folder`)
    .option("--force", "overwrite what another copy of the folder has pushed")
    .addOption(
      new Option("--account-only", "create no stream, so that plexus restore can follow").conflicts(
        "stay",
      ),
    )
    .action(async (options: PushOptions) => {
      const authority = openAuthority(options);
      await using steward = stewardOf(authority, options);
      if (options.accountOnly) return await pushAccount(authority, steward, options);
      const { trust, inForce } = authority.folder.load();
      const { mesh, version } = trust.directory;
      const pushed = await steward.push(options).catch((error: unknown) => {
        throw withFacts(explained(authority, error), {
          jsonFields: { inForce },
          hints: inForce ? [] : [NOT_IN_FORCE],
        });
      });
      report(
        authority,
        options,
        { facts: { mesh }, said: `Mesh ${mesh} has its keys and streams.` },
        pushed,
      );
      if (options.stay)
        await interruptible((signal) => follow(authority, steward, version, signal));
    });
}

async function pushAccount(
  authority: Authority,
  steward: Steward,
  options: PushOptions,
): Promise<void> {
  const { trust, operator } = authority.folder.load();
  const { mesh } = trust.directory;
  const servers = await steward.pushAccount(options).catch((error: unknown) => {
    throw explained(authority, error);
  });
  if (options.json) return printJson({ mesh, servers });
  const said = operator
    ? `The broker admits the users of mesh ${mesh}.`
    : "The broker's users are yours to manage, so there is no account to push.";
  print(`${said} Run plexus restore, then plexus auth push.`);
}

/** Polls the authority's folder, and pushes each change. @param version the version of the key directory that was last pushed */
async function follow(
  { folder }: Authority,
  steward: Steward,
  version: number,
  signal: AbortSignal,
): Promise<void> {
  let told = "";
  for (let pushed = version; ;) {
    await sleep(LOOK_MS, signal);
    try {
      const { trust, changes } = folder.load();
      if (changes.length > 0 || trust.directory.version !== pushed) await steward.push();
      pushed = trust.directory.version;
      told = "";
    } catch (error) {
      const { message } = error as Error;
      if (message !== told)
        note(oneLine(`plexus: a change is not in force yet, retrying: ${message}`));
      told = message;
    }
  }
}

/** `plexus auth provision` */
export function provisionCommand(): Command {
  return meshCommand(
    "provision",
    "create the streams of roles, with an admin's credentials and no folder",
  )
    .argument("<file>", "a module that exports roles, or a mesh file")
    .option("--stay", STAY)
    .action(async (file: string, options: MeshOptions & { stay?: true }) => {
      const { roles, retention } = await loadRoles(file);
      const ages = { results: retention?.results, deadLetters: retention?.deadLetters };
      checkRetention(ages);
      const names = roles.map(({ name }) => name);
      await withMesh(options, async (mesh, signal) => {
        await provision(mesh, roles, { keep: options.stay === true, signal });
        for (const { name, problem } of (await mesh.prune(ages, { signal })).places)
          if (problem) note(oneLine(`plexus: ${name} has not taken its age: ${problem}`));
        if (options.json) printJson({ mesh: mesh.mesh, roles: names });
        else print(`Mesh ${mesh.mesh} has the streams of ${names.join(", ")}.`);
        if (options.stay) await fired(signal);
      });
    });
}
