import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { rateOf } from "../durable/work.ts";
import { atSize, COSTS, SIZES, type WorkloadName } from "../growth/sizes.ts";
import { HEADROOM } from "../headroom/figures.ts";
import { type Medians, readRecord, RECORDS, rounded } from "../records.ts";
import { SCALE_OUT } from "../scale-out/figures.ts";

export const PAGE = join(RECORDS, "..", "benchmarks.md");
export const CAPACITY_PAGE = join(RECORDS, "..", "operating", "capacity.md");
export const README = join(RECORDS, "..", "..", "README.md");

const SOURCE = "Measured on Plexus";
const LATENCY = "latency, p50";

/** The first row is the head. */
type Rows = string[][];

/** For each heading of the page: the record that the first table behind it shows, and how. */
const TABLES: Record<string, readonly [bench: string, rows: (record: Medians) => Rows]> = {
  "## Streamed conversations": ["chat", streamed],
  "## Flushed writes": ["durable", flushed],
  "## Take-over after a crash": ["takeover", takeover],
  "## Idle conversations": ["conversations", idle],
  "## Long conversations": ["conversations", long],
  "## The trading demo": ["headroom", coldRuns],
  "## A lone event": ["events", lone],
  "## Long work": ["growth", growth],
  "## Answers to waiting handlers": ["approvals", approvals],
  "## Events by key": ["events", events],
  "## Slow disks": ["events", disks],
  "## Calls": ["rpc", calls],
};

/** The page, with its tables made of the records. A bench without a record has no table. */
export function withTables(page: string, folder = RECORDS): string {
  return Object.entries(TABLES).reduce((text, [heading, [bench, rowsOf]]) => {
    const record = readRecord(bench, folder);
    return record ? withTable(text, heading, rowsOf(record), sourceOf(record)) : text;
  }, page);
}

function sourceOf({ bench, quick, rounds, release, cores }: Medians): string {
  const command = `\`npm run bench -- ${bench}${quick ? " --quick" : ""}\``;
  const times =
    rounds === undefined ? "" : ` in ${rounds === 1 ? "one round" : `${rounds} rounds`}`;
  return `${SOURCE} ${release} and ${cores} cores, by ${command}${times} ([record](measured/${bench}.json)).`;
}

/** The page on capacity, with its tables made of the record of `scale-out`. */
export function withCapacity(page: string): string {
  const record = readRecord("scale-out", RECORDS)!;
  const withClusters = withTable(page, "## More brokers", clusters(record));
  return withTable(withClusters, "## One listener", oneListener(record));
}

/** The README, with its table of speed made of the records. */
export function withHeadlines(page: string): string {
  const [ofEvents, demo] = [readRecord("events", RECORDS)!, readRecord("headroom", RECORDS)!];
  const besideRestate = (title: string, work: string, name = "events", unit = "/s") => [
    title,
    spread(ofEvents, name, `plexus, ${work}`, unit),
    `Restate: ${spread(ofEvents, name, `restate, ${work}`, unit)}`,
  ];
  const rows = [
    ["measure", "Plexus", "for comparison"],
    besideRestate("a listener's events, on a local disk", "quick"),
    besideRestate("the same with 4 ms a flush, as on a network volume", "quick, 4 ms"),
    besideRestate("a lone event, until its step has ended", "steady", LATENCY, " ms"),
    ...demoHeadlines(demo),
  ];
  const source = `${SOURCE} ${ofEvents.release} by \`npm run bench -- events\`, and the demo on ${demo.release} by \`npm run bench -- headroom\`.`;
  return withTable(page, "## Speed", rows, source);
}

const headline = (title: string, figure: string, target?: string) => [
  title,
  figure,
  target === undefined ? "" : `target: ${target}`,
];

function demoHeadlines(demo: Medians): Rows {
  const { saturation, cpu, decision, order } = HEADROOM;
  const flooded = spread(demo, saturation, "today, flooded", "/s");
  const paced = (name: string, unit: string) => spread(demo, name, "today", unit);
  return [
    headline("the trading demo's signals, sent in batches", flooded, "10,000/s"),
    headline("its mean decision at 10,000/s, from a cold start", paced(decision, " ms"), "50 ms"),
    headline("its mean order in those runs, until it is booked", paced(order, " ms")),
    headline("its CPU time in those runs, of one core", paced(cpu, " %")),
  ];
}

