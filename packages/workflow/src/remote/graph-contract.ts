import { entity, topic, type Duration, type Entity, type WireError } from "@plexus/core";
import { z } from "zod";
import type { BreakpointOptions } from "../model/breakpoint.ts";
import type { BusyPolicy } from "../model/busy-policy.ts";
import type { Interrupt } from "../model/interrupt.ts";
import type { DurabilityMode } from "../threads/run-log.ts";
import type { InvokeOptions } from "../runner/graph-options.ts";
import type { StreamItem, StreamMode } from "../runner/stream.ts";
import type { RunsCheck } from "./stuck-runs.ts";

/** A caller that streams a run while the run executes. */
export interface Watcher {
  /** The id under which the caller's stream items are published. */
  readonly watch: string;
  readonly modes: readonly StreamMode[];
}

/** A list of an earlier output that the caller still has: its key, its length and the hash of its encoded form. */
export interface HeldList {
  readonly key: string;
  readonly length: number;
  readonly digest: string;
}

/** Options of commands that wait for a run. After `waitMs` at the latest, the owner replies with the run's status. */
interface Waits {
  readonly waitMs: number;
  /** Set if the sender does not need a quick error: it only starts the run, or is the run's own task. */
  readonly caller?: "none";
  readonly repeat?: InvokeOptions["repeat"];
  readonly inOutage?: boolean | undefined;
  /** Set if the sender waits by itself while the run pauses between attempts. The owner then replies at once, with `pauseMs`. */
  readonly pauses?: true;
  /** Set if the sender needs neither the run's output nor its interrupts. */
  readonly statusOnly?: true;
  /** The owner may leave these items out of the output. */
  readonly held?: readonly HeldList[];
  readonly durability?: DurabilityMode;
  readonly watcher?: Watcher;
  /** The concurrency limits in which the waiting caller holds a slot. Nodes pass them on to their tasks, to detect deadlocks. */
  readonly heldLimits?: readonly string[];
}

/** The input of a new run, or a thread with an unfinished run, which one version of a graph may take and another may not. */
export type TrialWork = { readonly input: unknown } | { readonly thread: string };

/** The inputs of the commands that a thread's owner handles. */
export interface GraphCommands {
  invoke: Waits &
    BreakpointOptions & {
      readonly input: unknown;
      readonly busy?: BusyPolicy;
      readonly strays?: InvokeOptions["strays"];
      readonly patient?: InvokeOptions["patient"];
      readonly noWait?: InvokeOptions["noWait"];
    };
  answer: Waits &
    BreakpointOptions &
    Pick<InvokeOptions, "answerer" | "question"> & {
      readonly value: unknown;
      readonly interrupt?: string;
    };
  signal: Waits & { readonly name: string; readonly value: unknown };
  /** Continues the thread's run. With `run`, only if no other run has followed that one. */
  goOn: Waits & BreakpointOptions & { readonly run?: string };
  wait: Waits & { readonly run?: string };
  cancel: { readonly reason?: string; readonly run?: string; readonly question?: string };
  update: { readonly update: unknown; readonly strays?: InvokeOptions["strays"] };
  applyTimeouts: null;
  fork: { readonly from: string; readonly checkpoint?: number };
  state: { readonly checkpoint?: number };
  /** Lists at most `limit` checkpoints of a thread, and only as many as fit into one reply. With `before`, only older ones. */
  history: { readonly limit: number; readonly before?: number; readonly values?: boolean };
  /** Fetches a large stream item. The reply is the encoded item, or null if the owner no longer has it. */
  item: { readonly watch: string; readonly seq: number };
  /** Describes the graph. With `checkMs`, the host also spends up to that long checking whether it can continue the unfinished runs. */
  describe: { readonly checkMs: number; readonly trial?: TrialWork } | null;
}

/** The owner's reply about a run. `running` means that the wait ended before the run did. `failed` includes canceled runs. */
export interface RunStatusReply {
  readonly status: "completed" | "waiting" | "running" | "failed";
  /** The run's id. Empty if the call is not accepted yet, in which case the owner drops it unless the caller repeats it. */
  readonly run: string;
  /** Set if the run is executing and one of its nodes is waiting for a model. */
  readonly receiving?: true;
  /** The time until the next attempt of a node. Only a sender that has set `pauses` gets it. */
  readonly pauseMs?: number;
  /** Set while the run only waits as its program says: when it wakes, in ms since the epoch. */
  readonly sleepsUntil?: number;
  readonly output?: unknown;
  readonly interrupts: readonly Interrupt[];
  /** Set if the output and interrupts are too large for a message. The caller reads them from the thread's records. */
  readonly large?: true;
  /** The result without the items that the sender holds. */
  readonly shortened?: {
    readonly output: Record<string, unknown>;
    readonly interrupts: readonly Interrupt[];
    readonly omitted: readonly HeldList[];
  };
  /** Set if the caller should keep the lists of the output. Never set for a forgettable graph. */
  readonly mayHold?: true;
  readonly error?: WireError;
  /** The nodes that are paused at a breakpoint. */
  readonly paused?: readonly string[];
}

/** A description of a hosted graph, for callers that do not have its code. */
export interface GraphDescription {
  readonly name: string;
  readonly version: string;
  readonly hash: string;
  readonly mermaid: string;
  readonly drawing: string;
  /** The JSON Schema of the graph's input, if the graph declares one. */
  readonly input?: unknown;
  /** The JSON Schema of channel updates, which are the input of a graph that declares none. */
  readonly updates?: unknown;
  /** The result of checking the unfinished runs. Set if the caller asked for it. */
  readonly check?: RunsCheck;
  /** @internal Whether this version takes the work that the caller has named. */
  readonly takes?: boolean;
}

const PREFIX = "workflow-";
const anything = { input: z.unknown(), output: z.unknown() };
const command = (description: string) => ({ description, ...anything });

/** Returns the entity whose keys are the threads of a hosted graph. `mesh.threads` takes it to read their records. */
export function graphContract(graph: string, lease: Duration = "5s", forgettable = false): Entity {
  return entity(`${PREFIX}${graph}`, {
    description: `Threads of graph ${graph}`,
    lease,
    forgettable,
    state: z.null(),
    initial: null,
    events: {},
    fold: {},
    commands: {
      invoke: command("Begins a run with an input"),
      answer: command("Answers an interrupt"),
      signal: command("Tells a run of an event"),
      goOn: command("Continues a run that has failed"),
      wait: command("Waits until the run is at rest"),
      cancel: command("Cancels the run"),
      update: command("Changes the state"),
      applyTimeouts: command("Gives open waits the timeouts that a deploy has added"),
      fork: command("Begins with the state of another thread"),
      state: command("Tells the state"),
      history: command("Tells the checkpoints"),
      item: command("Tells a large item of a stream"),
      hold: command("Begins nothing on threads while they are deleted"),
      describe: command("Tells what the graph looks like"),
    },
  });
}

/** The graph of a contract made by {@link graphContract}; undefined for any other contract's name. */
export function graphOf(contract: string): string | undefined {
  return contract.startsWith(PREFIX) ? contract.slice(PREFIX.length) : undefined;
}

/** The topic that carries a run's stream items to remote callers. Delivery is at most once, and `seq` reveals gaps. */
export const GraphStreams = topic("workflow-streams.{watch}", {
  description: "What runs of graphs tell while they are executed",
  schema: z.object({
    watch: z.string(),
    seq: z.number().int(),
    /** The stream item, or null if it is too large to publish. The caller then fetches it with the `item` command. */
    item: z.custom<StreamItem | null>(),
  }),
});
