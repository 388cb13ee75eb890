import { setTimeout as sleep } from "node:timers/promises";
import { SCHEDULES_OF, escapeKey } from "@plexus/core";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom, spawnNode, startBroker, type NodeProcess } from "@plexus/testing";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import type { Campaign } from "./campaign.ts";
import { Ticks } from "./ticks.ts";

const FAULTS = ["kill", "freeze", "broker", "kill"] as const;
const PATIENCE_MS = 120_000;

export const scheduleCampaign: Campaign = {
  summary: "1,000 schedules; leaders are killed or frozen, clocks jump, the broker restarts",
  async run({ seed, scale, log }) {
    const random = seededRandom(seed);
    const seconds = Math.max(20, Number(process.env["PLEXUS_CHAOS_SECONDS"] ?? 75) * scale);
    await using stack = new AsyncDisposableStack();
    const broker = stack.use(await startBroker());
    const mesh = stack.use(await connect({ servers: broker.url, mesh: "m", http: false }));
    const hosts = new Set<NodeProcess>();
    const start = async (): Promise<void> => {
      const args = [String(Math.round(random() * 7_200_000))];
      const env = { PLEXUS_SERVERS: broker.url, PLEXUS_MESH: "m" };
      const host = stack.use(
        spawnNode(new URL("agents/timekeeper.ts", import.meta.url), { args, env }),
      );
      hosts.add(host);
      await host.waitForLine("ready", PATIENCE_MS);
    };
    await Promise.all([start(), start(), start()]);

    const periods = new Map<string, number>();
    const firsts = new Map<string, number>();
    for (let n = 0; n < 1_000 * scale; n++) {
      const [schedule, period] = [`s${n}`, [2, 3, 4, 5, 6][n % 5]!];
      const when =
        n % 2
          ? { every: period * 1_000 }
          : { cron: `*/${period} * * * * *`, timeZone: "Europe/Berlin" };
      const { next } = await mesh.schedules.set(schedule, {
        ...when,
        agent: Ticks,
        capability: "tick",
        input: { schedule },
        timeField: "due",
        catchUp: "all",
      });
      periods.set(schedule, period * 1_000);
      firsts.set(schedule, next[0]!);
    }

    const faults = { kill: 0, freeze: 0, broker: 0 };
    for (let n = 0, until = Date.now() + seconds * 1_000; Date.now() < until;) {
      await sleep(500 + random() * 2_000);
      const lease = await leaseAt(broker.url);
      const leader = [...hosts].find(({ pid }) => lease.includes(`keeper${pid}`));
      if (leader === undefined) continue;
      const fault = FAULTS[n++ % FAULTS.length]!;
      faults[fault]++;
      log(fault);
      if (fault === "broker") await broker.restart();
      else if (fault === "freeze") {
        await leader.pause();
        await sleep(5_000);
        leader.resume();
      } else {
        hosts.delete(leader);
        await leader.kill();
        await start();
      }
    }

    const end = Date.now();
    await eventually(async () => {
      const all = await mesh.schedules.list();
      return all.every(({ history }) => (history[0]?.due ?? 0) > end);
    });
    for (const name of periods.keys()) await mesh.schedules.remove(name);
    await eventually(async () => (await mesh.queues.list())[0]!.backlog === 0);
    const tasks = await tasksByFiring(mesh);
    let [expected, missing] = [0, 0];
    for (const [name, periodMs] of periods) {
      for (let due = firsts.get(name)!; due <= end; due += periodMs, expected++)
        if (!tasks.has(`${name} ${due}`)) missing++;
    }
    const doubled = [...tasks.values()].filter((count) => count > 1).length;
    return {
      ok: missing === 0 && doubled === 0 && faults.kill > 0,
      lines: [
        `${periods.size} schedules for ${seconds} s (PLEXUS_CHAOS_SECONDS), on hosts whose clocks jump by up to four hours`,
        `leaders killed: ${faults.kill}, frozen: ${faults.freeze}; restarts of the broker: ${faults.broker}`,
        `${expected} times were due: ${missing} without a task, ${doubled} with several (bar: 0 and 0)`,
      ],
      figures: { schedules: periods.size, seconds, ...faults, expected, missing, doubled },
    };
  },
};

/** The record of the election, which names the leader. */
async function leaseAt(servers: string): Promise<string> {
  const nats = await connectNats({ servers });
  try {
    const { streams } = await jetstreamManager(nats);
    const last_by_subj = `$KV.m-leases.${escapeKey(SCHEDULES_OF + Ticks.name)}`;
    return (await streams.getMessage("KV_m-leases", { last_by_subj }))?.string() ?? "";
  } finally {
    await nats.close();
  }
}

async function tasksByFiring(mesh: Mesh): Promise<Map<string, number>> {
  const ids = await mesh.tasks.ids(() => true);
  const counts = new Map<string, number>();
  while (ids.length > 0) {
    const results = await Promise.all(ids.splice(-200).map((id) => mesh.tasks.get(id).result()));
    for (const { schedule, due } of results as { schedule: string; due: string }[]) {
      const firing = `${schedule} ${Date.parse(due)}`;
      counts.set(firing, (counts.get(firing) ?? 0) + 1);
    }
  }
  return counts;
}

/** Gives up in the end: the count then tells what is missing. */
async function eventually(holds: () => Promise<boolean>): Promise<void> {
  const until = Date.now() + PATIENCE_MS;
  while (Date.now() < until && !(await holds().catch(() => false))) await sleep(1_000);
}
