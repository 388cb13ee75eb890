import type { WorkKind } from "../../base/metrics/activity.ts";
import type { FigurePeriod } from "../../base/metrics/tally.ts";

/** Statistics of ended calls, task attempts and commands, as their hosts measured them. */
export interface WorkFigures {
  readonly count: number;
  readonly perSecond: number;
  /** How many of the calls, task attempts and commands failed or were refused. */
  readonly errors: number;
  /** The mean time from arrival at the instance to the answer. Null if nothing has run. */
  readonly meanMs: number | null;
  readonly maxMs: number | null;
  /** The total encoded size of the inputs. */
  readonly bytesIn: number;
  /** The total encoded size of the answers and chunks. */
  readonly bytesOut: number;
}

/** The figures of an agent or instance. Null means unknown: the instance is a host without Plexus, or did not answer. */
interface Compared {
  readonly work: WorkFigures | null;
  /** The number of calls and tasks that are running now. */
  readonly running: number | null;
  /** Calls that wait for a slot. */
  readonly queued: number | null;
  /** The CPU use of the hosting processes, each counted once. 1 is one full core. */
  readonly cpu: number | null;
  /** The resident memory of the hosting processes. */
  readonly memoryBytes: number | null;
}

export interface InstanceFigures extends Compared {
  readonly instance: string;
  /** Why the instance's figures are unknown. `older version`: it reports only how busy it is, as a host without Plexus does. */
  readonly unknown?: "older version" | "no answer";
}

/** The combined figures of one version's instances. */
export interface VersionFigures {
  readonly version: string;
  readonly instances: number;
  /** Null if no instance of this version reported its figures. */
  readonly work: WorkFigures | null;
}

/** An agent's figures, summed over the instances whose figures are known. */
export interface AgentFigures extends Compared {
  readonly agent: string;
  /** True if the agent's processes also host other agents, so that `cpu` and `memoryBytes` include those. */
  readonly sharesProcess: boolean;
  readonly instances: readonly InstanceFigures[];
  readonly versions: readonly VersionFigures[];
  /** The figures of each capability that was used. */
  readonly capabilities: readonly (WorkFigures & {
    readonly capability: string;
    readonly kind: WorkKind;
  })[];
  /** With the `minutes` option, the minutes of the last hour in which work ended, oldest first. */
  readonly minutes?: readonly MinuteFigures[];
}

/** The work that has ended within one minute. */
export interface MinuteFigures {
  /** When the minute began, in milliseconds since the epoch. */
  readonly at: number;
  readonly count: number;
  readonly errors: number;
}

/** The events that an agent or its process publishes to a topic, or receives from it. */
export interface TopicFigures {
  /** The name of the topic's contract. */
  readonly topic: string;
  readonly role: "publishes" | "receives";
  /** The agent whose handler publishes or listens, or the process's only agent, or else the name of the process. */
  readonly name: string;
  readonly kind: "agent" | "process";
  readonly count: number;
  readonly perSecond: number;
}

/** The traffic from one agent or process to an agent. */
export interface PairFigures {
  /** The agent whose handler sent the messages, or else the name of the process. */
  readonly from: string;
  readonly fromKind: "agent" | "process";
  readonly to: string;
  readonly kind: WorkKind;
  readonly count: number;
  readonly perSecond: number;
  /** The mean delay from sending to arrival, measured across two clocks. For durable work it includes the time in the queue. */
  readonly meanDelayMs: number | null;
  readonly maxDelayMs: number | null;
  readonly bytes: number;
}

/** The figures by which the live agents are compared. */
export interface MeshFigures {
  readonly period: FigurePeriod;
  readonly agents: readonly AgentFigures[];
  readonly pairs: readonly PairFigures[];
  /** Event traffic by topic. It covers only processes that host something. */
  readonly topics: readonly TopicFigures[];
}
