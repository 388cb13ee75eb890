import { existsSync } from "node:fs";
import { createConnection } from "node:net";
import { once } from "node:events";
import { delimiter, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { startProcess, type TestProcess } from "./processes.ts";

const root = join(import.meta.dirname, "..", "..");
/** scripts/conda.mjs installs it there. */
const FETCHED = join(root, ".cache", "python-service", "bin", "python");

export const PYTHON = process.env["PLEXUS_SERVICE_PYTHON"] || FETCHED;
/** For `skipIf`. In CI the tests insist on Python. */
export const noPython = PYTHON === FETCHED && !existsSync(FETCHED) && process.env["CI"] !== "true";
/** The folder from which Python imports the package `plexus`. */
export const PACKAGE = join(root, "packages", "python");
/** The variables under which `python3` is that Python, and writes no files beside its sources. */
export const PYTHON_ENV = {
  PATH: `${dirname(PYTHON)}${delimiter}${process.env["PATH"]}`,
  PYTHONDONTWRITEBYTECODE: "1",
  PYTHONUNBUFFERED: "1",
};

/** Starts a Python file that can import the package, and waits until it listens on the port. */
export async function startPython(
  file: string,
  port: number,
  env: Record<string, string>,
): Promise<TestProcess> {
  const own = { PYTHONPATH: PACKAGE, SERVICE_PORT: String(port) };
  const service = startProcess([PYTHON, file], {
    env: { ...process.env, ...PYTHON_ENV, ...own, ...env },
  });
  while (!(await listens(port))) {
    if ((service.child.exitCode ?? service.child.signalCode) !== null)
      throw new Error(
        `${file} did not start. See CONTRIBUTING.md.\n${(await service.result).stderr}`,
      );
    await sleep(100);
  }
  return service;
}

/** The id of the process that a `plexus run` has started last. */
export function pythonOf(host: { stderr(): string }): number {
  return Number([...host.stderr().matchAll(/runs as process (\d+)/g)].at(-1)?.[1]);
}

async function listens(port: number): Promise<boolean> {
  const socket = createConnection(port, "127.0.0.1");
  const [{ status }] = await Promise.allSettled([once(socket, "connect")]);
  socket.destroy();
  return status === "fulfilled";
}
