import { globSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@plexus/mesh";
import { startBroker } from "@plexus/testing";
import { freePort } from "../support/free-port.ts";
import { BAD, chain, newTicket } from "./long-run/chain.ts";
import { stacksOf } from "./long-run/go-profile.ts";
import { predicted } from "./long-run/prediction.ts";
import { Remote } from "./remote.ts";
import type { ChainHost } from "./roles/chain-host.ts";
import type { Bar, Bench, Measurement, Site } from "./rounds.ts";

/** Tickets a second. */
const RATE = 10;
const KEEP_MS = { full: 60_000, quick: 12_000 };
/** The run takes this many times the retention. */
const PERIODS = 10;
const LOOKS_IN_PERIOD = 6;
/** The broker's functions that expire, purge and compact, and that answer the reads of a sweep. */
const DELETING = /expireMsgs|purge|compact|Rollup|removeMsgViaLimits|getDirect|SubjectsTotals/i;
const UNITS = {
  stored: "MB",
  files: "MB",
  subjects: "subjects",
  "broker's memory": "MB",
  "host's memory": "MB",
  "host's heap": "MB",
};

type Figures = Record<keyof typeof UNITS, number>;

interface Jsz {
  readonly storage: number;
  readonly config: { readonly store_dir: string };
  readonly account_details: [{ stream_detail: { state: { num_subjects?: number } }[] }];
}

const withinAFifth = (what: string, other: string): Bar<"plexus"> => ({
  name: `${what}: deviation of the end from the ${other}`,
  is: "at most",
  bar: 0.2,
  of: (value) =>
    Math.abs(value("plexus", `${what}, end`) / value("plexus", `${what}, ${other}`) - 1),
});

/** Whether a chain of listeners levels off, with ever new keys and one old dead letter. */
export const longRun: Bench<"plexus"> = {
  contenders: ["plexus"],
  rounds: { full: 1, quick: 1 },
  bars: [
    ...Object.keys(predicted(RATE, 0)).flatMap((what) => [
      withinAFifth(what, "middle"),
      withinAFifth(what, "prediction"),
    ]),
    {
      name: "deleting, in % of the broker's CPU",
      is: "at most",
      bar: 10,
      of: (value) => value("plexus", "deleting"),
    },
  ],
  sample,
};

async function sample(_: "plexus", { quick }: Site): Promise<Measurement[]> {
  const keepMs = KEEP_MS[quick ? "quick" : "full"];
  const port = await freePort();
  // The site's broker has no port for profiles.
  await using broker = await startBroker({
    config: { prof_port: port, jetstream: { sync_interval: "always" } },
  });
  await using started = new AsyncDisposableStack();
  const env = { NODE_OPTIONS: "--expose-gc --max-semi-space-size=16" };
  const hosts = [1, 2].map(() => started.use(Remote.start<ChainHost>("chain-host", { env })));
  for (const host of hosts) await host.ask("host", broker.url, keepMs);
  await using mesh = await connect({ servers: broker.url, http: false });
  const { Tickets } = chain(keepMs);
  await mesh.publish(Tickets, { id: BAD, text: BAD });

  const seen: Figures[] = [];
  let dueMs = performance.now();
  const publishFor = async (periods: number): Promise<void> => {
    const tickets = (RATE * keepMs) / 1_000 / LOOKS_IN_PERIOD;
    for (let looks = 0; looks < periods * LOOKS_IN_PERIOD; looks++) {
      for (let n = 0; n < tickets; n++) {
        await sleep(Math.max(0, (dueMs += 1_000 / RATE) - performance.now()));
        await mesh.publish(Tickets, newTicket());
      }
      seen.push(await look(broker.monitorUrl, hosts));
      console.error(
        Object.entries(seen.at(-1)!)
          .map(([what, value]) => `${what} ${value.toFixed(1)}`)
          .join(", "),
      );
    }
  };
  await publishFor(PERIODS - 3);
  const [deleting] = await Promise.all([deletingShare(port, 3 * keepMs), publishFor(3)]);
  const [letter] = await mesh.tasks.deadLetters.list();
  if ((await mesh.tasks.effects(letter!.id, "triage")).length !== 1)
    throw new Error("The dead letter has lost its effect.");

  const span = 3 * LOOKS_IN_PERIOD;
  const parts = {
    middle: seen.slice(-2 * span, -span),
    end: seen.slice(-span),
    prediction: [predicted(RATE, keepMs)],
  };
  const means = (Object.keys(UNITS) as (keyof Figures)[]).flatMap((what) =>
    Object.entries<Partial<Figures>[]>(parts)
      .filter(([, looks]) => what in looks[0]!)
      .map(([part, looks]) => ({
        name: `${what}, ${part}`,
        unit: UNITS[what],
        value: sum(looks.map((one) => one[what]!)) / looks.length,
      })),
  );
  return [...means, { name: "deleting", unit: "%", value: 100 * deleting }];
}

async function look(monitorUrl: string, hosts: readonly Remote<ChainHost>[]): Promise<Figures> {
  const page = async (path: string) => (await fetch(`${monitorUrl}/${path}`)).json();
  const { storage, config, account_details: accounts } = (await page("jsz?streams=1")) as Jsz;
  const { mem } = (await page("varz")) as { mem: number };
  const memory = await Promise.all(hosts.map((host) => host.ask("memory")));
  const sizeOf = (file: string) =>
    statSync(join(config.store_dir, file), { throwIfNoEntry: false })?.size ?? 0;
  return {
    stored: storage / 1e6,
    files: sum(globSync("*/streams/*/msgs/*", { cwd: config.store_dir }).map(sizeOf)) / 1e6,
    subjects: sum(accounts[0].stream_detail.map(({ state }) => state.num_subjects ?? 0)),
    "broker's memory": mem / 1e6,
    "host's memory": Math.max(...memory.map(({ rss }) => rss)) / 1e6,
    "host's heap": Math.max(...memory.map(({ heapUsed }) => heapUsed)) / 1e6,
  };
}

async function deletingShare(port: number, ms: number): Promise<number> {
  const answer = await fetch(`http://127.0.0.1:${port}/debug/pprof/profile?seconds=${ms / 1_000}`);
  const stacks = stacksOf(await answer.arrayBuffer());
  const deleting = stacks.filter(({ stack }) => DELETING.test(stack));
  return sum(deleting.map(({ samples }) => samples)) / sum(stacks.map(({ samples }) => samples));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, one) => total + one, 0);
}
