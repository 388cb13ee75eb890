import { checkRole, connect, type RightCheck } from "@plexus/mesh";
import { ephemeralCredentials, roleIn } from "@plexus/ops";
import type { Command } from "commander";
import { readableLog } from "../arguments/mesh-options.ts";
import { EXIT } from "../terminal/exit-codes.ts";
import { note, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";
import { folderCommand, openAuthority, serversOf, type AuthOptions } from "./options.ts";

/** `plexus auth check` */
export function checkCommand(): Command {
  return folderCommand("check", "check at the broker what a role may and may not do")
    .argument("<role>", "its name")
    .addHelpText(
      "after",
      `
Logs in with --creds, or with credentials made for the purpose. After init --external, give the user's login and --identity.
Sends empty messages, which nothing executes. Exits with 1 if the broker differs from the role.`,
    )
    .action(check);
}

async function check(name: string, options: AuthOptions & { creds?: string }): Promise<void> {
  const authority = openAuthority(options);
  const state = authority.folder.load();
  const { role } = roleIn(state, name);
  const { mesh: meshName, isolated } = state.trust.directory;
  if (!state.inForce)
    note("plexus: some changes are not in force yet: `plexus auth push` tells the broker.");
  await using mesh = await connect({
    servers: serversOf(authority, options),
    mesh: meshName,
    domain: state.domain ?? "",
    http: false,
    log: readableLog(() => undefined), // refusals are expected here, so do not print them
    ...(options.timeout === undefined ? {} : { timeout: options.timeout }),
    ...(state.operator && {
      creds: options.creds ?? ephemeralCredentials(state, "auth-check", name),
    }),
  });
  const others = state.roles.map((one) => one.role);
  const { ok, checks } = await checkRole(mesh, role, {
    others,
    isolated,
    principal: mesh.principal?.name ?? name,
  });
  if (!ok) process.exitCode = EXIT.failed;
  if (options.json) return printJson({ role: name, ok, checks });
  printTable(["RIGHT", "ROLE", "BROKER"], checks.map(row));
  for (const line of new Set(checks.flatMap(differences))) print(oneLine(line));
  print(
    ok
      ? `The broker agrees with role ${name}.`
      : paint("red", `The broker differs from role ${name}.`),
  );
}

function row(one: RightCheck): string[] {
  const verdict = one.allowed ? "allows" : "refuses";
  return [
    oneLine(one.right),
    one.expected ? "may" : "may not",
    differences(one).length > 0 ? paint("red", `${verdict} (differs)`) : verdict,
  ];
}

function differences({ expected, refused, excess }: RightCheck): string[] {
  return [
    ...(expected ? refused : []).map((one) => `Missing: ${one}`),
    ...excess.map((one) => `Too much: ${one}`),
  ];
}
