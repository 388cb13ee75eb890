import { setTimeout as sleep } from "node:timers/promises";
import { MeshError, didYouMean } from "@plexus/core";
import {
  FIGURE_ORDERS,
  greatestFirst,
  type AgentFigures,
  type InstanceFigures,
  type Mesh,
  type MeshFigures,
  type PairFigures,
  type WorkFigures,
} from "@plexus/mesh";
import { Option, type Command } from "commander";
import { meshCommand, nameArgument, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, oneLine, paint, print, printJson } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

type Compared = AgentFigures | InstanceFigures;

interface StatsOptions extends MeshOptions {
  readonly lifetime?: true;
  readonly sort?: (typeof FIGURE_ORDERS)[number];
  readonly watch?: true;
}

const AGAIN_MS = 2_000;
const UNKNOWN = "unknown";
const WORK = ["COUNT", "RATE", "ERRORS", "MEAN", "MAX", "IN", "OUT"];
const PAIRS = ["FROM", "TO", "KIND", "COUNT", "RATE", "MEAN DELAY", "MAX DELAY", "BYTES"];
const LAYOUT = { spare: ["COUNT", "BYTES", "OUT", "IN"] };

/** `plexus agents stats` */
export function statsCommand(): Command {
  return meshCommand("stats", "compare agents: times, rates, errors, CPU, memory, delays")
    .argument("[agent]", "only this one, by version, capability and instance", nameArgument)
    .option("--lifetime", "since each instance began, instead of the last minute")
    .addOption(new Option("--sort <figure>", "the greatest first").choices(FIGURE_ORDERS))
    .option("-w, --watch", "again every two seconds, until Ctrl-C")
    .addHelpText(
      "after",
      "\nCalls, attempts of tasks and commands count alike. With --json: {period, agents, pairs};\nwhat is unknown is null.",
    )
    .inspectAction(stats);
}

async function stats(
  mesh: Mesh,
  agent: string | undefined,
  options: StatsOptions,
  signal: AbortSignal,
): Promise<void> {
  const { lifetime, sort, watch, json, timeout } = options;
  if (agent !== undefined && !watch && mesh.agents(agent).length === 0) {
    const hint = didYouMean(
      agent,
      mesh.agents().map((one) => one.agent),
    );
    throw new MeshError(
      "NO_AGENT",
      `No instance of agent ${agent} is in mesh ${mesh.mesh}.${hint}`,
    );
  }
  do {
    const found = await mesh.agents.figures(agent, {
      period: lifetime ? "lifetime" : "minute",
      timeout,
    });
    const figures = { ...found, agents: greatestFirst(found.agents, sort) };
    if (watch && !json) print(paint("dim", `\n${new Date().toISOString().slice(11, 19)}`));
    if (json) printJson(figures);
    else if (figures.agents.length === 0) print(`No agents in mesh ${mesh.mesh}.`);
    else show(figures, agent !== undefined, sort);
    if (watch) await sleep(AGAIN_MS, undefined, { signal }).catch(() => undefined);
  } while (options.watch && !signal.aborted);
}

function show(
  { period, agents, pairs }: MeshFigures,
  inDetail: boolean,
  sort: StatsOptions["sort"],
): void {
  const rows = agents.map((one) =>
    row(paint("bold", one.agent), one, one.sharesProcess ? "*" : ""),
  );
  printTable(["AGENT", ...WORK, "CPU", "MEMORY"], rows, LAYOUT);
  for (const { capabilities, instances, versions } of inDetail ? agents : []) {
    if (versions.length > 1)
      section(["VERSION", "INSTANCES", "SHARE", "FAILED", ...WORK], versionRows(versions));
    section(
      ["CAPABILITY", "KIND", ...WORK],
      capabilities.map((one) =>
        [oneLine(one.capability), oneLine(one.kind)].concat(workCells(one)),
      ),
    );
    section(
      ["INSTANCE", ...WORK, "CPU", "MEMORY"],
      greatestFirst(instances, sort).map((one) => row(one.instance, one)),
    );
  }
  section(PAIRS, pairs.filter(({ count }) => count > 0).map(pairRow));
  if (period === "minute")
    note("Of the last minute; --lifetime counts from each instance's start.");
  if (agents.some(({ sharesProcess }) => sharesProcess))
    note("* Of processes that host other agents, too.");
  for (const { agent, instances } of agents)
    for (const [why, some] of Map.groupBy(instances, ({ unknown }) => unknown))
      if (why)
        note(`${agent}: unknown for ${some.length} of ${instances.length} instances (${why}).`);
}

function section(header: readonly string[], rows: readonly string[][]): void {
  if (rows.length === 0) return;
  print("");
  printTable(header, rows, LAYOUT);
}

function row(name: string, { work, cpu, memoryBytes }: Compared, mark = ""): string[] {
  return [
    name,
    ...(work ? workCells(work) : WORK.map(() => UNKNOWN)),
    cpu === null ? UNKNOWN : `${(cpu * 100).toFixed(1)}%${mark}`,
    memoryBytes === null ? UNKNOWN : size(memoryBytes) + mark,
  ];
}

/** Rows by version, with its share of the work and its failure rate. Raw counts say little if one version has far more work. */
function versionRows(versions: AgentFigures["versions"]): string[][] {
  const all = versions.reduce((sum, { work }) => sum + (work?.perSecond ?? 0), 0);
  return versions.map(({ version, instances, work }) =>
    [oneLine(version), String(instances)].concat(
      work
        ? [percent(work.perSecond, all), percent(work.errors, work.count), ...workCells(work)]
        : [UNKNOWN, UNKNOWN, ...WORK.map(() => UNKNOWN)],
    ),
  );
}

function workCells({ count, perSecond, errors, meanMs, maxMs, bytesIn, bytesOut }: WorkFigures) {
  const failed = errors > 0 ? paint("red", String(errors)) : "0";
  return [
    String(count),
    rate(perSecond),
    failed,
    time(meanMs),
    time(maxMs),
    size(bytesIn),
    size(bytesOut),
  ];
}

function pairRow(pair: PairFigures): string[] {
  const from = oneLine(pair.from) + (pair.fromKind === "process" ? paint("dim", " (process)") : "");
  const delays = [pair.meanDelayMs, pair.maxDelayMs].map(time);
  return [
    from,
    pair.to,
    oneLine(pair.kind),
    String(pair.count),
    rate(pair.perSecond),
    ...delays,
    size(pair.bytes),
  ];
}

const short = (value: number): number => Number(value.toPrecision(value < 1 ? 2 : 3));
const percent = (part: number, all: number): string =>
  all > 0 ? `${short((100 * part) / all)}%` : "-";
const rate = (perSecond: number): string => `${short(perSecond)}/s`;

function time(ms: number | null): string {
  if (ms === null) return "-";
  return ms < 1_000 ? `${short(ms)} ms` : `${short(ms / 1_000)} s`;
}

function size(bytes: number): string {
  const power = Math.min(3, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${short(bytes / 1_000 ** power)} ${["B", "kB", "MB", "GB"][power]}`;
}
