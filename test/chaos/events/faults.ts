import { setTimeout as sleep } from "node:timers/promises";
import { mapConcurrently } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import { startBrokers } from "../brokers.ts";
import { quiet } from "../quiet.ts";
import { Hosts } from "../tool-loops/hosts.ts";
import { audit } from "./audit.ts";
import { Customer, Mailer, Sorted, Tickets, type Labeled, type Ticket } from "./contracts.ts";
import { reaches } from "./progress.ts";
import { startProvider } from "./provider.ts";

export const FAULTS = ["kill", "scale-out", "broker", "deploy", "outage", "scale-in"] as const;
export type Fault = (typeof FAULTS)[number] | "freeze";

export interface EventPlan {
  readonly seed: number;
  readonly brokers: "single" | "flushing" | "cluster";
  /** Each key has ten events. */
  readonly keys: number;
  /** The number of hosts after scaling out. */
  readonly hosts: number;
  readonly outageMs: number;
  /** Each fault gets an equal share of the events, and strikes while they are handled. */
  readonly faults: readonly Fault[];
  /** Publishes one event at a time with this pause, so that the listener stores their tasks singly. Default: all at once. */
  readonly everyMs?: number;
}

const PER_KEY = 10;
const FROZEN_MS = 8_000; // longer than the lease of a dispatcher
const SPREAD = 0.3; // the part of the campaign over which the events of one key are spread

/** Publishes tickets to hosts that suffer one fault after the other, and audits what became of the tickets. */
export async function runFaults(plan: EventPlan, log: (line: string) => void) {
  const random = seededRandom(plan.seed);
  const tickets = drawTickets(plan.keys, random);
  await using brokers = await startBrokers(plan.brokers);
  await using provider = await startProvider(seededRandom(plan.seed));
  const [{ servers }, { ledger, outage }] = [brokers, provider];
  await using mesh = await connect({ servers, name: "customers", http: false, log: quiet });
  await using hosts = new Hosts({ servers, provider: provider.url, script: "triage-host" });
  const [{ published, tasks }] = await Promise.all([receiveFollowUps(mesh), hosts.join()]);
  log(`${tickets.length} events of ${plan.keys} keys, ${brokers.description}`);

  const killedAt = new Map<string, number>();
  let longestDrainMs = 0;
  const end = async (signal: NodeJS.Signals, host = [...hosts.serving][0]!) => {
    hosts.serving.delete(host);
    if (signal === "SIGKILL") killedAt.getOrInsert(host.name, Date.now());
    const sentMs = performance.now();
    await host.process.kill(signal);
    longestDrainMs = Math.max(longestDrainMs, Math.round(performance.now() - sentMs));
  };
  const strike: Record<Fault, () => Promise<unknown>> = {
    async kill() {
      await end("SIGKILL", [...hosts.serving][Math.floor(random() * hosts.serving.size)]);
      await hosts.join();
    },
    // One of the hosts is the dispatcher, and it wakes up beside its successor.
    async freeze() {
      for (const { name, process: child } of hosts.serving) {
        killedAt.getOrInsert(name, Date.now()); // its calls in flight are repeated, as after a death
        process.kill(child.pid, "SIGSTOP");
        await sleep(FROZEN_MS);
        process.kill(child.pid, "SIGCONT");
        await sleep(FROZEN_MS / 2);
      }
    },
    "scale-out": () => Promise.all(Array.from({ length: plan.hosts - 1 }, () => hosts.join())),
    broker: () => brokers.kill(`${mesh.mesh}-tasks`),
    async deploy() {
      for (let old = hosts.serving.size; old > 0; old--)
        await Promise.all([end("SIGTERM"), hosts.join()]);
    },
    async outage() {
      outage.on = true;
      await sleep(plan.outageMs);
      outage.on = false;
    },
    "scale-in": () => Promise.all([...hosts.serving].slice(1).map((host) => end("SIGTERM", host))),
  };

  const beganMs = performance.now();
  const seconds = () => Math.round((performance.now() - beganMs) / 1_000);
  const share = Math.ceil(tickets.length / plan.faults.length);
  for (const [i, fault] of plan.faults.entries()) {
    const own = tickets.slice(i * share, (i + 1) * share);
    const publishing = publish(mesh, own, plan.everyMs);
    if (plan.everyMs === undefined) await publishing;
    if (!(await reaches(() => published.length, (i + 0.25) * share))) break;
    log(`${seconds()} s, ${published.length} handled, ${hosts.serving.size} hosts: ${fault}`);
    await Promise.all([strike[fault](), publishing]);
  }
  await reaches(() => published.length, tickets.length);
  const isSettled = await reaches(async () => -(await openWork(mesh)), 0, 200);
  const { sequence } = (await mesh.topics.last(Sorted)) ?? {};
  await reaches(() => published.length, sequence ?? 0);
  const customers = [...new Set(tickets.map(({ customer }) => customer))];
  // A durable command runs after the durable commands that were stored before it.
  const notes = await mapConcurrently(customers, 64, async (customer) => {
    const sent = await mesh.get(Customer, customer).noted.send(null);
    return (await sent.result()).map((n) => ({ customer, n }));
  });
  const [submitted, commanded] = [[...tasks.values()], notes.flat()];
  const { broken, paidAgain } = audit({
    tickets,
    published,
    submitted,
    commanded,
    ledger,
    killedAt,
  });
  const letters = await mesh.tasks.deadLetters.list();
  const trouble = [
    ...letters.map(({ reason, message }) => `a dead letter with ${reason}: ${message}`),
    ...hosts.crashed.map(
      ({ name, warnings }) =>
        `${name} has crashed: ${warnings
          .slice(-20)
          .map(({ text }) => text)
          .join("\n")}`,
    ),
    ...(isSettled ? [] : ["events or tasks are still open"]),
  ];
  return {
    events: tickets.length,
    followUps: published.length + submitted.length + commanded.length,
    kills: killedAt.size,
    refused: outage.refused,
    paidAgain,
    longestDrainMs,
    seconds: seconds(),
    broken: { ...broken, trouble },
  };
}

