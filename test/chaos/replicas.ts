import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom, startBroker } from "@plexus/testing";
import type { Campaign } from "./campaign.ts";
import { linked } from "./chain.ts";
import { NAMES, ReplicaCrew } from "./replica-crew.ts";

const SECONDS = 60;
const CALLERS = 32;

export const replicaCampaign: Campaign = {
  summary: "four replicas of PBFT, of which one is killed, hangs or lies every second",
  async run({ seed, scale }) {
    await using broker = await startBroker();
    await using crew = new ReplicaCrew(broker.url);
    await Promise.all(NAMES.map((name) => crew.start(name, seed)));
    await using first = await crew.client();
    await using second = await crew.client();

    /** By the place that the clients were told. */
    const commands = new Map<number, number>();
    const over = new AbortController();
    let sent = 0;
    const callers = Promise.allSettled(
      Array.from({ length: CALLERS }, async (_, caller) => {
        while (!over.signal.aborted) {
          const command = sent++;
          commands.set(await (caller % 2 ? first : second).execute(command), command);
        }
      }),
    );
    const faults = await disturb(crew, seed, Math.ceil(SECONDS * scale)).finally(() =>
      over.abort(),
    );
    await callers;
    const lagging = () =>
      NAMES.filter((name) => crew.reports.findLast((one) => one.name === name)?.length !== sent);
    for (let looks = 0; looks < 200 && lagging().length > 0; looks++) await sleep(100);

    const heads = [""];
    for (let place = 0; place < sent; place++)
      heads.push(linked(heads[place]!, commands.get(place) ?? -1));
    const { reports, errors } = crew;
    const divergences = reports.filter(({ length, head }) => heads[length] !== head).length;
    const view = Math.max(...reports.map((one) => one.view));
    const [lost, behind] = [sent - commands.size, lagging().length];
    return {
      ok: divergences + lost + behind + errors.length === 0,
      lines: [
        `killed ${faults.killed} times, hung ${faults.hung}, lying ${faults.lying}; the last view is ${view}`,
        `${sent} commands, ${lost} without a place of their own; ${behind} replicas are behind at the end`,
        `${divergences} of ${reports.length} reported states differ from what the clients were told (bar: 0)`,
        ...errors.slice(0, 5),
      ],
      figures: {
        ...faults,
        view,
        commands: sent,
        lost,
        behind,
        divergences,
        errors: errors.length,
      },
    };
  },
};

/** Any replica may fail, the primary most often. Always the same one lies: its signatures outlast the second, and f is 1. */
async function disturb(crew: ReplicaCrew, seed: number, seconds: number) {
  const random = seededRandom(seed);
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
  const liar = pick(NAMES);
  const faults = { killed: 0, hung: 0, lying: 0 };
  for (let left = seconds; left > 0; left--) {
    const fault = pick(["killed", "hung", "lying"] as const);
    const name = fault === "lying" ? liar : pick([crew.primary, pick(NAMES)]);
    const victim = crew.processes.get(name)!;
    const second = sleep(1_000);
    faults[fault]++;
    if (fault === "killed") {
      await victim.kill();
      await Promise.all([crew.start(name, seed + left), second]);
    } else if (fault === "hung") {
      await Promise.all([victim.pause(), second]);
      victim.resume();
    } else {
      process.kill(victim.pid, "SIGUSR2");
      await second;
      process.kill(victim.pid, "SIGUSR2");
    }
  }
  return faults;
}
