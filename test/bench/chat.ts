import { MODEL_CALLS, PIECES, PIECE_MS } from "./chat/conversation.ts";
import { now, sleep } from "./clock.ts";
import { cpuSeconds } from "./processes.ts";
import { Remote } from "./remote.ts";
import type { ChatHost, HostedContender } from "./roles/chat-host.ts";
import type { ChatProvider } from "./roles/chat-provider.ts";
import type { ChatContender, Chatter } from "./roles/chatter.ts";
import type { Bar, Bench, Measurement, Site } from "./rounds.ts";

/** What the command line may choose. */
export interface ChatOptions {
  /** One load of this size, in place of {@link LOADS}. */
  readonly conversations?: number | undefined;
  readonly turns?: number | undefined;
  /** Only loads under the deployment's default `concurrency`. */
  readonly defaults: boolean;
  readonly quick: boolean;
}

interface Load {
  readonly conversations: number;
  readonly defaults: boolean;
}

const LOADS: readonly Load[] = [
  { conversations: 400, defaults: false },
  { conversations: 600, defaults: false },
  { conversations: 1_000, defaults: false },
  { conversations: 400, defaults: true },
];
const HOSTED: readonly HostedContender[] = ["plexus", "assistant"];
const QUICK_CONVERSATIONS = 50;
const SETTLE_MS = 1_500; // until the host owns its partitions
const LOOK_MS = 10_000;
const STUCK_MS = 300_000; // without one whole answer: the turns that are left count as failed

const LEGEND: Record<ChatContender, string> = {
  floor: "node:http and JSON.parse; nothing is checked or stored",
  "ai-sdk": "the AI SDK's bare tool loop in one process; nothing is stored",
  plexus: `a durable, hosted modelAgent whose pieces reach a caller in another process. A turn is two model calls, a tool and ${PIECES} pieces at ${1_000 / PIECE_MS} a second`,
  assistant: "an assistant that another process serves, with the same turn",
};

/** Streamed conversations with an agent, without any fault. Its bars are counts, so they hold on a slow machine. */
export function chat(options: ChatOptions): Bench {
  const { quick, defaults, turns = quick ? 1 : 3 } = options;
  const { conversations = quick ? QUICK_CONVERSATIONS : undefined } = options;
  const loads =
    conversations === undefined
      ? LOADS.filter((load) => load.defaults || !defaults)
      : [{ conversations, defaults }];
  // Each load of each contender has a broker and processes of its own. Only Plexus has a deployment, so the others take each size once.
  const entries = new Map(
    loads.flatMap((load) =>
      (Object.keys(LEGEND) as ChatContender[]).map(
        (contender) => [nameOf(contender, load), { contender, load }] as const,
      ),
    ),
  );
  return {
    contenders: [...entries.keys()],
    legend: Object.fromEntries(
      Object.entries(LEGEND).map(([contender, text]) => [nameOf(contender, loads[0]!), text]),
    ),
    rounds: { full: 1, quick: 1 },
    bars: loads.flatMap((load) =>
      HOSTED.flatMap((contender) => [
        none(contender, load, "failed turns"),
        none(contender, load, "extra model calls"),
      ]),
    ),
    sample(name, site) {
      const { contender, load } = entries.get(name)!;
      return sample(contender, load, turns, site);
    },
  };
}

function none(hosted: HostedContender, load: Load, what: string): Bar {
  const contender = nameOf(hosted, load);
  const of: Bar["of"] = (value) => value(contender, what);
  return { name: `${contender}: ${what}`, is: "at most", bar: 0, everyRound: true, of };
}

function isHosted(contender: string): contender is HostedContender {
  return HOSTED.some((one) => one === contender);
}

function nameOf(contender: string, { conversations, defaults }: Load): string {
  return `${contender} × ${conversations}${defaults && isHosted(contender) ? ", defaults" : ""}`;
}

async function sample(
  contender: ChatContender,
  { conversations, defaults }: Load,
  turns: number,
  site: Site,
): Promise<Measurement[]> {
  await using provider = Remote.start<ChatProvider>("chat-provider");
  const place = { ...site, defaults, baseUrl: await provider.ask("start") };
  const hosted = isHosted(contender) ? contender : undefined;
  await using host = hosted ? Remote.start<ChatHost>("chat-host") : undefined;
  const others = host && { broker: site.brokerPid, host: await host.ask("start", hosted!, place) };
  await using chatter = Remote.start<Chatter>("chatter");
  const processes = Object.entries({
    ...others,
    caller: await chatter.ask("open", contender, place),
  });
  if (host) await sleep(SETTLE_MS);

  const before = processes.map(([, pid]) => cpuSeconds(pid));
  await chatter.ask("begin", conversations, turns);
  const { first, whole, lastError } = await outcomeOf(chatter);
  const all = conversations * turns;
  const cpu = processes.map(([name, pid], i) => ({
    name: `CPU a turn, ${name}`,
    unit: "ms",
    value: ((cpuSeconds(pid) - before[i]!) * 1_000) / all,
  }));
  if (lastError !== undefined) console.error(`bench chat: the last failure: ${lastError}`);
  return [
    { name: "failed turns", unit: `of ${all}`, value: all - whole.count },
    {
      name: "extra model calls",
      unit: "",
      value: (await provider.ask("calls")) - MODEL_CALLS * all,
    },
    { name: "first piece, p50", unit: "ms", value: first.p50 },
    { name: "first piece, p99", unit: "ms", value: first.p99 },
    { name: "whole turn, p50", unit: "ms", value: whole.p50 },
    { name: "CPU a turn", unit: "ms", value: cpu.reduce((sum, { value }) => sum + value, 0) },
    ...(host ? cpu : []),
  ];
}

/** An overloaded contender takes longer than one command may, so it is asked until it has ended or is stuck. */
async function outcomeOf(chatter: Remote<Chatter>) {
  let moved = { count: 0, atMs: now() };
  for (;;) {
    const progress = await chatter.ask("progress", LOOK_MS);
    if (progress.whole.count > moved.count) moved = { count: progress.whole.count, atMs: now() };
    if (progress.done || now() - moved.atMs > STUCK_MS) return progress;
  }
}
