import { inspect } from "node:util";
import type { InstanceInfo, TappedMessage } from "@plexus/mesh";
import { toLine } from "../terminal/output.ts";
import { visible } from "../terminal/terminal.ts";
import { sharedForm, subjectMatches } from "@plexus/core";

/** The name of a mesh and its live instances. */
interface Members {
  readonly mesh: string;
  agents(contract?: string): readonly InstanceInfo[];
}

/** Selects the messages that are shown. An undefined field matches every message. */
export interface TailFilter {
  /** A pattern for {@link localSubject}, with the NATS wildcards `*` and `>`. Without a final wildcard it matches as a prefix. */
  readonly pattern?: string;
  readonly kind?: readonly string[];
  readonly agent?: string;
  readonly name?: string;
  readonly sender?: string;
  readonly match?: string;
}

const SPACES = new Set(["*", ">", "cmd", "evt", "state", "journal", "ctl", "inbox", "drain"]);

/** A subject without the mesh's name: `rpc.analyst.score`, `evt.bars`, `ctl.<instance>`, answers `inbox.<client>`. */
export function localSubject(mesh: string, subject: string): string {
  const inbox = `_INBOX.${mesh}.`;
  if (subject.startsWith(inbox)) return `inbox.${subject.slice(inbox.length)}`;
  return subject.startsWith(`${mesh}.`) ? sharedForm(subject).slice(mesh.length + 1) : subject;
}

/** A hint for the user if the pattern may not match what they expect. */
export function hintAt(pattern: string): string | undefined {
  const [space = "", agent = "<name>"] = pattern.split(".");
  if (space === "rpc" || space === "task")
    return `Answers have other subjects. To see them, too: plexus tail --agent ${/[*>]/.test(agent) ? "<name>" : agent}`;
  if (SPACES.has(space)) return undefined;
  return `A pattern begins with rpc, task, cmd, evt, state or journal, such as rpc.${pattern}. For an agent with its answers: plexus tail --agent ${space}`;
}

/** Makes the test that a message must pass. */
export function createFilter(
  mesh: Members,
  filter: TailFilter,
): (message: TappedMessage) => boolean {
  const { pattern, kind, agent, name, sender, match } = filter;
  return (message) =>
    (kind === undefined || kind.includes(message.kind) || kind.includes(shownKind(message))) &&
    (name === undefined || message.name === name) &&
    (sender === undefined || message.sender.startsWith(sender)) &&
    (pattern === undefined || covers(pattern, localSubject(mesh.mesh, message.subject))) &&
    (agent === undefined || concerns(mesh, agent, message)) &&
    (match === undefined ||
      message.name.includes(match) ||
      (message.kind === "state_update" && message.recipient?.includes(match)) ||
      contains(message, match));
}

/** The kind to display. Distinguishes writes to states from writes to journals, which share one kind on the wire. */
export function shownKind({ kind, subject }: TappedMessage): string {
  if (kind === "state_update") return subject.split(".")[1] === "journal" ? "journal" : "state";
  return kind === "task_delegation" ? "task" : kind;
}

/** Formats a message's content on one line. */
export function contentOf({ kind, value, command, bytes }: TappedMessage): string {
  if (kind === "state_update" && bytes === 0) return "(removed)";
  if (command)
    return "input" in command
      ? toLine(command.input)
      : `(asks for the outcome of ${toLine(command.id)})`;
  return value === undefined && bytes > 0
    ? `(${bytes} bytes that cannot be decoded)`
    : toLine(value);
}

/** Whether a message's content contains the text, either as displayed or in JavaScript notation such as `12n`. */
function contains(message: TappedMessage, text: string): boolean {
  const layout = { compact: true, breakLength: Infinity, depth: 20 };
  return (
    visible(contentOf(message)).includes(text) || inspect(message.value, layout).includes(text)
  );
}

/** A pattern also covers the subjects below it, unless it ends in `*`. */
function covers(pattern: string, subject: string): boolean {
  if (subjectMatches(pattern, subject)) return true;
  return !pattern.endsWith("*") && subjectMatches(`${pattern}.>`, subject);
}

/** Whether a message goes to the agent or comes from one of its processes. */
function concerns(mesh: Members, agent: string, message: TappedMessage): boolean {
  const [space = "", first] = localSubject(mesh.mesh, message.subject).split(".");
  if (["rpc", "task", "cmd"].includes(space) && first === agent) return true;
  // A process's events carry its client id, from which the ids of its instances are made: `<client>-<n>`.
  return mesh
    .agents(agent)
    .some(
      ({ instance }) =>
        instance === message.sender ||
        instance === message.recipient ||
        (space === "ctl" && instance === first) ||
        instance.replace(/-\d+$/, "") === message.sender,
    );
}