/** Replaces the table of a section, and the line about its source. A section without a table gets it after its first paragraph. */
function withTable(page: string, heading: string, rows: Rows, source?: string): string {
  const at = page.indexOf(`\n${heading}\n`);
  if (at === -1) throw new Error(`The page lacks the heading "${heading}".`);
  const next = page.indexOf("\n## ", at + 1);
  const end = next === -1 ? page.length : next;
  const section = page.slice(at, end);
  const block = table(rows) + (source === undefined ? "" : `\n${source}\n`);
  const old = new RegExp(`(?:^\\|.*\\n)+(?:\\n${SOURCE}.*\\n)?`, "m");
  const changed = old.test(section)
    ? section.replace(old, () => block)
    : section.replace(/\n\n.+\n/, (paragraph) => `${paragraph}\n${block}`);
  return page.slice(0, at) + changed + page.slice(end);
}

export function writeTables(): void {
  writeFileSync(PAGE, withTables(readFileSync(PAGE, "utf8")));
  writeFileSync(CAPACITY_PAGE, withCapacity(readFileSync(CAPACITY_PAGE, "utf8")));
  writeFileSync(README, withHeadlines(readFileSync(README, "utf8")));
}

function clusters(record: Medians): Rows {
  const { rate, brokerCpu, hostCpu, used } = SCALE_OUT;
  const rows = record.contenders
    .filter((one) => one !== "one listener")
    .map((one) => [
      one,
      spread(record, rate, one, "/s"),
      `${rounded(record.median(brokerCpu, one))} ms`,
      `${rounded(record.median(hostCpu, one))} ms`,
      `${rounded(record.median(used, one))} %`,
    ]);
  return [["brokers", rate, brokerCpu, hostCpu, used], ...rows];
}

function oneListener(record: Medians): Rows {
  const { rate, dispatcherCpu } = SCALE_OUT;
  const ms = record.median(dispatcherCpu, "one listener");
  return [
    [rate, dispatcherCpu, "calculated for a whole core"],
    [
      spread(record, rate, "one listener", "/s"),
      `${rounded(ms)} ms`,
      `${rounded(1_000 / ms, 2)}/s`,
    ],
  ];
}

const CHATTERS = {
  assistant: "an assistant",
  flushed: "an assistant, flushed",
  cluster: "an assistant, flushed, three brokers",
  gateway: "an assistant, through a gateway",
  plexus: "a hosted `modelAgent`",
  "ai-sdk": "the AI SDK's bare loop",
  mastra: "Mastra's durable agent",
  floor: "the floor",
};

const time = (ms: number) => (ms < 1_000 ? `${rounded(ms)} ms` : `${rounded(ms / 1_000)} s`);

function streamed({
  cases,
  contenders,
  median,
  missing = [],
  once = [],
  rounds = 1,
}: Medians): Rows {
  const worst = (name: string, contender: string) =>
    String(cases.find((one) => one.name === name && one.contender === contender)?.max);
  const hasGaps = cases.some(({ name }) => name === "longest gap");
  const gap = (one: string) => (hasGaps ? time(median("longest gap", one)) : "not measured");
  const head = ["conversations", "held by", "rounds", "CPU for a turn", "longest gap"].concat([
    "first piece, p50",
    "pieces a turn",
    "peak memory",
    "failed turns",
    "extra model calls",
  ]);
  const figures = (one: string) =>
    contenders.includes(one)
      ? [
          String(once.includes(one) ? 1 : rounds),
          spread({ cases }, "CPU a turn", one, " ms"),
          gap(one),
          spread({ cases }, "first piece, p50", one, " ms"),
          rounded(median("pieces a turn", one)),
          `${rounded(median("peak memory", one))} MB`,
          worst("failed turns", one),
          worst("extra model calls", one),
        ]
      : ["did not finish"];
  const all = [...contenders, ...missing.map(({ contender }) => contender)];
  const loads = [...new Set(all.map((one) => Number(one.split(" × ")[1])))];
  const rows = loads.flatMap((load) =>
    Object.entries(CHATTERS)
      .filter(([name]) => all.includes(`${name} × ${load}`))
      .map(([name, who]) =>
        [load.toLocaleString("en-US"), who].concat(figures(`${name} × ${load}`)),
      ),
  );
  return [head, ...rows];
}

