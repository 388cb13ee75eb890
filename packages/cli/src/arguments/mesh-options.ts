import { closest, defined, toMs, token, withoutSecrets, type Duration } from "@plexus/core";
import {
  DEFAULT_SERVER,
  connect,
  findDevMesh,
  parseServers,
  type ConnectOptions,
  type Logger,
  type Mesh,
  type ServerOptions,
} from "@plexus/mesh";
import { Command, InvalidArgumentError, Option } from "commander";
import { accessOptions, defaultCredentials } from "./access-options.ts";
import { asUsage, rethrowInvalid } from "../terminal/exit-codes.ts";
import { fired, interruptible } from "../terminal/interrupt.ts";
import { note, oneLine } from "../terminal/output.ts";

const MOST_NAMED = 5;

/** The options that every command takes, before or after its name. */
export interface MeshOptions {
  readonly server?: string;
  readonly mesh?: string;
  readonly jsDomain?: string;
  readonly json?: true;
  readonly timeout?: Duration;
  /** Only commands that host something have this option. */
  readonly httpPort?: number;
}

export function meshOptions(): Option[] {
  const where = [
    new Option(
      "--server <urls>",
      `NATS servers, comma separated (default: this project's plexus dev, or ${DEFAULT_SERVER})`,
    ).env("PLEXUS_SERVERS"),
    new Option("--mesh <name>", "which mesh to join (default: that of plexus dev, or plexus)")
      .env("PLEXUS_MESH")
      .argParser((text) => nameArgument(text)),
    new Option(
      "--js-domain <name>",
      "JetStream domain that keeps the mesh, behind a leaf node (default: that of the server)",
    )
      .env("PLEXUS_DOMAIN")
      .argParser((text) => nameArgument(text)),
  ];
  return [
    new Option(
      "--timeout <duration>",
      'how long to wait at most, such as "500ms" or "5s"',
    ).argParser(durationArgument),
    new Option("--json", "machine-readable output"),
    new Option("--wide", "tables with every column, whole texts and whole ids"),
    ...where.map((option) => option.helpGroup("Which mesh:")),
    ...accessOptions(),
  ];
}

/** An action that needs a mesh. After the mesh, it gets the command's arguments, its options, and a signal that Ctrl-C aborts. */
type MeshAction = (mesh: Mesh, ...args: never[]) => unknown;

/** A command whose action can run connected to the mesh that its options name. */
export class MeshCommand extends Command {
  /** Sets an action that runs inside {@link withMesh}. */
  meshAction(action: MeshAction): this {
    return this.#connected(withMesh, action);
  }

  /** Sets an action that runs inside {@link inspectMesh}. */
  inspectAction(action: MeshAction): this {
    return this.#connected(inspectMesh, action);
  }

  #connected(join: typeof inspectMesh, action: MeshAction): this {
    return this.action(() =>
      join(this.opts(), async (mesh, signal) => {
        const args: unknown[] = [...this.processedArgs, this.opts(), signal];
        await action(mesh, ...(args as never[]));
      }),
    );
  }
}

/** A command that has the options of {@link MeshOptions}. */
export function meshCommand(name: string, description: string): MeshCommand {
  const command = new MeshCommand(name).description(description);
  for (const option of meshOptions()) command.addOption(option);
  return command;
}

/** Points a command at the `plexus dev` of its project, unless a flag or a variable names servers. */
export function defaultToDevMesh(command: Command): void {
  const dev = command.getOptionValue("server") === undefined ? findDevMesh() : undefined;
  if (dev === undefined) return;
  if (dev.creds !== undefined) defaultCredentials(dev.creds);
  for (const [name, value] of Object.entries({
    server: dev.servers,
    mesh: dev.mesh,
    jsDomain: dev.domain,
  })) {
    if (command.getOptionValue(name) === undefined)
      command.setOptionValueWithSource(name, value, "config");
  }
}

/** Parses a duration option. A bare number means milliseconds, and gets a warning because other programs read it as seconds. */
export function durationArgument(text: string): Duration {
  const duration = (/^\d+$/.test(text) ? Number(text) : text) as Duration;
  try {
    toMs(duration);
  } catch {
    throw new InvalidArgumentError('Use milliseconds, or "500ms", "5s", "2m".');
  }
  if (typeof duration === "number" && duration > 0) {
    const read = `${text} has no unit, so it is read as milliseconds: ${duration / 1_000} s.`;
    note(`plexus: ${read} Write ${text}ms, or ${text}s for seconds.`);
  }
  return duration;
}

/** Validates an argument that is the name of an agent, capability or mesh. */
export function nameArgument(text: string): string {
  try {
    return token("Name", text);
  } catch {
    throw new InvalidArgumentError("Use 1 to 63 of the characters A-Z a-z 0-9 _ -.");
  }
}

/** Parses a whole number of 1 or more. */
export function countArgument(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new InvalidArgumentError("Use a whole number from 1.");
  return Number(text);
}

