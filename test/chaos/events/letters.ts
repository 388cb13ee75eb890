import { connect } from "@plexus/mesh";
import { seededRandom } from "@plexus/testing";
import { startBrokers } from "../brokers.ts";
import { quiet } from "../quiet.ts";
import { Hosts } from "../tool-loops/hosts.ts";
import { overtaken } from "./audit.ts";
import { Filed, Tickets, nameOf, type Filing, type Ticket } from "./contracts.ts";
import { drawTickets, openWork } from "./faults.ts";
import { reaches } from "./progress.ts";

const KILLS = ["broker", "host", "broker", "broker", "host", "broker"] as const;
const LISTENERS = ["strict", "lenient"] as const;
const RETRY_MS = 100;

/**
 * Publishes tickets to listeners that gather them and often fail, while an operator retries the
 * dead letters. The only broker flushes each write, and is killed in turns with the hosts.
 */
export async function runLetters(seed: number, keys: number, log: (line: string) => void) {
  const tickets = drawTickets(keys, seededRandom(seed));
  await using brokers = await startBrokers("flushing");
  const { servers } = brokers;
  await using mesh = await connect({ servers, name: "operator", http: false, log: quiet });
  await using hosts = new Hosts({ servers, provider: "", script: "archive-host" });
  await Promise.all([hosts.join(), hosts.join()]);
  const filings: Filing[] = [];
  await mesh.subscribe(Filed, (one) => void filings.push(one), { from: "all" });
  const filed = () => filings.flatMap((one) => one.tickets).length / LISTENERS.length;
  let retried = 0;
  const retryAll = async () => {
    const { done } = await mesh.tasks.bulk("retry", await mesh.tasks.eligible("retry"));
    retried += done.length;
  };
  // A retry that a kill interrupts leaves its dead letter for the next round.
  const operate = () => retryAll().then(filed, filed);
  const killHost = async () => {
    const [host] = hosts.serving;
    hosts.serving.delete(host!);
    await host!.process.kill("SIGKILL");
    await hosts.join();
  };

  const share = Math.ceil(tickets.length / KILLS.length);
  for (const [i, victim] of KILLS.entries()) {
    const own = tickets.slice(i * share, (i + 1) * share);
    await Promise.all(own.map((one) => mesh.publish(Tickets, one, { timeout: "2m" })));
    if (!(await reaches(operate, (i + 0.25) * share, RETRY_MS))) break;
    log(`${Math.round(filed())} filed, ${retried} dead letters retried: kill a ${victim}`);
    await Promise.all([operate(), victim === "host" ? killHost() : brokers.kill("")]);
  }
  await reaches(operate, tickets.length, RETRY_MS);
  const isSettled = await reaches(async () => -(await openWork(mesh)), 0, 200);
  const { sequence = 0 } = (await mesh.topics.last(Filed)) ?? {};
  await reaches(() => filings.length, sequence);
  const groups = filings.filter((one) => one.tickets.length > 1).length;
  const broken = LISTENERS.flatMap((listener) => audit(listener, tickets, filings));
  broken.push(...hosts.crashed.map(({ name }) => `${name} has crashed`));
  if (!isSettled) broken.push("events or tasks are still open");
  if (groups === 0 || retried === 0) broken.push("the run had no group, or no retry");
  return { events: tickets.length, groups, retried, kills: KILLS.length, broken };
}

function audit(listener: Filing["listener"], tickets: Ticket[], all: Filing[]): string[] {
  const filings = all.filter((one) => one.listener === listener);
  const filed = filings.flatMap((one) => one.tickets);
  const counts = Map.groupBy(filed, nameOf);
  const byKey = Map.groupBy(filings, (one) => one.tickets[0]!.customer);
  const broken = {
    lost: tickets.filter((one) => !counts.has(nameOf(one))),
    doubled: [...counts.values()].flatMap((same) => same.slice(1)),
    overlapped: [...byKey.values()].flatMap((own) =>
      own.flatMap((one, i) => (one.beganAt < (own[i - 1]?.endedAt ?? 0) ? one.tickets : [])),
    ),
    reordered: listener === "strict" ? overtaken(filed) : [],
  };
  return Object.entries(broken).flatMap(([kind, some]) =>
    some.map((one) => `${listener} has ${kind} ${nameOf(one)}`),
  );
}
