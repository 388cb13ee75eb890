import { Command, CommanderError } from "commander";
import { exportAccess } from "./arguments/access-options.ts";
import { loadEnvFile } from "./arguments/env-file.ts";
import { EXIT, Interrupted, UsageError, exitCodeOf } from "./terminal/exit-codes.ts";
import { reportFailure } from "./terminal/failure.ts";
import { helpCommand } from "./help.ts";
import { defaultToDevMesh, meshOptions } from "./arguments/mesh-options.ts";
import { note } from "./terminal/output.ts";
import { GROUPS } from "./commands.ts";
import { overview, version } from "./overview.ts";
import { widenTables } from "./terminal/table.ts";

const COMMANDS = Object.fromEntries(
  Object.values(GROUPS).flatMap((group) =>
    Object.entries(group).map(([name, [, load]]) => [name, load] as const),
  ),
);

/** Commands that do not default to the mesh of `plexus dev`: they start a broker, or their authority remembers one. */
const WITH_OWN_BROKER = /^plexus (?:dev|demo|crew|auth)\b/;

/** Runs `plexus ...args` and returns the exit code. */
export async function runCommandLine(args: readonly string[]): Promise<number> {
  // A reader that has read enough closes the pipe, as in `plexus tail | head`.
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code === "EPIPE") process.exit(EXIT.ok);
    note(`plexus: standard output: ${error.message}`); // such as a full disk
    process.exit(EXIT.failed);
  });
  process.stderr.on("error", () => undefined); // keep working if nothing reads the progress output
  try {
    const warning = loadEnvFile();
    if (warning !== undefined) note(`plexus: ${warning}`);
  } catch (error) {
    reportFailure("plexus", new UsageError((error as Error).message), args.includes("--json"));
    return EXIT.usage;
  }
  // An empty variable means unset, as in connect(), but commander would take it for a value.
  for (const name of ["PLEXUS_SERVERS", "PLEXUS_MESH", "PLEXUS_DOMAIN"])
    if (!process.env[name]) delete process.env[name];
  let running = "plexus";
  const program = createProgram(await loadCommands(args), (command) => {
    running = commandPath(command);
  });
  try {
    await program.parseAsync(args, { from: "user" });
    return Number(process.exitCode ?? EXIT.ok); // some commands, such as `demo`, set it
  } catch (error) {
    if (error instanceof Interrupted) return EXIT.interrupted;
    if (error instanceof CommanderError) {
      if (error.exitCode === 0) return EXIT.ok; // help or version
      if (error.code === "commander.help") return EXIT.usage; // shown because there was no command
      const message = error.message
        .replace(/^error: /, "")
        .replace(/\n\((Did you mean .*\?)\)$/s, ". $1")
        .replace(/(?<![.?])$/, ".");
      const help = `See \`${running} --help\`.`;
      reportFailure(running, new UsageError(`${message} ${help}`), args.includes("--json"));
      return EXIT.usage;
    }
    reportFailure(running, error, args.includes("--json"));
    return exitCodeOf(error);
  }
}

/** Loads the commands whose name is among the arguments. If none is, loads all of them, for the help. */
async function loadCommands(args: readonly string[]): Promise<Command[]> {
  const named = Object.keys(COMMANDS).filter((name) => args.includes(name));
  const isNamed = named.length > 0 || isVersion(args);
  return Promise.all((isNamed ? named : Object.keys(COMMANDS)).map((name) => COMMANDS[name]!()));
}

/** `plexus` with all its commands. */
export async function wholeProgram(): Promise<Command> {
  return createProgram(await loadCommands([]), () => undefined);
}

function isVersion([first]: readonly string[]): boolean {
  return first === "--version" || first === "-V";
}

function createProgram(
  commands: readonly Command[],
  onCommand: (command: Command) => void,
): Command {
  const program = new Command("plexus")
    .version(version())
    .enablePositionalOptions()
    .configureHelp({ formatHelp: overview })
    .hook("preAction", (_program, action) => {
      inheritOptions(program, action);
      if (action.getOptionValue("wide")) widenTables();
      if (!WITH_OWN_BROKER.test(commandPath(action))) defaultToDevMesh(action);
      exportAccess({ ...program.opts(), ...action.opts() }, action);
    });
  for (const command of commands) program.addCommand(command);
  for (const option of meshOptions()) {
    delete option.envVar; // the commands that use the variable read it themselves
    program.addOption(option);
  }
  for (const command of everyCommand(program)) {
    if (command.commands.length > 0) command.addCommand(helpCommand(command));
  }
  for (const command of everyCommand(program)) {
    command
      .exitOverride((error) => {
        onCommand(command);
        throw error;
      })
      .configureOutput({ outputError: () => undefined }) // errors are reported once, as text or JSON
      .hook("preSubcommand", (_parent, child) => onCommand(child))
      .helpCommand(false);
  }
  return program;
}

/** `plexus --mesh m call …` means `plexus call --mesh m …`. */
function inheritOptions(program: Command, action: Command): void {
  for (const [name, value] of Object.entries(program.opts())) {
    const known = action.options.some((option) => option.attributeName() === name);
    if (known && action.getOptionValueSource(name) !== "cli") {
      action.setOptionValueWithSource(name, value, "cli");
    }
  }
}

function everyCommand(command: Command): Command[] {
  return [command, ...command.commands.flatMap(everyCommand)];
}

function commandPath(command: Command): string {
  const parent = command.parent === null ? "" : `${commandPath(command.parent)} `;
  return `${parent}${command.name()}`;
}
