import { now, sleep } from "./clock.ts";
import { peakMegabytes } from "./processes.ts";
import { Remote } from "./remote.ts";
import type { Approver } from "./roles/approver.ts";
import type { Bar, Bench, Site } from "./rounds.ts";

const HELD = 1_000;
const PATIENCE_MS = 900_000;
const OTHER = "another customer's event";
const WAKE = "from an answer to its payout";
const WORKED_OFF = "answers worked off";
const DRAIN = "a drain with 1,000 open approvals";
const MEMORY = "the host's peak memory";
const ADDED = "messages that the approvals at the broker add";
const UNDUE = "repeated drafts and payouts, and warnings";

/** The heap of a host in the chart's container of 512 MiB. */
const CONTAINER = "--max-old-space-size=256 --max-semi-space-size=16";

type Heap = "container" | "unlimited";

const atMost = (name: string, bar: number): Bar<Heap> => ({
  name,
  of: (value) => value("container", name),
  is: "at most",
  bar,
});

/** One host with 10,000 open approvals, of which all but 1,000 wait at the broker. */
export const approvals: Bench<Heap> = {
  contenders: ["container", "unlimited"],
  legend: {
    container: "a host with the heap of the chart's container",
    unlimited: "a host with Node's defaults, which collect garbage late on a large machine",
  },
  rounds: { full: 1, quick: 1 },
  bars: [
    atMost(OTHER, 5_000),
    atMost(MEMORY, 400),
    atMost(ADDED, 100),
    atMost(UNDUE, 0),
    atMost(DRAIN, 5_000),
    {
      name: WORKED_OFF,
      of: (value) => value("container", WORKED_OFF),
      is: "at least",
      target: 500,
    },
    {
      name: `${MEMORY}, unlimited`,
      of: (value) => value("unlimited", MEMORY),
      is: "at most",
      target: 400,
    },
  ],
  async sample(heap, site) {
    const [total, windowMs] = site.quick ? [1_500, 10_000] : [10_000, 60_000];
    const env = { NODE_OPTIONS: heap === "container" ? CONTAINER : "" };
    await using host = Remote.start<Approver>("approver", { env });
    await using people = Remote.start<Approver>("approver");
    await Promise.all([host, people].map((one) => one.ask("connect", site)));
    const pid = await host.ask("host");
    const counted = (name: "plain" | "paid", count: number) =>
      until(async () => (await host.ask("counts"))[name] >= count, 20);
    const quietRate = async (from: number, to: number): Promise<number> => {
      await people.ask("claim", from, to - from, true);
      await until(async () => (await people.ask("listOpen")) === to, 2_000);
      await sleep(windowMs / 4);
      const [before, beganMs] = [await messages(site), now()];
      await sleep(windowMs);
      return ((await messages(site)) - before) / ((now() - beganMs) / 1_000);
    };
    const base = await quietRate(0, HELD);
    const loaded = await quietRate(HELD, total);

    let beganMs = now();
    await people.ask("claim", total, 1, false);
    await counted("plain", 1);
    const otherMs = now() - beganMs;
    beganMs = now();
    await people.ask("approve", 1);
    await counted("paid", 1);
    const wakeMs = now() - beganMs;
    beganMs = now();
    for (let left = total - 1; left > 0; left -= 50) await people.ask("approve", 50);
    await counted("paid", total);
    const rate = (total - 1) / ((now() - beganMs) / 1_000);
    const megabytes = peakMegabytes(pid);

    await people.ask("claim", total + 1, HELD, true);
    await until(async () => (await people.ask("listOpen")) === HELD, 500);
    const drainMs = await host.ask("deploy");
    await people.ask("approve", HELD);
    await counted("paid", total + HELD);
    await sleep(windowMs / 4);
    const { drafted, payouts, warnings } = await host.ask("counts");
    return [
      { name: OTHER, unit: "ms", value: otherMs },
      { name: WAKE, unit: "ms", value: wakeMs },
      { name: WORKED_OFF, unit: "1/s", value: rate },
      { name: DRAIN, unit: "ms", value: drainMs },
      { name: MEMORY, unit: "MB", value: megabytes },
      { name: "messages with 1,000 approvals", unit: "1/s", value: base },
      { name: ADDED, unit: "1/s", value: loaded - base },
      { name: UNDUE, unit: "", value: drafted + payouts - 2 * (total + HELD) + warnings },
    ];
  },
};

/** The messages that the broker has received and sent so far. */
async function messages({ monitorUrl }: Site): Promise<number> {
  const answer = await fetch(`${monitorUrl}/varz`);
  const counts = (await answer.json()) as Record<"in_msgs" | "out_msgs", number>;
  return counts.in_msgs + counts.out_msgs;
}

async function until(isSo: () => Promise<boolean>, pauseMs: number): Promise<void> {
  for (const endMs = now() + PATIENCE_MS; !(await isSo()); await sleep(pauseMs))
    if (now() > endMs) throw new Error("The approvals have stopped making progress.");
}
