// The entry point @plexus/cli/demo, for applications that run under `plexus demo`.
// The application must use the CLI's copy of commander, because the CLI would not recognize the errors of another copy.
export { Command, InvalidArgumentError } from "commander";
export { withAccess } from "../arguments/access-options.ts";
export { type Secured, type SecuredOptions, startSecured } from "./secured.ts";
export type { LocalConsole } from "../console/local.ts";
export { Supervisor } from "@plexus/local";
export { EXIT, type ExitCode, UsageError } from "../terminal/exit-codes.ts";
export { fired, interruptible } from "../terminal/interrupt.ts";
export { paint, printJson, write } from "../terminal/output.ts";
export { type DemoBroker, demoBroker } from "./broker.ts";
export { columns } from "./columns.ts";
export { describeModel } from "./model.ts";
export { positiveNumber, wholeNumber } from "./numbers.ts";
export { type SecurityFlags, describeSecurity, securityOf, withSecurity } from "./security.ts";
export { type DemoProcesses, startProcesses } from "./processes.ts";
