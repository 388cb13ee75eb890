import { KINDS, MeshError, toMs } from "@plexus/core";
import type { Mesh, TappedMessage } from "@plexus/mesh";
import { InvalidArgumentError, Option, type Command } from "commander";
import { countArgument, meshCommand, type MeshOptions } from "../arguments/mesh-options.ts";
import { note, oneLine, paint, print, printJson, shorten } from "../terminal/output.ts";
import {
  contentOf,
  createFilter,
  hintAt,
  localSubject,
  shownKind,
  type TailFilter,
} from "./tail-filter.ts";
import { visible } from "../terminal/terminal.ts";

interface TailOptions extends MeshOptions, Omit<TailFilter, "pattern"> {
  readonly count?: number;
  readonly full?: true;
}

/** Maximum unread bytes on stdout. Above this, messages are dropped and counted, so that memory does not grow. */
const UNREAD_BYTES = 8 * 1024 * 1024;
const SHORT = 160;
const KIND_NAMES = ["task", "state", "journal", ...Object.keys(KINDS)];

/** `plexus tail` */
export function tailCommand(): Command {
  return meshCommand("tail", "show the messages of a mesh, decoded, as they pass")
    .argument(
      "[pattern]",
      "subjects without the mesh's name: evt.bars.*, rpc.analyst, task, state.cart, journal (default: all)",
    )
    .addOption(
      new Option("--kind <kinds>", `comma separated: ${KIND_NAMES.join(", ")}`).argParser(
        kindsArgument,
      ),
    )
    .option("--agent <name>", "messages to and from this agent")
    .option("--name <name>", "this capability, topic, state, journal or control verb")
    .option("--sender <id>", "from senders whose id has this prefix")
    .option("--match <text>", "messages whose name or content contains the text")
    .option("-n, --count <n>", "stop after this many messages", countArgument)
    .option("--full", "do not shorten long messages, and show questions for contracts")
    .addHelpText(
      "after",
      "\nExample: plexus tail 'evt.bars.*' --match SPX --count 10\n\nWith --timeout and --count, exits 5 when fewer messages came in time. --json: one line each.",
    )
    .inspectAction(tail);
}

function kindsArgument(text: string): string[] {
  const kinds = text.split(",").map((kind) => kind.trim());
  const unknown = kinds.find((kind) => !KIND_NAMES.includes(kind));
  if (unknown !== undefined) {
    throw new InvalidArgumentError(`"${unknown}" is none of ${KIND_NAMES.join(", ")}.`);
  }
  return kinds;
}

function tail(
  mesh: Mesh,
  pattern: string | undefined,
  options: TailOptions,
  signal: AbortSignal,
): Promise<void> {
  const { count = Infinity, timeout } = options;
  const wanted = createFilter(mesh, { ...options, ...(pattern === undefined ? {} : { pattern }) });
  // Nearly every `plexus` command asks for contracts first, so those messages are shown only on request.
  const showsContracts = options.json ?? options.full ?? options.name ?? options.kind ?? pattern;
  const hint = pattern && !options.json && hintAt(pattern);
  if (hint) note(oneLine(hint));
  let shown = 0;
  let leftOut = 0;
  return new Promise((resolve, reject) => {
    const end = (settle: () => void): void => {
      clearTimeout(timer);
      stop();
      if (leftOut > 0) note(`plexus tail: ${leftOut} messages left out: the reader was too slow`);
      settle();
    };
    const refuse = (error: MeshError): void => end(() => reject(error));
    const stop = mesh.tap((message) => {
      if (shown >= count || !wanted(message)) return;
      if (!showsContracts && isAboutContract(message)) return;
      if (process.stdout.writableLength > UNREAD_BYTES) {
        leftOut += 1;
        return;
      }
      if (options.json) printJson(message);
      else print(describe(mesh, message, options.full === true));
      shown += 1;
      if (shown >= count) end(resolve);
    }, refuse);
    const timer =
      timeout === undefined
        ? undefined
        : setTimeout(() => {
            const missing = `${shown} of ${count} messages came within ${timeout}.`;
            end(() => (count === Infinity ? resolve() : reject(new MeshError("TIMEOUT", missing))));
          }, toMs(timeout));
    signal.addEventListener("abort", () => end(resolve), { once: true });
    if (!options.json && process.stdout.isTTY) {
      note(paint("dim", `mesh ${mesh.mesh}, ${mesh.agents().length} instances; Ctrl-C ends it`));
    }
  });
}

function isAboutContract({ name, kind, value }: TappedMessage): boolean {
  const isReport = typeof value === "object" && value !== null && "instance" in value;
  return name === "describe" && (kind === "control" || isReport);
}

const COLORS = {
  request: "cyan",
  task_delegation: "cyan",
  response: "green",
  chunk: "green",
  error: "red",
  event: "blue",
  state_update: "yellow",
  control: "magenta",
} as const;

/** Formats a message as one line: `12:34:56.789 request   desk-1 → analyst.score  { … }` */
function describe(mesh: Mesh, message: TappedMessage, full: boolean): string {
  const time = new Date(message.sentAt / 1_000).toISOString().slice(11, 23);
  const color = (COLORS as Record<string, (typeof COLORS)[keyof typeof COLORS]>)[message.kind];
  const kind = shownKind(message).padEnd(8);
  const seq = message.kind === "chunk" ? `#${message.seq}` : "";
  const head = oneLine(`${message.sender} → ${target(mesh, message)}${seq}`);
  const text = contentOf(message);
  const line = `${paint("dim", time)} ${color === undefined ? kind : paint(color, kind)} ${head}  `;
  return line + (full ? text : shorten(text, roomBehind(line))).trimEnd();
}

function target(mesh: Mesh, { subject, name, recipient, command }: TappedMessage): string {
  const [space, first = "", ...rest] = localSubject(mesh.mesh, subject).split(".");
  if (command) return `${first}(${recipient}).${name}`;
  if (space === "ctl" && rest.length > 0 && ["results", "tasks"].includes(first))
    return `${rest[0]} ${name}`;
  switch (space) {
    case "state":
    case "journal":
      return `${name}(${recipient})`;
    case "task":
      return `${first}.${name}`;
    case "rpc":
      return `${first}.${name}${rest[1] === "i" ? ` at ${rest[2]}` : ""}`;
    case "evt":
      return [first, ...rest].join(".");
    default:
      return `${first === "" ? (recipient ?? "") : first} ${name}`.trim();
  }
}

function roomBehind(line: string): number {
  const { columns } = process.stdout;
  const used = visible(line).length;
  return process.stdout.isTTY ? Math.max(20, (columns || SHORT) - used) : SHORT;
}
