import { setTimeout as sleep } from "node:timers/promises";
import type { NodeProcess } from "@plexus/testing";
import pMap from "p-map";
import { KINDS } from "../conformance/kinds.ts";
import { Provider } from "../conformance/provider.ts";
import { startSite } from "../conformance/site.ts";
import type { Campaign } from "./campaign.ts";

const PIECES = 10_000;
const OUTAGE_SECONDS = 600;
const HOSTS = ["a", "b"];
/** The share of one core that a host may use while the work waits. */
const MAX_CPU = 0.1;
/** The default `reset` of a breaker, which lets one trial through in each such period. */
const RESET_MS = 10_000;
/** The hosts settle for this long, and are then measured without any work for as long. */
const REST_MS = 15_000;
/** The campaign gives up when no piece has ended for this long. */
const STUCK_MS = 420_000;

/** `--scale` sets the number of pieces, `--seconds` the time for which all of them wait, and `--faults` their kinds. */
export const outageCampaign: Campaign = {
  summary: "10,000 pieces of work of all kinds wait through a provider's outage of ten minutes",
  faults: Object.keys(KINDS),
  async run({ scale, seconds = OUTAGE_SECONDS * scale, faults: kinds = Object.keys(KINDS), log }) {
    await using provider = await Provider.start();
    await using site = await startSite(kinds, false);
    const providers = kinds.map((kind) => [kind, provider.url] as const);
    const hosts = await Promise.all(HOSTS.map((name) => site.spawn(name, providers)));
    await Promise.all(hosts.map((host) => host.waitForLine("ready", STUCK_MS)));

    const restAt = Date.now() + REST_MS;
    const restCpu = await Promise.all(
      hosts.map((host) => cpuShare(host, restAt, restAt + REST_MS)),
    );

    provider.treat = () => 500;
    const size = Math.max(1, Math.round(PIECES * scale));
    const start = async (index: number) => {
      const kind = kinds[index % kinds.length]!;
      const piece = `piece-${kind}-${index}`;
      return { kind, piece, isDone: await KINDS[kind]!.start(site.mesh, { piece, form: "plain" }) };
    };
    let open = await pMap(Array(size).keys(), start, { concurrency: 16 });
    log(`${size} pieces are accepted, and wait for ${seconds} s`);
    const began = Date.now();
    await sleep(seconds * 1_000);
    const ended = Date.now();
    // The breaker opens within its first period, in which calls that had begun still arrive.
    const opened = provider.received[0]!.at + RESET_MS;
    const probes = provider.received.filter(({ at }) => at >= opened).length;
    const early = provider.received.length - probes;
    const mostProbes = Math.ceil((ended - opened) / RESET_MS);
    if (probes > mostProbes) {
      const last = provider.received.slice(early).slice(-100);
      log(
        last
          .map(({ at, host, step, piece }) => `${at - opened} ms: ${host} ${step} ${piece}`)
          .join("\n"),
      );
    }
    provider.treat = () => undefined;
    const cpu = await Promise.all(hosts.map((host) => cpuShare(host, began, ended)));
    const half = (began + ended) / 2;
    const lateCpu = await Promise.all(hosts.map((host) => cpuShare(host, half, ended)));
    log(`the provider is back after ${probes} probes; the hosts used ${percents(cpu)}`);

    let progressAt = Date.now();
    let letters = 0;
    while (open.length > letters && Date.now() < progressAt + STUCK_MS) {
      await sleep(5_000);
      const answers = provider.received.filter(({ step, end }) => step === "second" && end === 200);
      const answered = new Set(answers.map(({ piece }) => piece));
      const done = await pMap(open, (one) => answered.has(one.piece) && one.isDone(), {
        concurrency: 8,
      });
      if (done.includes(true)) progressAt = Date.now();
      open = open.filter((_, index) => !done[index]);
      letters = (await site.mesh.tasks.deadLetters.list()).length;
    }
    const recoverySeconds = Math.round((progressAt - ended) / 1_000);
    const left = [...Map.groupBy(open, ({ kind }) => kind)].map(
      ([kind, { length }]) => `, ${length} of kind ${kind} open`,
    );
    return {
      ok: probes <= mostProbes && Math.max(...cpu) <= MAX_CPU && open.length + letters === 0,
      lines: [
        `${size} pieces of ${kinds.length} kinds waited for ${seconds} s on ${hosts.length} hosts with default options`,
        `the provider got ${early} requests in the first 10 s, and then ${probes} (at most ${mostProbes}: one in 10 s)`,
        `the hosts used ${percents(cpu)} of a core (at most ${percents([MAX_CPU])}); ${percents(lateCpu)} in the second half; ${percents(restCpu)} before any work`,
        `${size - open.length} completed within ${recoverySeconds} s, ${letters} dead letters${left.join("")}`,
      ],
      figures: {
        size,
        seconds,
        early,
        probes,
        cpu,
        lateCpu,
        restCpu,
        open: open.length,
        letters,
        recoverySeconds,
      },
    };
  },
};

/** The share of a core that a host has used between two times. It is NaN if the host has died before the second. */
async function cpuShare(host: NodeProcess, from: number, to: number): Promise<number> {
  let first;
  for await (const line of host.lines()) {
    const [, at = 0, usedMs = 0] = line.split(" ").map(Number);
    if (first && at >= to) return (usedMs - first.usedMs) / (at - first.at);
    if (at >= from) first ??= { at, usedMs };
  }
  return NaN;
}

function percents(shares: readonly number[]): string {
  return shares.map((share) => `${(share * 100).toFixed(1)} %`).join(" and ");
}
