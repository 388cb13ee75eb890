import { Command } from "commander";
import { auditExportCommand } from "./export.ts";
import { auditLogCommand } from "./log.ts";
import { auditVerifyCommand } from "./verify.ts";

/** `plexus audit log|verify|export` */
export function auditCommand(): Command {
  return new Command("audit")
    .description("see who did what in a mesh, and check that the record is intact")
    .addCommand(auditLogCommand())
    .addCommand(auditVerifyCommand())
    .addCommand(auditExportCommand());
}
