import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, type Mesh } from "@plexus/mesh";
import { seededRandom, startProxy, type Proxy } from "@plexus/testing";
import { startBrokers, type Brokers } from "./brokers.ts";
import type { Campaign } from "./campaign.ts";
import { Clerks } from "./clerks.ts";
import { Cashier } from "./contract.ts";
import { quiet } from "./quiet.ts";

/**
 * - `stall`: a caller's network holds all bytes for a while.
 * - `detour`: only its way to one broker does, so it moves to another, and what it had sent arrives later.
 * - `election`: the leader of a stream or of the tasks' consumer steps down.
 * - `kill`: the broker that leads a stream is killed and started again.
 */
const FAULTS = ["stall", "detour", "election", "kill"] as const;
type Fault = (typeof FAULTS)[number];

/** What is done to how many tasks. No host dies. */
export interface StallPlan {
  readonly seed: number;
  readonly tasks: number;
  readonly perSecond: number;
  readonly callers: number;
  readonly hosts: number;
  /** Each caller stalls for these times in turn. A write is repeated after 5 s, and a silent broker is left after 10 to 15 s. */
  readonly stallsMs: readonly number[];
  readonly faults: readonly string[];
}

export interface StallReport {
  readonly submitted: number;
  /** Tasks whose result was never given, or is wrong. */
  readonly lost: number;
  /** Different effects that have begun: two for each task. */
  readonly effects: number;
  /** The effects that have begun more than once. */
  readonly repeated: readonly string[];
  readonly faults: Readonly<Record<Fault, number>>;
  readonly seconds: number;
}

interface Caller {
  readonly mesh: Mesh;
  /** One in front of each broker. */
  readonly proxies: readonly Proxy[];
}

/** What the faults of one run share. */
interface Run {
  readonly plan: StallPlan;
  readonly counts: Record<Fault, number>;
  /** Fires when the last task is submitted. */
  readonly submitted: AbortSignal;
  readonly log: (line: string) => void;
}

const SLOTS = 256;
const EFFECT_MS = 600;
const PATIENCE = "5m";
const DETOUR_MS = 22_000;
const STREAMS = ["tasks", "results", "effects"];

/** Tasks of callers whose networks stall, on brokers whose leaders change: no effect may run twice. */
export const stalledCallerCampaign: Campaign = {
  summary: "10,000 tasks on three brokers, callers that stall for 2 to 22 s, changes of leader",
  faults: FAULTS,
  async run({ seed, scale, faults = FAULTS, log }) {
    const tasks = Math.ceil(10_000 * scale);
    const stallsMs = [8_000, 5_500, 12_000, 8_000, 2_000, 18_000];
    const plan = { seed, tasks, perSecond: 50, callers: 4, hosts: 3, stallsMs, faults };
    const report = await runStalledCallers(plan, log);
    const { submitted, lost, effects, repeated } = report;
    const counts = FAULTS.map((fault) => `${report.faults[fault]} × ${fault}`);
    return {
      ok: lost === 0 && repeated.length === 0 && effects === 2 * submitted,
      figures: { ...report },
      lines: [
        `tasks      ${submitted} submitted, ${lost} lost`,
        `effects    ${effects}, ${repeated.length} repeated ${repeated.slice(0, 20).join(" ")}`,
        `faults     ${counts.join(", ")}`,
        `time       ${report.seconds.toFixed(1)} s`,
      ],
    };
  },
};

/** Runs a plan until the queue is empty, and counts the effects. */
export async function runStalledCallers(
  plan: StallPlan,
  log: (line: string) => void,
): Promise<StallReport> {
  await using brokers = await startBrokers("cluster");
  await using hosts = await Clerks.start(brokers.servers, plan.hosts, SLOTS, "cashier");
  await using stack = new AsyncDisposableStack();
  const callers: Caller[] = [];
  while (callers.length < plan.callers) callers.push(await startCaller(brokers, stack));
  const { mesh } = callers[0]!.mesh;
  const stop = new AbortController();
  const counts = { stall: 0, detour: 0, election: 0, kill: 0 };
  const run = { plan, counts, submitted: stop.signal, log };
  const begun = performance.now();
  const [lost] = await Promise.all([
    submitAll(run, callers, () => stop.abort()),
    changeLeaders(run, brokers, mesh),
    ...callers.map((caller, index) => stall(run, caller, index)),
  ]).finally(() => stop.abort());
  await untilEmpty(brokers, `${mesh}-tasks`); // a second message of a task may still be delivered
  const times = Map.groupBy(await hosts.executions(), ({ task }) => task);
  return {
    submitted: plan.tasks,
    lost,
    effects: times.size,
    repeated: [...times].filter(([, all]) => all.length > 1).map(([effect]) => effect),
    faults: counts,
    seconds: (performance.now() - begun) / 1_000,
  };
}