/** A median, followed by its lowest and its highest round if they differ. */
function spread(
  { cases }: Pick<Medians, "cases">,
  name: string,
  contender: string,
  unit: string,
): string {
  const found = cases.find((one) => one.name === name && one.contender === contender);
  if (found === undefined) return "not measured";
  const [median, min, max] = [found.median, found.min, found.max].map((one) => rounded(one));
  return `${median}${unit}${min === max ? "" : ` (${min}–${max})`}`;
}

function events(record: Medians): Rows {
  const row = (title: string, work: string, name = "events", unit = "/s") => [
    title,
    ...["plexus", "restate", "nats"]
      .map((engine) => `${engine}, ${work}`)
      .map((one) => (record.contenders.includes(one) ? spread(record, name, one, unit) : "")),
  ];
  return [
    ["handlers", "Plexus", "Restate", "raw nats.js"],
    row("quick", "quick"),
    row("quick, CPU for an event", "quick", "CPU for an event", " ms"),
    row("quick, with `gather`", "gather"),
    row("two, chained by `emit`", "chain"),
    row("slow", "slow"),
    ["slow, on one host with 16 slots", spread(record, "events", "one host", "/s")],
    ["slow, on four such hosts", spread(record, "events", "four hosts", "/s")],
  ];
}

function disks(record: Medians): Rows {
  const row = (title: string, work: string, name = "events", unit = "/s") => [
    title,
    ...["plexus", "restate", "three brokers"].map((engine) => {
      const one = `${engine}, ${work}`;
      const isMeasured = record.cases.some((each) => each.contender === one && each.name === name);
      return isMeasured ? spread(record, name, one, unit) : "";
    }),
  ];
  return [
    ["handlers, and the delay of a flush", "Plexus", "Restate", "Plexus on three brokers"],
    row("quick, 1 ms", "quick, 1 ms"),
    row("quick, 4 ms", "quick, 4 ms"),
    row("the same, until the queue is empty", "quick, 4 ms", "events, until the queue is empty"),
    row("slow, 4 ms", "slow, 4 ms"),
  ];
}

function takeover(record: Medians): Rows {
  const ends = ["until the repeated model call", "until the reader's next piece, p95"];
  const times = (one: string) => ends.map((end) => spread(record, `kill -9 ${end}`, one, " ms"));
  return [
    ["held by", "conversations", ...ends],
    ["an assistant", "1", ...times("plexus")],
    ["Restate", "1", ...times("restate")],
    ["an assistant", "400", ...times("plexus-400")],
  ];
}

function flushed({ median, cases }: Medians): Rows {
  const postgres = `PostgreSQL ${median("version of PostgreSQL", "dbos")}`;
  const engines = {
    plexus: "Plexus, one broker",
    cluster: "Plexus, three brokers",
    restate: "Restate",
    dbos: `DBOS, ${postgres}, 10 connections`,
    "dbos-64": `DBOS, ${postgres}, 64 connections`,
    unflushed: "Plexus, one broker, not flushed",
  };
  const rates = (work: Parameters<typeof rateOf>[0], contender: string) =>
    [1, 64].map((open) => spread({ cases }, rateOf(work, open), contender, "/s"));
  const rows = Object.entries(engines).map(([contender, who]) =>
    [who].concat(
      rates("task", contender),
      rates("steps", contender),
      who.startsWith("Plexus") ? rates("workflow", contender) : ["", ""],
      `${rounded(median("a flush of the disk, p50", contender))} ms`,
    ),
  );
  const works = ["task", "ten steps", "workflow"].flatMap((work) => [
    `${work}, 1 open`,
    `${work}, 64 open`,
  ]);
  return [["engine", ...works, "a flush of the disk"], ...rows];
}

function idle({ median, contenders }: Medians): Rows {
  const memory = ["heap", "RSS", "heap of a fresh host", "RSS of a fresh host"];
  const first = "from the kill to its first answer";
  const rows = contenders
    .filter((one) => one.endsWith(" idle"))
    .map((one) =>
      [one.replace(" idle", "")].concat(
        memory.map((name) => `${rounded(median(name, one), 3)} MB`),
        `${rounded(median(first, one) / 1_000)} s`,
      ),
    );
  return [["conversations", ...memory, first], ...rows];
}

