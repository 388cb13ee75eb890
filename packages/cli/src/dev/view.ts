import type { ProcessEvent } from "@plexus/local";
import { describeDecision, type ScalingEvent } from "@plexus/ops";
import type { BrokerFacts } from "./broker.ts";
import { shown } from "./store.ts";
import { escapeControls, note, paint, print, printJson } from "../terminal/output.ts";
import { CrashOutput } from "./crash-output.ts";
import { ownStyle } from "../terminal/terminal.ts";

/** An event that `plexus dev` prints. */
export type DevEvent =
  | ProcessEvent
  | ScalingEvent
  | ({
      readonly event: "broker";
      readonly mesh: string;
      readonly console: string | undefined;
    } & BrokerFacts)
  | {
      readonly event: "ready";
      readonly process: string;
      readonly agent: string;
      readonly instance: string;
    }
  | {
      readonly event: "reloading";
      readonly files: readonly string[];
      readonly processes: readonly string[];
    }
  | { readonly event: "mesh-file-changed"; readonly file: string; readonly problem?: string }
  | { readonly event: "gateway"; readonly url: string; readonly taken: boolean }
  | { readonly event: "gateway"; readonly problem: string }
  | { readonly event: "stopping" };

/** Displays the events of `plexus dev`. */
export interface DevView {
  readonly show: (event: DevEvent) => void;
}

const HOLD_MS = 1_000; // how long repeated lines are held; a stack trace comes just before the crash

const SECURED =
  "secured: each agent may do what its role says; your commands and scripts here are admin";

const COLORS = ["cyan", "magenta", "yellow", "blue", "green", "redBright"] as const;

/** Prefixed, coloured lines, or one JSON document per line. */
export function devView(processes: readonly string[], json: boolean): DevView {
  if (json) return { show: (event) => printJson({ time: new Date().toISOString(), ...event }) };
  const width = Math.max(...processes.map((name) => name.length), "plexus".length);
  const own = paint("dim", `${"plexus".padEnd(width)} │`);
  const prefix = new Map<string, string>();
  const words = new Map<string, CrashOutput>();
  return {
    show: (event) => {
      if (event.event === "stopping") {
        note(`${own} ${describe(event)}`);
        return;
      }
      const process = "process" in event ? event.process : "";
      if (process !== "" && !prefix.has(process)) {
        prefix.set(
          process,
          paint(COLORS[prefix.size % COLORS.length]!, `${process.padEnd(width)} │`),
        );
        words.set(process, new CrashOutput());
      }
      const head = prefix.get(process) ?? own;
      for (const line of linesOf(event, words.get(process), (late) => print(`${head} ${late}`))) {
        print(`${head} ${line}`);
      }
    },
  };
}

/** Formats an event as lines. Lines that a process repeats on its way into the same crash are held back, at least briefly. */
function linesOf(
  event: DevEvent,
  words: CrashOutput | undefined,
  later: (line: string) => void,
): string[] {
  const line = describe(event);
  if (event.event === "broker") {
    const first = event.console ? [`console at ${paint("cyan", event.console)}`, line] : [line];
    return event.embedded
      ? [...first, aboutStore(event), ...(event.authority ? [SECURED] : [])]
      : first;
  }
  if (words === undefined) return [line];
  if (event.event === "line" && event.stream === "stderr") {
    const held = words.holding;
    const lines = words.say(line);
    if (!held && words.holding) {
      const release = words.releaseLater();
      setTimeout(() => release().forEach((late) => later(late)), HOLD_MS).unref();
    }
    return lines;
  }
  if (event.event === "line") return [line];
  if (event.event === "crashed" && words.crash()) {
    return [`${line}, ${paint("dim", "with the same words as before")}`];
  }
  const lines = [...words.release(), line];
  if (event.event === "started") words.begin();
  return lines;
}

function aboutStore({ store, fresh = true }: BrokerFacts): string {
  if (store === undefined) return paint("yellow", "what it stores ends with this command");
  if (fresh) return `what it stores is kept in ${shown(store)}`;
  return `continues with what is stored in ${shown(store)}; --fresh starts empty`;
}

function describe(event: DevEvent): string {
  switch (event.event) {
    case "broker": {
      const server = event.embedded ? `embedded nats-server ${event.version}` : "the broker";
      return `mesh ${paint("bold", event.mesh)} on ${server} at ${event.url}`;
    }
    case "gateway":
      if ("problem" in event) return paint("yellow", `no gateway runs: ${event.problem}`);
      return `gateway at ${event.url} (HTTP, MCP, A2A)${event.taken ? paint("yellow", ": its own port is taken") : ""}`;
    case "decision":
      return event.problem ? paint("yellow", describeDecision(event)) : describeDecision(event);
    case "autoscaler":
      if ("problem" in event) return paint("yellow", `autoscaler: ${event.problem}`);
      return paint("dim", `this autoscaler ${event.leading ? "leads" : "does not lead"}`);
    case "started":
      return paint("dim", `started, pid ${event.pid}`);
    case "ready":
      return `${paint("green", "ready")} as ${event.instance}`;
    case "line":
      return logLine(event.line);
    case "stopped":
      return event.signal === "SIGKILL"
        ? paint("yellow", "killed: it did not stop in time")
        : paint("dim", "stopped");
    case "ended":
      return paint("dim", "ended with exit code 0: its work is done");
    case "crashed":
      return paint("red", `crashed: ${event.signal ?? `exit code ${event.code}`}`);
    case "restarting":
      return paint("yellow", `starts again in ${event.inMs} ms (attempt ${event.attempt})`);
    case "reloading":
      return `${event.files.map((file) => file.split("/").at(-1)).join(", ")} changed: reloading ${event.processes.join(", ")}`;
    case "mesh-file-changed":
      return event.problem === undefined
        ? paint("dim", `${shown(event.file)} is read again`)
        : paint("yellow", `${shown(event.file)} is not applied: ${event.problem}`);
    default:
      return "stopping: processes drain first; Ctrl-C again kills them";
  }
}

const LEVELS: Record<number, [string, "yellow" | "red" | "dim"]> = {
  40: ["warn", "yellow"],
  50: ["error", "red"],
  60: ["fatal", "red"],
};

/** Keeps an agent's own colors, and resets them at the end of the line. */
function withOwnColors(line: string): string {
  const colored = ownStyle(line);
  return colored === line ? line : `${colored}${ownStyle("\u001b[0m")}`;
}

/** Formats an agent's JSON (pino) log line as its level and message. */
function logLine(line: string): string {
  if (!line.startsWith('{"level":')) return withOwnColors(line);
  try {
    const entry = JSON.parse(line) as { level: number; msg?: string; err?: { message?: string } };
    const [level, color] = LEVELS[entry.level] ?? ["log", "dim"];
    const said = entry.err?.message?.split(": ") ?? []; // pino joins the messages of causes with ": "
    const cause = said.every((part) => entry.msg?.includes(part)) ? "" : `: ${said.join(": ")}`;
    return `${paint(color, level)} ${escapeControls(`${entry.msg ?? ""}${cause}`)}`;
  } catch {
    return line;
  }
}
