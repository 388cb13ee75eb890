import {
  MeshError,
  quote,
  raceSignal,
  toMs,
  isSecret,
  type Agent,
  type Duration,
  type Entity,
  type State,
  type Cipher,
} from "@plexus/core";
import type { Access } from "../access.ts";
import { openStream } from "../messaging/calls/client.ts";
import type { CallOptions } from "../messaging/calls/route.ts";
import type { MeshStream, StreamOptions } from "../messaging/calls/stream-call.ts";
import { callOnce, sendOfCall } from "../messaging/calls/unary-call.ts";
import { isConfidential } from "../runtime/trust.ts";
import type { FigurePeriod } from "../base/metrics/tally.ts";
import type { MeshFigures } from "../observation/figures/figures.ts";
import { takeReadings } from "../observation/figures/readings.ts";
import { summarize } from "../observation/figures/summary.ts";
import type { InstanceReport } from "../runtime/membership/instance-report.ts";
import { waitForAgent, type WaitForOptions } from "../runtime/membership/wait-for.ts";
import type { ShardInfo } from "../data/partitions/shards.ts";
import { ask } from "../runtime/control/control-request.ts";
import type { InstanceInfo, MembershipChange } from "../runtime/directory.ts";
import type { Session } from "../session.ts";
import type { Balance } from "../durable/tasks/search/balance.ts";
import { askGuarded } from "../runtime/control/guarded-verbs.ts";
import { checkToolRight } from "../trust/roles/declared-rights.ts";
import type { SubmitOptions } from "../durable/tasks/submit-options.ts";
import { callDurable } from "./child-call.ts";

/** A contract, or its name. */
export type Named = Agent | Entity | string;

