import { Command } from "commander";
import { checkCommand } from "./check.ts";
import { initCommand } from "./init.ts";
import { issueCommand, revokeCommand } from "./issue.ts";
import { keygenCommand } from "./keygen.ts";
import { listCommand } from "./list.ts";
import { permissionsCommand } from "./permissions.ts";
import { policyCommand } from "./policy.ts";
import { provisionCommand, pushCommand } from "./push.ts";
import { roleCommand } from "./role.ts";
import { rotateCommand } from "./rotate.ts";

/** `plexus auth …` */
export function authCommand(): Command {
  return new Command("auth")
    .description("keep the keys of a mesh, and decide what each process may do")
    .addCommand(initCommand())
    .addCommand(pushCommand())
    .addCommand(issueCommand())
    .addCommand(listCommand())
    .addCommand(roleCommand())
    .addCommand(revokeCommand())
    .addCommand(rotateCommand())
    .addCommand(policyCommand())
    .addCommand(permissionsCommand())
    .addCommand(checkCommand())
    .addCommand(keygenCommand())
    .addCommand(provisionCommand());
}
