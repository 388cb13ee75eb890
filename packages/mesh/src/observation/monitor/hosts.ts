import { layoutKey, shardKey } from "../../data/partitions/shard-record.ts";
import type { Mesh } from "../../mesh.ts";
import { sessionOf } from "../../session-of.ts";

/** An agent that has had no host for this long counts as retired. The alert `PlexusAgentWithoutHost` looks back equally far. */
const RETIRED_MS = 24 * 3_600_000;

/** Counts the hosts of each agent, including the agents whose last host has gone within a day. */
export class HostCounts {
  readonly #mesh: Mesh;
  /** When each agent last had a host, in ms since the epoch. */
  readonly #hostedAt = new Map<string, number>();
  #hasReadLeases = false;

  constructor(mesh: Mesh) {
    this.#mesh = mesh;
    // A host may come and go between two scrapes.
    mesh.agents.watch(({ instance }) => void this.#hostedAt.set(instance.agent, Date.now()));
  }

  async read(): Promise<{ agent: string; hosts: number; halted: boolean }[]> {
    const mesh = this.#mesh;
    await sessionOf(mesh).registry.ensureExists();
    if (!this.#hasReadLeases) await this.#readLeases();
    const live = Map.groupBy(mesh.agents(), ({ agent }) => agent);
    for (const agent of live.keys()) this.#hostedAt.set(agent, Date.now());
    for (const [agent, at] of this.#hostedAt)
      if (Date.now() - at > RETIRED_MS) this.#hostedAt.delete(agent);
    const halted = new Set(
      mesh.halts().flatMap(({ agent, capability }) => (capability === undefined ? [agent] : [])),
    );
    const agents = new Set([...this.#hostedAt.keys(), ...halted]);
    return [...agents]
      .filter((agent) => agent !== undefined)
      .map((agent) => ({
        agent,
        hosts: live.get(agent)?.length ?? 0,
        halted: halted.has(agent) || halted.has(undefined),
      }));
  }

  /** Reads the partition leases of assistants, graphs and entities, which tell a new monitor when each last had a live host. */
  async #readLeases(): Promise<void> {
    const { store } = sessionOf(this.#mesh).leases;
    for (const key of await store.keysIfAny("shards")) {
      const agent = key.split(".")[1]!;
      if (key !== layoutKey(agent)) continue;
      const lease = await store.look(shardKey(agent, 0));
      if (lease && !this.#hostedAt.has(agent)) this.#hostedAt.set(agent, lease.storedAt);
    }
    this.#hasReadLeases = true;
  }
}
