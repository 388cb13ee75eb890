// The faults. Each strikes while the proxy holds one message back, and decides that message's fate.
import { setTimeout as sleep } from "node:timers/promises";
import { LEASE_MS, type Run, type Trap } from "./run.ts";

export interface Fault {
  /** The points at which it differs from the same fault at a neighboring point. */
  readonly at: RegExp;
  readonly needs?: "cluster" | "outage";
  readonly strike: Trap["strike"];
}

const BROKER = /^(?!service:)/;
const SENT = /^(?!service:)\w+:sends:/;
const RESULTS_MS = 500;

export const FAULTS = {
  /** An answer or a delivery never arrives, as when a route between two brokers breaks. */
  lose: { at: /^\w+:gets:/, strike: async () => "drop" },
  /** The connection stands still until the process has lost its work to another. */
  stall: { at: BROKER, strike: () => sleep(2.5 * LEASE_MS, "pass") },
  cut: { at: BROKER, strike: async (_, process) => (process!.wire.cut(), "drop") },
  kill: { at: SENT, strike: async (_, process) => (process!.kill(), "drop") },
  /** The message arrives while the streams elect new leaders. */
  election: { at: SENT, needs: "cluster", strike: async (run) => (await stepDown(run), "pass") },
  /** The results that are stored reach their age before the message arrives. */
  expire: { at: SENT, strike: async (run) => (await expireResults(run), "pass") },
  /** A second operator gives the same command, and is quicker unless it needs the held process. */
  rival: {
    at: SENT,
    async strike(run) {
      const command = run.lastCommand;
      if (command === undefined) return "pass";
      const given = run.join().then((mesh) => run.attempt(mesh, command));
      const noted = given.catch((error) => run.ledger.problems.push(`the rival: ${error}`));
      run.struck = noted;
      await Promise.race([noted, sleep(LEASE_MS / 2)]);
      return "pass";
    },
  },
  /** The service has been down since the start, and answers from this request on. */
  recover: {
    at: /^service:/,
    needs: "outage",
    strike: async (run) => ((run.outage = 0), "pass"),
  },
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];

async function stepDown(run: Run): Promise<void> {
  const ask = (stream: string) =>
    run.site.nats.request(`$JS.API.STREAM.LEADER.STEPDOWN.${stream}`, "", { timeout: 30_000 });
  await Promise.any((await run.streams()).map(ask));
}

async function expireResults(run: Run): Promise<void> {
  const { streams } = run.site.manager;
  const name = `${run.name}-results`;
  if (!(await run.streams()).includes(name)) return;
  const age = RESULTS_MS * 1_000_000;
  const { state } = await streams.update(name, { max_age: age, duplicate_window: age });
  await run.until("results to expire", async () => {
    const { messages, first_seq: first } = (await streams.info(name)).state;
    return messages === 0 || first > state.last_seq;
  });
}