/** Options of {@link MeshAgents.figures}. */
export interface FiguresOptions {
  /** The period that the figures cover. Default `minute`. */
  readonly period?: FigurePeriod | undefined;
  /** Whether to include each agent's last hour, minute by minute. Default false. */
  readonly minutes?: boolean | undefined;
  /** How long to wait for an instance's answer before its figures count as unknown. Default 2 s. */
  readonly timeout?: Duration | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** Lists and manages the instances of a mesh, and calls agents whose contracts this process does not have. */
export interface MeshAgents {
  /** The same as {@link list}. */
  (contract?: Named): InstanceInfo[];
  /** Lists the live instances of one agent or of all agents. */
  list(contract?: Named): InstanceInfo[];
  /** Calls `listener` whenever an instance joins, changes or leaves. Returns a function that stops watching. */
  watch(listener: (change: MembershipChange) => void): () => void;
  /** Resolves once at least `instances` (default 1) of an agent are live. Rejects with `NO_AGENT` after `timeout` (30 s). */
  waitFor(contract: Named, options?: WaitForOptions): Promise<void>;
  /** Asks an instance for its contract and its present state. */
  inspect(instance: string, options?: { timeout?: Duration }): Promise<InstanceReport>;
  /** Reports how calls and tasks are spread over the instances of one agent or all agents. Omits instances that do not answer. */
  balance(contract?: Agent | string): Promise<Balance>;
  /** Reports response times, throughput, errors, bytes, CPU, memory and message delays, for one agent or all agents. */
  figures(contract?: Named, options?: FiguresOptions): Promise<MeshFigures>;
  /** Asks an instance to leave the mesh and finish its running work. Resolves when the instance has accepted the request. */
  drain(instance: string, options?: { timeout?: Duration }): Promise<void>;
  /** Lists the owners of the partitions of one entity or of all entities. */
  shards(contract?: Entity | string): Promise<ShardInfo[]>;
  /** Calls a capability by name, and directly even if it is durable. The host checks the input; the output is not checked. */
  invoke(
    agent: string,
    capability: string,
    input: unknown,
    options?: CallOptions,
  ): Promise<unknown>;
  /** Calls a streaming capability by name. */
  invokeStream(
    agent: string,
    capability: string,
    input: unknown,
    options?: StreamOptions,
  ): MeshStream<unknown, unknown>;
  /** @internal Warns if the role may not call a capability that has been declared as a tool. */
  checkToolRight?(agent: string, capability: string): void;
  /** @internal Encrypts the recorded answers of a capability, if its agent is confidential. */
  cipherOf?(contract: Agent, capability: string): Cipher | undefined;
  /** @internal True if what is sent to this target must not be copied into the sender's records. */
  isSecret?(contract: Agent | Entity | State): boolean;
}

const nameOf = (contract: Named): string =>
  typeof contract === "string" ? contract : contract.name;

export function createAgents(session: Session, access: Access): MeshAgents {
  const list = (contract?: Named): InstanceInfo[] => {
    const wanted = contract === undefined ? undefined : nameOf(contract);
    return [...session.directory.peers()]
      .map((peer) => peer.info)
      .filter((info) => wanted === undefined || info.agent === wanted);
  };

  const inspect: MeshAgents["inspect"] = async (instance, { timeout = "2s" } = {}) =>
    (await ask(session.requireOpen(), instance, "describe", toMs(timeout))) as InstanceReport;

  /** A caller without the contract learns from the hosts whether a retry may call again. */
  const asHosted = <O extends CallOptions>(agent: string, capability: string, options?: O) => {
    const hosts = session.directory.candidates(agent, capability);
    const isHarmless = hosts.every(({ info }) => info.repeatable?.includes(capability));
    return isHarmless && hosts.length > 0 ? { ...options, isHarmless } : options;
  };

  return Object.assign((contract?: Named) => list(contract), {
    list,
    inspect,

    watch: (listener: (change: MembershipChange) => void) =>
      session.directory.watch((change) => {
        try {
          listener(change);
        } catch (error) {
          session.log.error({ err: error }, "a listener of agents.watch() failed");
        }
      }),

    async waitFor(contract: Named, options: WaitForOptions = {}) {
      const { directory, ended, mesh } = session;
      await waitForAgent(directory, ended, mesh, nameOf(contract), options);
    },

    async balance(contract?: Agent | string) {
      const instances = list(contract);
      const asked = instances.map(({ instance }) => inspect(instance).catch(() => undefined));
      const reports = (await Promise.all(asked)).filter((report) => report !== undefined);
      const agents = [...new Set(instances.map(({ agent }) => agent))];
      return session.tasks.balance(agents, reports);
    },

    async figures(
      contract?: Named,
      { period = "minute", minutes, timeout = "2s", signal }: FiguresOptions = {},
    ) {
      if (period !== "minute" && period !== "lifetime")
        throw new MeshError(
          "INVALID_INPUT",
          `period is "minute" or "lifetime", not ${quote(period)}.`,
        );
      const readings = takeReadings(
        session.requireOpen(),
        list(contract),
        period,
        toMs(timeout),
        minutes,
      );
      return { period, ...summarize(await raceSignal(readings, signal), list()) };
    },

    async drain(instance: string, { timeout = "2s" }: { timeout?: Duration } = {}) {
      await askGuarded(session.requireOpen(), instance, "drain", toMs(timeout));
    },

    shards: (contract?: Entity | string) =>
      session.entities.shards(contract === undefined ? undefined : nameOf(contract)),

    invoke(agent: string, capability: string, input: unknown, options?: CallOptions) {
      const route = access.route(agent, capability);
      const call = () => callOnce(route, input, asHosted(agent, capability, options));
      if (!options?.asTask || options.isHarmless) return call();
      const submit = (terms: SubmitOptions) =>
        session.tasks.submitByName(agent, capability, input, terms);
      return callDurable({ name: `${agent}.${capability}`, submit, call }, options);
    },

    invokeStream: (agent: string, capability: string, input: unknown, options?: StreamOptions) =>
      openStream(access.route(agent, capability), input, asHosted(agent, capability, options)),

    checkToolRight: (agent: string, capability: string) =>
      checkToolRight(session, agent, capability),

    isSecret: (contract: Agent | Entity | State) =>
      isSecret(contract) || isConfidential(session.trust, contract),

    cipherOf: (contract: Agent, capability: string) =>
      isConfidential(session.trust, contract)
        ? sendOfCall(access.route(contract.name, capability)).cipher?.()
        : undefined,
  });
}