function long({ median, ratios }: Medians): Rows {
  const [, late, early] = /turn (\d+) ÷ turn (\d+)/.exec(ratios.map(({ name }) => name).join())!;
  const parts = ["CPU of the host", "CPU of the broker", "CPU of the caller", "CPU"];
  const rows = Object.entries({ short: early!, long: late! }).map(([which, turn]) =>
    [Number(turn).toLocaleString("en-US")].concat(
      rounded(median(`messages in the prompt, ${which}`, "turns"), 4),
      parts.map((name) => `${rounded(median(`${name}, ${which}`, "turns"))} ms`),
      `${rounded(median(`CPU, ${which}`, "turns") / median("CPU, short", "turns"), 3)} ×`,
      `${rounded(median(`CPU of sending the prompt, ${which}`, "turns"))} ms`,
    ),
  );
  const head = ["host", "broker", "caller", "together", "ratio", "sending that prompt"];
  return [["near turn", "messages in the prompt", ...head], ...rows];
}

function coldRuns(record: Medians): Rows {
  return [
    ["measure", "the demo"],
    ["CPU time of all processes, of one core", spread(record, HEADROOM.cpu, "today", " %")],
    ["a decision's mean latency", spread(record, HEADROOM.decision, "today", " ms")],
    ["an order's mean latency", spread(record, HEADROOM.order, "today", " ms")],
    ["saturation", spread(record, HEADROOM.saturation, "today, flooded", " signals/s")],
  ];
}

function lone(record: Medians): Rows {
  const row = (title: string, work: string) => [
    title,
    ...["plexus", "restate", "nats", "three brokers"]
      .map((engine) => `${engine}, ${work}`)
      .map((one) => (record.contenders.includes(one) ? spread(record, LATENCY, one, " ms") : "")),
  ];
  return [
    ["the delay of a flush", "Plexus", "Restate", "raw nats.js", "Plexus on three brokers"],
    row("none", "steady"),
    row("4 ms", "steady, 4 ms"),
  ];
}

function growth({ median, contenders }: Medians): Rows {
  const rows = contenders.map((workload) => {
    const size = SIZES[workload as WorkloadName];
    const cells = (cost: string, unit: string, per: number) => {
      const [usual, large] = [
        median(atSize(cost, 1), workload),
        median(atSize(cost, 10), workload),
      ];
      const both = `${rounded(usual / per)} → ${rounded(large / per)} ${unit}`;
      return [both, (large / (10 * usual)).toFixed(2)];
    };
    return [`\`${workload}\``, `${rounded(size)} → ${rounded(10 * size)}`].concat(
      cells(COSTS.cpu, "ms", 1),
      cells(COSTS.bytes, "MB", 1e6),
    );
  });
  return [["workload", "size", COSTS.cpu, "ratio", COSTS.bytes, "ratio"], ...rows];
}

function approvals(record: Medians): Rows {
  const row = (name: string, unit: string) => [name, spread(record, name, "container", unit)];
  return [
    ["measure", "one host"],
    row("answers worked off", "/s"),
    row("from an answer to its payout", " ms"),
    row("another customer's event", " ms"),
    row("the host's peak memory", " MB"),
  ];
}

function calls({ median }: Medians): Rows {
  const clients = {
    plexus: "Plexus",
    signed: "Plexus, signed",
    confidential: "Plexus, confidential",
    nats: "raw nats.js",
    moleculer: "Moleculer",
    "moleculer-guarded": "Moleculer with breaker and metrics",
  };
  const rows = Object.entries(clients).map(([contender, who]) => [
    who,
    `${rounded(median("calls, 64 outstanding", contender))} calls/s`,
    `${rounded(median("p50, 1 outstanding", contender))} ms`,
    `${rounded(median("p99, 1 outstanding", contender))} ms`,
  ]);
  return [["library", "64 calls open", "one call open, p50", "one call open, p99"], ...rows];
}

/** Aligned as the formatter would do it. A short row ends with empty cells. */
function table(rows: Rows): string {
  const [head = [], ...body] = rows;
  const widths = head.map((_, i) => Math.max(3, ...rows.map((row) => row[i]?.length ?? 0)));
  return [head, widths.map((width) => "-".repeat(width)), ...body]
    .map((row) => `| ${widths.map((width, i) => (row[i] ?? "").padEnd(width)).join(" | ")} |\n`)
    .join("");
}
