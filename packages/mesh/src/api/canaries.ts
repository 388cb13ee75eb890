import {
  ASSISTANT_PREFIX,
  GRAPH_PREFIX,
  MeshError,
  didYouMean,
  quote,
  token,
  type Agent,
  type Canary,
} from "@plexus/core";
import { keep, operatorName } from "../runtime/halts/requests.ts";
import { isShare } from "../runtime/canaries.ts";
import type { CanaryOrder } from "../runtime/halts.ts";
import { validateLabel } from "../base/locality.ts";
import type { Session } from "../session.ts";

/** Options of {@link MeshCanaries.set}. */
export interface CanaryOptions {
  /** The agent version that becomes the canary, as the registry shows it: the contract's version, or PLEXUS_AGENT_VERSION. */
  readonly version: string;
  /** The version's share of the work, from 0 to 1. */
  readonly share: number;
  /** The operator to record. Default: the principal of this process, or else the process's name and host. */
  readonly by?: string;
}

/** A canary version and its share of the work. `by` and `at` (who set the share, and when) are absent if instances requested it. */
export interface CanaryStatus extends Canary, Partial<Pick<CanaryOrder, "by" | "at">> {
  /** The number of live instances that run the canary version. At 0, the canary's share of the work has no effect yet. */
  readonly instances: number;
  /** The number of live instances of other versions. At 0, the canary gets all work. */
  readonly others: number;
  /** Says why the share has no effect, if the instances cannot follow it. */
  readonly ignored?: string;
}

/** Manages canaries: versions of an agent that run beside other versions and get a set share of the work. */
export class MeshCanaries {
  readonly #session: Session;

  constructor(session: Session) {
    this.#session = session;
  }

  /** Lists the shares that operators have set, and the effective shares that instances have requested. */
  list(): CanaryStatus[] {
    const { directory, canaries, halts } = this.#session.requireOpen();
    const effective = directory.agents().flatMap((agent) => canaries.of(agent) ?? []);
    return [...new Set([...halts.canaries, ...effective])]
      .toSorted((a, b) => (a.agent < b.agent ? -1 : 1))
      .map((canary) => this.#status(canary));
  }

  /**
   * Gives one version of an agent a share of the agent's calls and tasks, in all processes. Replaces any earlier share, and may be called
   * before the version runs. A share of 0 takes all work away from the version. Requires the permission to halt.
   */
  async set(contract: Agent | string, options: CanaryOptions): Promise<CanaryStatus> {
    const session = this.#session;
    const { directory, log } = session.requireNotClosing();
    const agent = agentName(contract);
    const version = validateLabel("The version", options?.version);
    const { share } = options;
    if (!isShare(share)) {
      const text = `The share is a number from 0 to 1, such as 0.05, not ${quote(share)}.`;
      throw new MeshError("INVALID_INPUT", text);
    }
    const order = { agent, version, share, by: operatorName(session, options.by), at: Date.now() };
    await session.registry.ensureExists();
    await session.halting.change("canaries", (now) => [
      ...now.filter((one) => one.agent !== agent),
      order,
    ]);
    session.audit?.record({ action: "canary.set", target: agent, details: { version, share } });
    await keep(session.halting, log, "a restart of the broker may undo this share");
    const status = this.#status(order);
    if (status.instances === 0) {
      const live = new Set(directory.instancesOf(agent).map(({ info }) => info.version));
      const hint =
        live.size > 0
          ? ` It runs as ${[...live].join(", ")}.`
          : suggestAgent(agent, [...directory.agents()]);
      log.warn({ agent, version }, `No instance of ${agent} has version ${version} yet.${hint}`);
    }
    if (status.ignored) log.warn({ agent, version }, status.ignored);
    return status;
  }

  /** Removes and returns the share that {@link set} has given. Resolves with undefined if there was none. */
  async end(contract: Agent | string): Promise<CanaryStatus | undefined> {
    const { halting, audit, log } = this.#session;
    this.#session.requireNotClosing();
    const agent = agentName(contract);
    let ended: CanaryOrder | undefined;
    await halting.change("canaries", (now) => {
      ended = now.find((one) => one.agent === agent);
      return ended === undefined ? now : now.filter((one) => one !== ended);
    });
    if (ended === undefined) return undefined;
    audit?.record({ action: "canary.end", target: agent });
    await keep(halting, log, "a restart of the broker may bring this share back");
    return this.#status(ended);
  }

  #status(canary: Canary): CanaryStatus {
    const all = this.#session.directory.instancesOf(canary.agent);
    const instances = all.filter(({ info }) => info.version === canary.version).length;
    const ignored =
      all.some(({ info }) => info.ignoresShare) &&
      `The share of ${canary.agent} has no effect: entities ignore it.`;
    return { ...canary, instances, others: all.length - instances, ...(ignored && { ignored }) };
  }
}

function agentName(contract: Agent | string): string {
  if (typeof contract === "string") return token("Agent", contract);
  if (contract?.kind === "agent") return contract.name;
  const text = "Name an agent, or pass its contract. The keys of an entity follow its partitions.";
  throw new MeshError("INVALID_INPUT", text);
}

/** Other commands take a graph or an assistant by its bare name, which is too far from its agent's name to count as a typo. */
function suggestAgent(name: string, agents: readonly string[]): string {
  const meant = [GRAPH_PREFIX + name, ASSISTANT_PREFIX + name].find((one) => agents.includes(one));
  return meant ? ` Did you mean ${meant}?` : didYouMean(name, agents);
}
