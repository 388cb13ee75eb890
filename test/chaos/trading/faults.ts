import { setTimeout as sleep } from "node:timers/promises";
import { Role } from "@plexus/trading";
import { docker, type TradingStack, until } from "../../distribution/containers/trading-stack.ts";

interface Fault {
  readonly kind: string;
  readonly target: string;
  /** When it is due, in seconds of the session. It waits for the fault before it to end. */
  readonly at: number;
  /** Resolves when the deployment is whole again. */
  inflict(): Promise<void>;
}

const KILL_EVERY_S = 120;
const BROKER_DOWN_MS = 20_000;
/** Every role in turn. Those that a signal passes come first, and so twice in half an hour. */
const VICTIMS = [
  ...new Set<Role>(["technical", "trend", "index", "risk", "order", ...Role.options]),
];

/** The faults of a session, in order. A short session has three kills, and deploys some roles. */
export function faultsOf(stack: TradingStack, seconds: number, seed: number): Fault[] {
  const count = Math.max(3, Math.round(seconds / KILL_EVERY_S));
  const kills = Array.from({ length: count }, (_, n): Fault => {
    const role = VICTIMS[n % VICTIMS.length]!;
    return {
      kind: `kill -9 of ${role}`,
      target: role,
      at: ((n + 0.25) * seconds) / count,
      async inflict() {
        const id = (await stack.containersOf(role))[(seed + n) % 2]!;
        await docker("kill", id);
        await docker("start", id); // Docker restarts no container that it has killed itself
        await stack.untilUpToDate(id);
      },
    };
  });

  const deployed = VICTIMS.slice(0, Math.ceil(seconds / KILL_EVERY_S)).flatMap((one) => [one, one]);
  const deploy = deployed.map((role, n): Fault => ({
    kind: "rolling deploy",
    target: role,
    at: seconds * (0.15 + (0.35 * n) / deployed.length),
    async inflict() {
      await stack.add(role);
      const [oldest] = await stack.containersOf(role);
      await docker("stop", oldest!);
      await docker("rm", oldest!);
    },
  }));

  const broker: Fault = {
    kind: "kill -9 of a broker",
    target: "the leader of the signals' stream",
    at: seconds * 0.65,
    async inflict() {
      const [id] = await stack.containersOf(await leaderOfSignals(stack));
      await docker("kill", id!);
      await sleep(BROKER_DOWN_MS);
      await docker("start", id!);
      const health = () => docker("inspect", "--format", "{{.State.Health.Status}}", id!);
      await until("the broker is healthy", async () => (await health()) === "healthy");
    },
  };
  return [...kills, ...deploy, broker].toSorted((a, b) => a.at - b.at);
}

/** The broker whose loss the signals feel most. */
async function leaderOfSignals(stack: TradingStack): Promise<string> {
  const [id] = await stack.containersOf("nats-1");
  const url = "http://127.0.0.1:8222/jsz?streams=true";
  const { account_details } = JSON.parse(await docker("exec", id!, "wget", "-qO-", url)) as {
    account_details: { stream_detail?: { name: string; cluster: { leader: string } }[] }[];
  };
  const streams = account_details.flatMap(({ stream_detail = [] }) => stream_detail);
  const signals = streams.find(({ name }) => /analysis.+technical/i.test(name));
  if (signals === undefined)
    throw new Error(`no signals in ${streams.map(({ name }) => name).join()}`);
  return signals.cluster.leader;
}