async function publish(mesh: Mesh, tickets: readonly Ticket[], everyMs?: number): Promise<unknown> {
  const store = (one: Ticket) => mesh.publish(Tickets, one, { timeout: "2m" });
  if (everyMs === undefined) return Promise.all(tickets.map(store));
  for (const one of tickets) await store(one).then(() => sleep(everyMs));
  return undefined;
}

export function drawTickets(keys: number, random: () => number): Ticket[] {
  const counts = Array.from({ length: keys }, () => 0);
  return Array.from({ length: keys * PER_KEY }, (_, i) => i % keys)
    .map((key) => ({ key, at: key / keys + SPREAD * random() }))
    .toSorted((a, b) => a.at - b.at)
    .map(({ key }) => ({ customer: `c${key}`, n: counts[key]!++ }));
}

async function receiveFollowUps(mesh: Mesh) {
  const published: Labeled[] = [];
  const tasks = new Map<string, Ticket>();
  await mesh.subscribe(Sorted, (one) => void published.push(one), { from: "all" });
  await mesh.host(Mailer, { reply: (one, { id }) => void tasks.set(id, one) });
  await mesh.host(Customer, {
    note: ({ n }, context) => context.emit("noted", n),
    noted: (_, { state }) => state,
  });
  return { published, tasks };
}

export async function openWork(mesh: Mesh): Promise<number> {
  const lags = await mesh.topics.lag(Tickets);
  const queues = await mesh.queues.list();
  return queues.reduce(
    (sum, one) => sum + one.backlog + one.delayed,
    lags.reduce((sum, one) => sum + one.pending + one.ackPending, 0),
  );
}
