import { fileURLToPath } from "node:url";
import { type DemoBroker, type DemoProcesses, startProcesses, Supervisor } from "@plexus/cli/demo";
import { TradingError } from "../base/errors.ts";
import { Role } from "../contracts/run-plan.ts";

const LEAVE_MS = 5_000;
/**
 * V8's defaults suit one process on a machine. A dozen would each grow a large young generation,
 * and all would compact their heaps eight seconds after their start, while signals queue.
 */
const HEAP_FLAGS = ["--max-semi-space-size=16", "--no-memory-reducer"];

/** Starts one process for every replica of every role of the trading mesh, all at once. */
export async function startSeats(
  broker: Pick<DemoBroker, "accessFor">,
  replicas: Readonly<Record<Role, number>>,
  env: Readonly<Record<string, string>> = {},
): Promise<DemoProcesses> {
  const script = fileURLToPath(import.meta.resolve("@plexus/trading/run"));
  const specs = Role.options.flatMap((role) =>
    Array.from({ length: replicas[role] }, async (_, index) => ({
      name: `${role}-${index}`,
      script,
      args: [role, "--index", String(index), "--of", String(replicas[role])],
      execArgv: [...HEAP_FLAGS, ...process.execArgv],
      env: { ...env, ...(await broker.accessFor(`${role}-${index}`, role)) },
    })),
  );
  return startProcesses(await Promise.all(specs), (text) => new TradingError("PROCESS_DIED", text));
}

/** Starts processes of the agent that `measureScaling` asks, one with each call. */
export function adviserProcesses(env: Readonly<Record<string, string>>): Advisers {
  const script = fileURLToPath(import.meta.resolve("@plexus/trading/run"));
  const supervisor = new Supervisor({ onEvent: () => undefined, stopTimeoutMs: LEAVE_MS });
  let started = 0;
  return {
    start: () =>
      supervisor.start({
        name: `adviser-${started++}`,
        script,
        args: ["adviser"],
        env,
        execArgv: process.execArgv,
      }),
    [Symbol.asyncDispose]: () => supervisor[Symbol.asyncDispose](),
  };
}

interface Advisers extends AsyncDisposable {
  start(): void;
}
