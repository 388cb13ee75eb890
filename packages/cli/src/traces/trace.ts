import { MeshError, quote, toMs, type Duration } from "@plexus/core";
import type { Mesh, SpanRecord, Trace } from "@plexus/mesh";
import type { Command } from "commander";
import {
  countArgument,
  durationArgument,
  meshCommand,
  type MeshOptions,
} from "../arguments/mesh-options.ts";
import { wholeTaskId } from "../arguments/short-id.ts";
import { dollars } from "../terminal/dollars.ts";
import { ago, oneLine, paint, print, printJson, shorten } from "../terminal/output.ts";
import { printTable } from "../terminal/table.ts";

interface Options extends MeshOptions {
  readonly search?: string;
  readonly failed?: true;
  readonly slower?: Duration;
  readonly limit: number;
}

const BAR = 16;
const DEEPEST = 12;
const HOW =
  "Processes record traces with PLEXUS_TRACES=1, and the broker keeps them for up to a day.";

/** `plexus trace` */
export function traceCommand(): Command {
  return meshCommand("trace", "list recent traces, or show the spans of one")
    .argument("[id]", "of a trace, or of a task, message, run or thread in it")
    .option("--search <text>", "list those with this in a span's name, error or process")
    .option("--failed", "list those in which something has failed")
    .option("--slower <duration>", "list those that took at least this long", durationArgument)
    .option("--limit <n>", "list at most this many", countArgument, 20)
    .addHelpText("after", `\n${HOW}\nWith --json, spans have all their attributes.`)
    .inspectAction(async (mesh, id: string | undefined, options: Options, signal: AbortSignal) => {
      if (id === undefined || id === "list") return list(mesh, options, signal);
      const trace = await mesh.traces.get(await wholeTaskId(mesh, id), { signal });
      if (trace === undefined) {
        throw new MeshError("NO_TRACE", `Mesh ${mesh.mesh} keeps no trace of ${quote(id)}. ${HOW}`);
      }
      return options.json ? printJson(trace) : show(trace);
    });
}

async function list(mesh: Mesh, options: Options, signal: AbortSignal): Promise<void> {
  const { search, failed, slower, limit } = options;
  const traces = await mesh.traces.list({
    search,
    failed,
    slowerMs: toMs(slower ?? 0),
    limit,
    signal,
  });
  if (options.json) return printJson(traces);
  if (traces.length === 0) {
    return print(
      (search ?? failed ?? slower) ? "No trace matches." : `No traces in mesh ${mesh.mesh}. ${HOW}`,
    );
  }
  const rows = traces.map((one) => [
    oneLine(one.id),
    ago(one.at),
    time(one.ms),
    String(one.count),
    one.failed > 0 ? paint("red", String(one.failed)) : "-",
    oneLine(one.name),
  ]);
  printTable(["TRACE", "BEGAN", "TOOK", "SPANS", "FAILED", "FIRST SPAN"], rows, {
    cut: ["FIRST SPAN"],
  });
}

function show({ id, at, ms, count, spans }: Trace): void {
  print(`${paint("bold", `Trace ${oneLine(id)}`)}, ${ago(at)}, took ${time(ms)}\n`);
  const place = (moment: number) =>
    Math.min(BAR - 1, Math.floor(((moment - at) / (ms || 1)) * BAR));
  for (const span of spans) {
    const [from, to] = [place(span.at), place(span.at + span.ms)];
    const bar = ""
      .padEnd(from)
      .padEnd(to + 1, "━")
      .padEnd(BAR);
    const name = "  ".repeat(Math.min(span.depth, DEEPEST)) + oneLine(span.name);
    print(
      `${paint(span.error ? "red" : "cyan", bar)} ${time(span.ms).padStart(8)}  ${name}  ${remarks(span)}`,
    );
  }
  if (spans.length < count) print(`\nThese are the first ${spans.length} of ${count} spans.`);
}

function remarks({ process, error, attributes }: SpanRecord): string {
  const {
    "plexus.attempt": attempt,
    "plexus.cost_usd": cost,
    "gen_ai.usage.input_tokens": tokens,
  } = attributes;
  const facts = [
    process,
    attributes["http.response.status_code"],
    Number(attempt) > 1 && `attempt ${attempt}`,
    attributes["plexus.waits"] && "paused here",
    tokens && `${tokens} + ${attributes["gen_ai.usage.output_tokens"]} tokens`,
    attributes["plexus.unpriced"]
      ? `cost ${dollars(Number(cost), true)}`
      : cost && dollars(Number(cost)),
  ];
  const said = paint("dim", oneLine(facts.filter(Boolean).join(", ")));
  if (!error) return said;
  return `${said}  ${paint("red", shorten(oneLine(`${error.code} ${error.message ?? ""}`.trim())))}`;
}

function time(ms: number): string {
  return ms < 1_000 ? `${ms.toFixed(1)} ms` : `${(ms / 1_000).toFixed(1)} s`;
}