async function startCaller(brokers: Brokers, stack: AsyncDisposableStack): Promise<Caller> {
  const proxies: Proxy[] = [];
  for (const target of brokers.servers.split(","))
    proxies.push(stack.use(await startProxy({ target })));
  const servers = proxies.map(({ url }) => url).join(",");
  const options = { servers, http: false, log: quiet } as const;
  const mesh = stack.use(await connect(options));
  await mesh.agents.waitFor(Cashier);
  return { mesh, proxies };
}

/** Submits at a steady rate, also during a stall. Resolves with the number of tasks that were lost. */
async function submitAll(
  { plan, log }: Run,
  callers: readonly Caller[],
  submitted: () => void,
): Promise<number> {
  const random = seededRandom(plan.seed);
  const begun = performance.now();
  const pay = async (order: number): Promise<boolean> => {
    const input = { order, ms: Math.floor(random() * EFFECT_MS), flaky: random() < 0.1 };
    const options = { timeout: PATIENCE, ...(random() < 0.2 && { key: String(order) }) } as const;
    try {
      const { mesh } = callers[order % callers.length]!;
      const task = await mesh.submit(Cashier, "pay", input, options);
      return (await task.result({ timeout: PATIENCE })) === order;
    } catch (error) {
      log(`task ${order}: ${String(error)}`);
      return false;
    }
  };
  const outcomes: Promise<boolean>[] = [];
  for (let order = 0; order < plan.tasks; order++) {
    const waitMs = begun + (order * 1_000) / plan.perSecond - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    outcomes.push(pay(order));
    if ((order + 1) % 1_000 === 0) log(`${order + 1} of ${plan.tasks} submitted`);
  }
  submitted();
  return (await Promise.all(outcomes)).filter((paid) => !paid).length;
}

async function stall(run: Run, { proxies }: Caller, index: number): Promise<void> {
  const { plan, counts, submitted, log } = run;
  const random = seededRandom(plan.seed + 1 + index);
  const kinds = (["stall", "stall", "detour"] as const).filter((one) => plan.faults.includes(one));
  if (kinds.length === 0) return;
  for (let turn = index; await pause(turn === index ? 300 : 8_000 * random(), submitted); turn++) {
    const kind = kinds[Math.floor(random() * kinds.length)]!;
    const ms = kind === "detour" ? DETOUR_MS : plan.stallsMs[turn % plan.stallsMs.length]!;
    const onlyAnswers = kind === "stall" && turn % 5 === 4;
    log(`caller ${index}: ${kind} of ${ms} ms${onlyAnswers ? ", answers only" : ""}`);
    for (const proxy of proxies) {
      if (kind === "stall" || proxy.connections.open > 0)
        proxy.hold(onlyAnswers ? "toClient" : undefined);
    }
    await sleep(ms);
    await Promise.all(proxies.map((proxy) => proxy.heal()));
    counts[kind]++;
  }
}

async function changeLeaders(run: Run, brokers: Brokers, mesh: string): Promise<void> {
  const { plan, counts, submitted, log } = run;
  const random = seededRandom(plan.seed + 1_000);
  const pick = <T>(all: readonly T[]): T => all[Math.floor(random() * all.length)]!;
  const kinds = (["election", "election", "election", "kill"] as const).filter((one) =>
    plan.faults.includes(one),
  );
  const elections = [
    ...STREAMS.map((stream) => `STREAM.LEADER.STEPDOWN.${mesh}-${stream}`),
    `STREAM.LEADER.STEPDOWN.${mesh}-tasks`,
    `CONSUMER.LEADER.STEPDOWN.${mesh}-tasks.cashier~pay~normal~default`,
  ];
  if (kinds.length === 0) return;
  for (let waitMs = 500; await pause(waitMs, submitted); waitMs = 2_000 + 6_000 * random()) {
    const kind = pick(kinds);
    const target = kind === "kill" ? `${mesh}-${pick(STREAMS)}` : pick(elections);
    log(`${kind}: ${target}`);
    if (kind === "kill") await brokers.kill(target);
    else if (!(await stepDown(brokers, target))) continue;
    counts[kind]++;
  }
}

/** False: there was no leader to step down. */
async function stepDown(brokers: Brokers, request: string): Promise<boolean> {
  const connection = await brokers.connect();
  const answer = await connection.request(`$JS.API.${request}`).catch(() => undefined);
  await connection.close();
  return answer?.json<{ success?: boolean }>().success === true;
}

async function untilEmpty(brokers: Brokers, stream: string): Promise<void> {
  const connection = await brokers.connect();
  try {
    const { streams } = await jetstreamManager(connection, { checkAPI: false });
    for (const giveUpAt = performance.now() + 120_000; performance.now() < giveUpAt;) {
      if ((await streams.info(stream).catch(() => undefined))?.state.messages === 0) return;
      await sleep(100);
    }
    throw new Error(`Stream ${stream} still holds tasks.`);
  } finally {
    await connection.close();
  }
}

/** False: the signal has fired. */
function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  return sleep(ms, true, { signal }).catch(() => false);
}
