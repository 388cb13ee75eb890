import { once } from "node:events";
import { createConnection } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Supervisor, reservePort } from "@plexus/local";
import { CONNECTION_VARIABLES } from "@plexus/mesh";
import { UsageError } from "../terminal/exit-codes.ts";

const LOOK_MS = 50;
const SLOW_MS = 15_000;

/** Removes the login to the broker, and makes Python print to a pipe without delay. */
export const SERVICE_ENV = {
  ...Object.fromEntries(CONNECTION_VARIABLES.map((name) => [name, undefined])),
  PYTHONUNBUFFERED: "1",
};

/** The command of a service, and the folder and the variables that it gets. */
interface Command {
  readonly command: readonly string[];
  readonly cwd: string;
  readonly env?: Readonly<Record<string, string>>;
}

/**
 * Starts a service, and resolves once it listens at all `urls`. From then on it is restarted
 * whenever it ends, until the result is disposed.
 * @throws UsageError if it ends, or the signal fires, before it listens
 */
export async function startService(
  { command, cwd, env }: Command,
  urls: readonly URL[],
  signal?: AbortSignal,
): Promise<AsyncDisposable> {
  const [script = "", ...args] = command;
  const spec = {
    name: script,
    script,
    args,
    cwd,
    env: { ...SERVICE_ENV, ...env },
    isService: true,
  };
  let ending: string | undefined;
  await using starting = new AsyncDisposableStack();
  const supervisor: Supervisor = new Supervisor({
    onEvent(event) {
      if (event.event === "line") console[event.stream === "stdout" ? "log" : "error"](event.line);
      if (event.event === "started") console.error(`the service runs as process ${event.pid}`);
      if (event.event !== "crashed" && event.event !== "ended") return;
      ending = event.event === "ended" ? "code 0" : (event.signal ?? `code ${event.code}`);
      console.error(`the service has ended with ${ending}`);
      if (event.event === "ended" && starting.disposed) supervisor.start(spec);
    },
  });
  starting.use(supervisor).start(spec);
  const awaited = `\`${command.join(" ")}\` to listen at ${urls[0]?.host}`;
  const slow = setTimeout(() => console.error(`still waiting for ${awaited}`), SLOW_MS).unref();
  for (const url of urls) {
    while (!(await isListening(url))) {
      if (ending !== undefined || signal?.aborted)
        throw new UsageError(`Plexus has waited in vain for ${awaited}.`);
      await sleep(LOOK_MS);
    }
  }
  clearTimeout(slow);
  return starting.move();
}

/** Reserves a port at which nothing listens. It stays this process's while its service restarts. */
export async function freePort(): Promise<string> {
  for (;;) {
    const { port } = await reservePort();
    if (!(await isListening(new URL(`http://127.0.0.1:${port}`)))) return String(port);
  }
}

export async function isListening({ hostname, port, protocol }: URL): Promise<boolean> {
  const usual = protocol === "https:" ? 443 : 80;
  const socket = createConnection(Number(port || usual), hostname.replace(/^\[(.*)\]$/, "$1"));
  const [{ status }] = await Promise.allSettled([once(socket, "connect")]);
  socket.destroy();
  return status === "fulfilled";
}
