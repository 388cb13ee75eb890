import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import {
  seededRandom,
  startBroker,
  startCluster,
  startProxy,
  type NodeProcess,
  type Proxy,
} from "@plexus/testing";
import { startPaidCalls } from "../support/paid-calls.ts";
import { KINDS, deathsLogged, untilShared, workOf } from "../support/paid-work.ts";
import { OldRelease } from "../upgrade/support/old-release.ts";
import { start } from "../upgrade/support/processes.ts";
import { LATEST, buildRelease } from "../upgrade/support/releases.ts";
import type { Campaign, CampaignOptions } from "./campaign.ts";
import { quiet } from "./quiet.ts";

const FAULTS = 100; // of each of the two kinds
const BUILDS = ["current", LATEST] as const;
const HOSTS = 2;
const OPEN = 4; // of each kind of work
const CALL_MS = 4_000;
/** The default of leases. Deliveries get it too: with their default of 3 s, chance decides which of the long cuts repeat a task. */
const LEASE = "5s";
/** For a host that has reconnected to renew its leases. Otherwise two faults would add up to more than a lease. */
const BACK_MS = { restart: 400, cut: 900 };
const CUTS = ["brief", "refused", "stopped", "busy"] as const;

interface Count {
  readonly calls: number;
  readonly repeats: number;
  /** The kinds of work that were repeated, with their numbers. */
  readonly kinds: Readonly<Record<string, number>>;
  readonly deaths: number;
}

/** Both builds meet each fault at the same moment, in two meshes on the same brokers. */
export const livingHostCampaign: Campaign = {
  summary:
    "brokers restart and connections are cut, and no more is repeated than by the last release",
  faults: ["restart", "cut"],
  async run(options) {
    const { faults = ["restart", "cut"], scale } = options;
    const count = Math.ceil(FAULTS * scale);
    await buildRelease(LATEST);
    const results = await Promise.all(
      faults.map(async (fault) => {
        const [current, released] = await (fault === "cut" ? cuts : restarts)(count, options);
        return { fault, current: current!, released: released! };
      }),
    );
    return {
      ok: results.every(
        ({ current, released }) => current.repeats <= released.repeats && current.deaths === 0,
      ),
      lines: results.flatMap(({ fault, current, released }) => [
        `${count} ${fault === "cut" ? "cut connections of living hosts" : "rolling restarts of brokers"}:`,
        `  this code: ${describe(current)}; ${current.deaths} living instances taken for dead`,
        `  ${LATEST}: ${describe(released)}`,
      ]),
      figures: { faults: count, results },
    };
  },
};

function describe({ calls, repeats, kinds }: Count): string {
  const detail = Object.entries(kinds).map(([kind, number]) => `${kind} ${number}`);
  return `${repeats} repeats in ${calls} paid calls${repeats > 0 ? ` (${detail.join(", ")})` : ""}`;
}

/** Restarts the three brokers of a cluster in turn, each as soon as the cluster is whole again. */
async function restarts(count: number, { log }: CampaignOptions): Promise<Count[]> {
  await using cluster = await startCluster();
  await using stack = new AsyncDisposableStack();
  const urls = Array.from({ length: HOSTS }, () => cluster.url);
  const fleets = await Promise.all(
    BUILDS.map((build) => startFleet(stack, build, cluster.url, urls, log)),
  );
  const beganMs = performance.now();
  for (let done = 0; done < count; done++) {
    await cluster.brokers[done % cluster.brokers.length]!.restart();
    await cluster.ready(60_000);
    await sleep(BACK_MS.restart);
    if (done % 10 === 9) log(`${done + 1} restarts`);
  }
  return Promise.all(fleets.map((fleet) => fleet.count(beganMs)));
}