/** Makes the parser of an option that may be repeated, and whose value is then the list of all that were given. */
export function repeatable<T>(parse: (text: string) => T): (text: string, before?: T[]) => T[] {
  return (text, before = []) => [...before, parse(text)];
}

export function portArgument(text: string): number {
  const port = Number(text);
  if (!/^\d{1,5}$/.test(text) || port > 65_535) throw new InvalidArgumentError("Use 0 to 65535.");
  return port;
}

/** Parses the server URLs and any credentials in them. Throws a `UsageError` for an invalid address. */
export function serverOptions(server: string = DEFAULT_SERVER): ServerOptions {
  const variable = "PLEXUS_SERVERS";
  return asUsage(() =>
    parseServers(server, server === process.env[variable] ? variable : undefined),
  );
}

/**
 * Joins the mesh as a client while `work` runs. Ctrl-C aborts the signal that `work` gets.
 * @param say prints the runtime's warnings
 */
export function withMesh<T>(
  options: MeshOptions,
  work: (mesh: Mesh, signal: AbortSignal) => Promise<T>,
  say?: (line: string) => void,
): Promise<T> {
  return whileJoined(() => joinMesh(options, say), work);
}

/** {@link withMesh} for a command that needs an existing mesh: it creates none, and warns if the broker has no mesh of this name. */
export function inspectMesh<T>(
  options: MeshOptions,
  work: (mesh: Mesh, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const absent = options.json ? () => undefined : absentMeshWarner(options);
  return whileJoined(() => joinMesh(options, note, absent), work);
}

function whileJoined<T>(
  join: () => Promise<Mesh>,
  work: (mesh: Mesh, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return interruptible(async (signal) => {
    const joining = join();
    const joined = await Promise.race([joining, fired(signal)]);
    if (joined === undefined) {
      joining.catch(() => undefined); // the command was aborted, so ignore a late connection error
      throw signal.reason;
    }
    await using mesh = joined;
    return await work(mesh, signal); // await, so that the work ends before the mesh is closed
  });
}

/** Returns a function that warns of an unknown mesh, because no later output would reveal a misspelled name. */
function absentMeshWarner({ mesh = "plexus" }: MeshOptions): (meshes: readonly string[]) => void {
  return (meshes) => {
    const near = closest(mesh, meshes);
    const others =
      meshes.slice(0, MOST_NAMED).join(", ") + (meshes.length > MOST_NAMED ? ", …" : "");
    const hint =
      near === undefined ? others && ` It has: ${others}.` : ` Did you mean --mesh ${near}?`;
    note(`plexus: the broker keeps nothing of a mesh ${mesh} yet.${hint}`);
  };
}

/**
 * Connects a command to the mesh.
 * @param say prints the runtime's warnings
 * @param absent see `connect`
 */
export async function joinMesh(...given: Parameters<typeof connectOptions>): Promise<Mesh> {
  return connect(connectOptions(...given)).catch(rethrowInvalid);
}

/** The options with which {@link joinMesh} connects. */
export function connectOptions(
  { server, mesh, jsDomain, timeout, httpPort }: MeshOptions,
  say: (line: string) => void = note,
  absent?: (meshes: readonly string[]) => void,
): ConnectOptions {
  return {
    ...serverOptions(server),
    ...defined({ mesh, domain: jsDomain }),
    ...(timeout === undefined ? {} : { timeout: Math.min(toMs(timeout), 5_000) }),
    name: "cli",
    http: httpPort === undefined ? false : { port: httpPort, host: "::" },
    log: readableLog(say),
    ...(absent === undefined ? {} : { absent }),
  };
}

/** Connects a long-running service to the mesh, with a service's logging and metrics. */
export function joinAsService(
  name: string,
  { server, mesh, jsDomain, timeout }: MeshOptions,
  more: ConnectOptions = {},
): Promise<Mesh> {
  return connect({
    ...serverOptions(server),
    ...(mesh && { mesh }),
    ...(jsDomain && { domain: jsDomain }),
    ...(timeout && { timeout }),
    name: process.env["PLEXUS_NAME"] || name,
    ...more,
  });
}

/** A logger that prints the runtime's warnings and errors as plain lines for a terminal. */
export function readableLog(say: (line: string) => void): Logger {
  const write = (text: string): void => say(oneLine(`plexus: ${withoutSecrets(text)}`));
  const log: Logger = {
    debug: () => undefined,
    info: () => undefined,
    warn: (fields, message) => {
      const { reason } = fields as { reason?: unknown };
      const adds = typeof reason === "string" && !message.includes(reason);
      write(adds ? `${message}: ${reason}` : message);
    },
    error: (fields, message) => {
      const { err } = fields as { err?: Error };
      write(err === undefined ? message : `${message}: ${err.message}`);
    },
    child: () => log,
  };
  return log;
}
