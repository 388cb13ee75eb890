import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { seededRandom, spawnNode, startBroker, startProxy } from "@plexus/testing";
import { quiet } from "../quiet.ts";
import { Tickets, type Sign } from "./contracts.ts";
import { openWork } from "./faults.ts";
import { findOverlaps, type Run } from "./overlap-audit.ts";
import { reaches } from "./progress.ts";

const HOSTS = 3;
const KEYS = 40;
const PER_KEY = 6; // in each round
const FROZEN_MS = 4_000; // longer than the clerk's ackWait
const AWAY_MS = 8_000; // longer than hosts wait for a silent peer

/**
 * Looks for handlers of one key that overlap. In each round, one host is cut off or killed, and
 * the only broker, which flushes each write, is frozen and then continued or killed.
 */
export async function runOverlaps(seed: number, rounds: number, log: (line: string) => void) {
  const random = seededRandom(seed);
  await using stack = new AsyncDisposableStack();
  const broker = stack.use(
    await startBroker({ config: { jetstream: { sync_interval: "always" } } }),
  );
  const mesh = stack.use(await connect({ servers: broker.url, http: false, log: quiet }));
  const runs: Run[] = [];
  const start = async () => stack.use(await startHost(broker.url, runs));
  const hosts = await Promise.all(Array.from({ length: HOSTS }, start));

  for (let round = 0; round < rounds; round++) {
    for (let n = round * PER_KEY; n < (round + 1) * PER_KEY; n++) {
      const tickets = Array.from({ length: KEYS }, (_, key) => ({ customer: `c${key}`, n }));
      await Promise.all(tickets.map((one) => mesh.publish(Tickets, one, { timeout: "2m" })));
    }
    await sleep(1_000 + random() * 1_000);
    const at = Math.floor(random() * HOSTS);
    const [killsHost, killsBroker] = [round % 4 === 3, round % 2 === 1];
    log(
      `a host is ${killsHost ? "killed" : "cut off"}, the broker is frozen${killsBroker ? " and killed" : ""}`,
    );
    await (killsHost ? hosts[at]!.kill() : hosts[at]!.cutOff());
    await sleep(random() * FROZEN_MS); // the freeze may hit hosts that are taking its events over
    await broker.pause();
    await sleep(FROZEN_MS);
    if (killsBroker) await broker.restart({ signal: "SIGKILL" });
    else broker.resume();
    await sleep(AWAY_MS);
    if (killsHost) hosts[at] = await start();
    else await hosts[at]!.heal();
    await reaches(async () => -(await openWork(mesh).catch(() => Infinity)), 0, 500);
  }
  const events = rounds * PER_KEY * KEYS;
  const returned = runs.filter(({ end }) => end?.is === "returned");
  const lost = events - new Set(returned.map(({ customer, n }) => `${customer}/${n}`)).size;
  const { excused, broken } = findOverlaps(runs);
  if (lost > 0) broken.push(`${lost} events were never handled`);
  return { events, executions: runs.length, excused, broken };
}

/** Starts a host behind a proxy, and adds its executions to `runs`. */
async function startHost(target: string, runs: Run[]) {
  const proxy = await startProxy({ target });
  const child = spawnNode(new URL("../agents/clerk-host.ts", import.meta.url), {
    env: { PLEXUS_SERVERS: proxy.url, PLEXUS_LOG_LEVEL: "silent" },
  });
  const away: { from: number; to: number }[] = [];
  const own = new Map<number, Run>();
  const listening = (async () => {
    for await (const line of child.lines("stdout")) {
      if (line === "ready") continue;
      const { run, is, at, ...ticket } = JSON.parse(line) as Sign;
      if (is !== "begun") own.get(run)!.end = { is, at };
      else runs.push(own.set(run, { ...ticket, host: child.pid, beganAt: at, away }).get(run)!);
    }
  })();
  const kill = async () => {
    await child.kill("SIGKILL");
    await listening;
    for (const run of own.values()) run.end ??= { is: "killed", at: Date.now() };
  };
  await child.waitForLine("ready", 120_000);
  return {
    kill,
    cutOff() {
      away.push({ from: Date.now(), to: Infinity });
      proxy.hold();
    },
    async heal() {
      await proxy.heal();
      away.at(-1)!.to = Date.now();
    },
    [Symbol.asyncDispose]: () => kill().then(() => proxy[Symbol.asyncDispose]()),
  };
}
