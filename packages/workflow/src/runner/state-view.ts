import { MeshError, parseKeeping } from "@plexus/core";
import { z } from "zod";
import type { Channel } from "../model/channel.ts";
import { Command, END, PARENT, Send, type Goto } from "../model/command.ts";
import { LazyList, seenValue, valueAfter } from "../model/growing-list.ts";
import type { NodePlan, Plan } from "../model/plan.ts";
import type { Handoff, RunState, Target, Writes } from "../model/run.ts";

type Values = Record<string, unknown>;

/** Converts a channel's stored value to the value that a reader sees. */
type Read = (value: unknown, channel: Channel, key: string) => unknown;

/** The public channels of a graph's state, in a new object that belongs to the reader. */
export function publicValues(
  { channels, publicKeys }: Plan,
  values: Readonly<Values>,
  read: Read = seenValue,
): Values {
  const view: Values = {};
  for (const key of publicKeys) {
    const value = read(values[key], channels.get(key)!, key);
    if (value !== undefined || key in values) show(view, key, value);
  }
  return view;
}

/** The state that a node sees: all public channels, and the node's private channels. */
export function viewOf(
  plan: Plan,
  node: NodePlan,
  values: Readonly<Values>,
  read: Read = seenValue,
): Values {
  const view = publicValues(plan, values, read);
  for (const [name, key] of node.privates) {
    show(view, name, read(values[key], plan.channels.get(key)!, key));
  }
  return view;
}

/** The state that a node's routers see: with the node's own writes, but without those of other nodes in the step. */
export function viewAfter(plan: Plan, node: NodePlan, values: Values, writes: Writes): Values {
  return viewOf(plan, node, values, after(writes));
}

/** Reads the state as it would be after these writes. */
export function after(writes: Writes): Read {
  return (value, channel, key) =>
    Object.hasOwn(writes, key) ? valueAfter(channel, value, writes[key]) : seenValue(value);
}

/** The property under which a view keeps its lazily copied long lists. */
const UNREAD = Symbol("unread");
/** A custom inspector is needed because `console.log` does not evaluate getters. */
const INSPECT = Symbol.for("nodejs.util.inspect.custom");

interface Later extends Values {
  readonly [UNREAD]: Map<string, { readonly value: unknown }>;
}

/** Accessors are shared by channel name. With its own closures, each view would get its own hidden class, which V8 retains for long. */
const accessors = new Map<string, PropertyDescriptor>();

/** Sets a property of a view. A long list becomes a getter that copies the list on first read. */
function show(view: Values, name: string, value: unknown): void {
  if (!(value instanceof LazyList)) {
    view[name] = value;
    return;
  }
  if (!(UNREAD in view)) {
    Object.defineProperty(view, UNREAD, { value: new Map() });
    Object.defineProperty(view, INSPECT, { value: inspected });
  }
  (view as Later)[UNREAD].set(name, value);
  let accessor = accessors.get(name);
  if (accessor === undefined) accessors.set(name, (accessor = accessorOf(name)));
  Object.defineProperty(view, name, accessor);
}

function accessorOf(name: string): PropertyDescriptor {
  return {
    get(this: Later) {
      return this[UNREAD].get(name)!.value;
    },
    set(this: Later, value: unknown) {
      this[UNREAD].set(name, { value });
    },
    enumerable: true,
    configurable: true,
  };
}

function inspected(this: Values): Values {
  return { ...this };
}

/**
 * Validates an update against its channels' schemas. Throws `INVALID_OUTPUT` (or `code`), naming the writer and the channel.
 * @param foreign the fields that only another graph version knows, which are kept if the update passes them on
 */
export function checkWrites(
  plan: Plan,
  who: string,
  update: unknown,
  node?: NodePlan,
  code: "INVALID_OUTPUT" | "INVALID_INPUT" = "INVALID_OUTPUT",
  foreign?: RunState["foreign"],
): Writes {
  if (update === undefined || update === null) return {};
  if (typeof update !== "object" || Array.isArray(update)) {
    throw new MeshError(code, `${who}: an object of updates by channel is needed.`);
  }
  const writes: Values = {};
  for (const name of Object.keys(update)) {
    const value = (update as Values)[name];
    if (value === undefined) continue;
    const key = node?.privates.get(name) ?? name;
    const channel = plan.channels.get(key);
    if (channel === undefined || (key === name && name.includes("."))) {
      throw new MeshError(code, `${who}: there is no channel ${name}.`, {
        details: { channel: name },
      });
    }
    if (node?.writes?.has(name) === false && key === name) {
      throw new MeshError(code, `${who}: channel ${name} is not among its writes.`);
    }
    const kept = foreign && Object.hasOwn(foreign, key) ? foreign[key] : undefined;
    const parsed = kept
      ? parseKeeping(channel.schema, value, kept)
      : channel.schema.safeParse(value);
    if (!parsed.success) {
      const problem = z.prettifyError(parsed.error);
      throw new MeshError(code, `${who}: channel ${name} does not take it: ${problem}`, {
        details: { channel: name },
      });
    }
    writes[key] = parsed.data;
  }
  return writes;
}

/** A node's return value, split into its update, its targets, and any command to the parent graph. */
interface Returned {
  readonly update: unknown;
  readonly goto: readonly Target[];
  readonly handoff?: Handoff;
}

/** Splits a node's return value into update and targets. Throws `INVALID_OUTPUT`. */
export function readReturn(node: NodePlan, value: unknown): Returned {
  if (!(value instanceof Command)) return { update: value, goto: [] };
  const { update, goto, graph } = value;
  const who = `Node ${node.name}`;
  if (graph === undefined) return { update, goto: targetsOf(who, goto, node.ends, "its ends") };
  if (!node.ends.includes(PARENT)) {
    throw new MeshError(
      "INVALID_OUTPUT",
      `${who} directs the graph around it, and Command.PARENT is not among its ends.`,
    );
  }
  const there = listOf(who, goto).map((to) =>
    to instanceof Send ? { node: to.node, input: to.input } : to,
  );
  return { update: undefined, goto: [], handoff: { update, goto: there } };
}

/** Converts a subgraph's command to its parent into a command of the subgraph's node in the parent graph. */
export function commandOf({ update, goto }: Handoff): Command {
  const there = goto.map((to) => (typeof to === "string" ? to : new Send(to.node, to.input)));
  return new Command({ update, goto: there });
}

const NO_LABELS: ReadonlyMap<string, string> = new Map();

/** Resolves the targets of a command or router. Throws `INVALID_OUTPUT` for a target that was not declared when building the graph. */
export function targetsOf(
  who: string,
  goto: Goto,
  allowed: readonly string[],
  what: string,
  labels = NO_LABELS,
): Target[] {
  const targets: Target[] = [];
  for (const one of listOf(who, goto)) {
    const name = one instanceof Send ? one.node : (labels.get(one) ?? one);
    if (!allowed.includes(name) || name === PARENT) {
      throw new MeshError("INVALID_OUTPUT", `${who} leads to ${name}, which is not among ${what}.`);
    }
    if (one instanceof Send) targets.push({ node: name, input: one.input });
    else if (name !== END) targets.push(name);
  }
  return targets;
}

function listOf(who: string, goto: Goto): readonly (string | Send)[] {
  const all = typeof goto === "string" || goto instanceof Send ? [goto] : goto;
  if (Array.isArray(all)) return all as readonly (string | Send)[];
  throw new MeshError("INVALID_OUTPUT", `${who} says where to go, but not by a name or a Send.`);
}