/** Cuts one host of each build at a time, which has a proxy to itself. */
async function cuts(count: number, { seed, log }: CampaignOptions): Promise<Count[]> {
  const random = seededRandom(seed);
  await using broker = await startBroker();
  await using stack = new AsyncDisposableStack();
  const proxies: Proxy[] = [];
  while (proxies.length < HOSTS) proxies.push(stack.use(await startProxy({ target: broker.url })));
  const urls = proxies.map(({ url }) => url);
  const fleets = await Promise.all(
    BUILDS.map((build) => startFleet(stack, build, broker.url, urls, log)),
  );
  const beganMs = performance.now();
  for (let done = 0; done < count; done++) {
    const place = done % HOSTS;
    const hosts = fleets.map((fleet) => fleet.hosts[place]!);
    const how = CUTS[Math.floor(done / HOSTS) % CUTS.length]!;
    await cut(proxies[place]!, hosts, how, 1_000 + random() * 1_000);
    if (done % 10 === 9) log(`${done + 1} cuts`);
  }
  return Promise.all(fleets.map((fleet) => fleet.count(beganMs)));
}

async function cut(proxy: Proxy, hosts: NodeProcess[], how: (typeof CUTS)[number], ms: number) {
  if (how === "stopped") await Promise.all(hosts.map((host) => host.pause()));
  if (how === "busy") for (const { pid } of hosts) process.kill(pid, "SIGUSR2");
  await proxy.cut();
  if (how === "refused" || how === "stopped") await sleep(ms);
  await proxy.heal();
  if (how === "stopped") for (const host of hosts) host.resume();
  for (const endMs = performance.now() + 30_000; proxy.connections.open < hosts.length;) {
    if (performance.now() > endMs) throw new Error("A host has not reconnected.");
    await sleep(20);
  }
  await sleep(BACK_MS.cut);
}

/** Starts a host of the build at each URL, and keeps them busy with all kinds of work. */
async function startFleet(
  stack: AsyncDisposableStack,
  build: (typeof BUILDS)[number],
  servers: string,
  urls: readonly string[],
  log: CampaignOptions["log"],
) {
  const name = `living-${build.replaceAll(".", "-")}`;
  const provider: Awaited<ReturnType<typeof startPaidCalls>> = stack.use(
    await startPaidCalls((call) => {
      if (provider.calls.find(({ id }) => id === call.id) !== call)
        log(`${name} repeats ${call.id}`);
      call.say("paid");
      setTimeout(() => call.finish(), CALL_MS).unref();
    }),
  );
  const place = { broker: { url: servers }, name };
  const old = build === "current" ? undefined : stack.use(await OldRelease.open(build, place));
  const args = ["paid-host", provider.url, LEASE] as const;
  const hosts = urls.map((url) =>
    old ? old.startAt(url, ...args) : stack.use(start({ broker: { url }, name }, ...args)),
  );
  await Promise.all(hosts.map((host) => host.waitForLine("ready", 60_000)));
  const mesh = old
    ? await old.join({ log: quiet })
    : stack.use(await connect({ servers, mesh: name, http: false, log: quiet }));
  await untilShared(mesh, hosts.length);

  const works = workOf(
    mesh,
    LEASE,
    old && {
      assistant: old.assistant,
      workflow: old.workflow,
      contracts: old.module("paid-contracts"),
    },
  );
  const load = new AbortController();
  stack.defer(() => load.abort());
  let begun = 0;
  const loops = KINDS.flatMap((kind) =>
    Array.from({ length: OPEN }, async (_, index) => {
      await sleep((index * CALL_MS) / OPEN);
      // Work that the caller could not start is not counted. The caller never repeats an id.
      while (!load.signal.aborted) await works[kind](`${kind}-${begun++}`).catch(() => sleep(250));
    }),
  );
  await sleep(CALL_MS);
  return {
    hosts,
    async count(sinceMs: number): Promise<Count> {
      load.abort();
      await Promise.all(loops);
      const repeats = provider.repeats();
      const byKind = Map.groupBy(repeats, ({ id }) => id.split("-")[0]!);
      return {
        calls: provider.calls.filter(({ atMs }) => atMs >= sinceMs).length,
        repeats: repeats.length,
        kinds: Object.fromEntries([...byKind].map(([kind, calls]) => [kind, calls.length])),
        deaths: hosts.reduce((sum, host) => sum + deathsLogged(host), 0),
      };
    },
  };
}
