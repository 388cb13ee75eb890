import { DEFAULT_TENANT, didYouMean } from "@plexus/core";
import type { TaskServices } from "./services.ts";

/** Warns the submitter of a task that no instance can execute: once per capability, until an instance of its agent joins. */
export class Unhosted {
  readonly #services: TaskServices;
  readonly #warned = new Map<string, Set<string>>();
  readonly #stop: () => void;

  constructor(services: TaskServices) {
    this.#services = services;
    this.#stop = services.runtime.directory.watch(({ type, instance }) => {
      if (type !== "left") this.#warned.delete(instance.agent);
    });
  }

  /** Logs the warning for a stored task whose capability no live instance offers. */
  async warn(agent: string, capability: string): Promise<void> {
    const warned = this.#warned.get(agent) ?? new Set();
    if (warned.has(capability)) return;
    this.#warned.set(agent, warned.add(capability));
    const text = await this.#describe(agent, capability);
    this.#services.runtime.log.warn({ agent, capability }, text);
  }

  close(): void {
    this.#stop();
  }

  async #describe(agent: string, capability: string): Promise<string> {
    const { directory, subjects } = this.#services.runtime;
    if (directory.has(agent)) {
      const meant = didYouMean(capability, directory.offeredBy(agent));
      return `no live instance of agent ${agent} offers ${capability}; the task waits for one.${meant}`;
    }
    const past = await this.#past().catch(() => undefined); // a submitter may lack permission to list lanes
    if (past === undefined || past.includes(agent) || directory.remembers(agent)) {
      return `no live instance of agent ${agent} is in mesh ${subjects.mesh}; the task waits for one.`;
    }
    const meant = didYouMean(agent, [...past, ...directory.agents()]);
    return `no process has ever taken tasks of agent ${agent} in mesh ${subjects.mesh}; this one waits.${meant}`;
  }

  /** Lists the agents that have ever taken tasks. A host creates its agent's lanes, and the lanes outlive the host. */
  async #past(): Promise<string[]> {
    const lanes = await this.#services.store.lanes();
    return lanes.filter(({ tenant }) => tenant === DEFAULT_TENANT).map(({ agent }) => agent);
  }
}
