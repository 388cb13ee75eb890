import type { Mesh } from "@plexus/mesh";
import { decide, type Decision, type Memory, type Situation } from "./decision.ts";
import type { Driver } from "./drivers/driver.ts";
import type { Load } from "./load.ts";
import { Observer } from "./observer.ts";
import type { Plan, Policy } from "./policy.ts";
import { Records, describePin } from "./records.ts";

/** A decision as it was carried out. */
export interface Outcome extends Omit<Decision, "memory"> {
  readonly loads: Situation["loads"];
  readonly pinned: boolean;
  readonly problem?: string | undefined;
}

interface Known {
  replicas: number;
  /** The range of replica counts expected unless an operator interferes. The two bounds differ after a change that failed. */
  expected?: readonly [number, number];
  memory?: Memory;
  problem?: string | undefined;
}

/** Runs the rounds of one autoscaler's leadership: each round observes the load, decides, and applies the decisions. */
export class LeaderLoop {
  readonly #mesh: Mesh;
  readonly #driver: Driver;
  readonly #dryRun: boolean;
  readonly #signal: AbortSignal;
  readonly #observer: Observer;
  readonly #records: Records;
  readonly #known = new Map<string, Known>();

  constructor(mesh: Mesh, driver: Driver, dryRun: boolean, signal: AbortSignal) {
    this.#mesh = mesh;
    this.#driver = driver;
    this.#dryRun = dryRun;
    this.#signal = signal;
    this.#observer = new Observer(mesh);
    this.#records = new Records(mesh);
  }

  async round({ policies, budget }: Plan): Promise<Outcome[]> {
    for (const name of this.#known.keys()) if (!policies.has(name)) this.#known.delete(name);
    const agentsOf = (name: string) => policies.get(name)!.agents;
    const seen = await this.#observer
      .read([...new Set([...policies.keys()].flatMap(agentsOf))])
      .catch((error: Error) => error.message);
    const nowMs = Date.now();
    const situations = await Promise.all(
      [...policies].map(([name, policy]) => {
        const loads = agentsOf(name).map((agent) =>
          typeof seen === "string" ? seen : seen.get(agent)!,
        );
        return this.#situation(name, policy, loads);
      }),
    );
    this.#signal.throwIfAborted();
    return Promise.all(
      decide(situations, nowMs, budget).map((one, at) => this.#execute(one, situations[at]!)),
    );
  }

  async #situation(
    name: string,
    policy: Policy,
    ofAgents: readonly (Load | string)[],
  ): Promise<Situation> {
    const known = this.#known.getOrInsert(name, { replicas: 0 });
    known.problem = undefined;
    const fixed = await this.#look(name, known).catch((error: Error) => {
      known.problem = error.message;
      return { replicas: known.replicas, why: error.message };
    });
    const ofSubscriptions = (policy.subscriptions ?? []).map((one) =>
      this.#observer.subscriptions.load(one, known.replicas).catch((error: Error) => error.message),
    );
    const all = [...ofAgents, ...(await Promise.all(ofSubscriptions))];
    const loads = all.find((one) => typeof one === "string") ?? (all as Load[]);
    return { name, policy, loads, fixed, replicas: known.replicas, memory: known.memory };
  }

  /** Counts the replicas, and resolves to the count that an operator has fixed, if any. A count changed from outside becomes fixed. */
  async #look(name: string, known: Known): Promise<Situation["fixed"]> {
    const { count, failed, exclusive } = await this.#driver.read(name, this.#signal);
    known.replicas = count;
    const [least, most] = known.expected ?? [count, count];
    this.#signal.throwIfAborted();
    if (!this.#dryRun && !exclusive && (count > most || (count < least && !failed)))
      await this.#records.pin(name, { replicas: count, by: "a change from outside" });
    known.expected = [count, count];
    const pin = await this.#records.pinOf(name);
    return pin && { replicas: pin.replicas, why: describePin(name, pin) };
  }

  async #execute(
    { memory, ...decision }: Decision,
    { loads, fixed, policy }: Situation,
  ): Promise<Outcome> {
    const { name, from, reasons } = decision;
    const known = this.#known.get(name)!;
    // Keep no history until the replicas have been counted successfully once.
    if (known.expected) known.memory = memory;
    const problem =
      known.problem ??
      (typeof loads === "string" ? loads : (memory.absence?.warning ?? unusable(policy, loads)));
    const outcome = { ...decision, loads, problem, pinned: !!fixed && !known.problem };
    if (decision.to === from || this.#dryRun) return outcome;
    try {
      known.expected = [Math.min(from, decision.to), Math.max(from, decision.to)];
      const most = Math.max(policy.max, decision.to);
      const to = await this.#driver.set(name, decision.to, this.#signal, most);
      known.expected = [to, to];
      known.replicas = to;
      if (to !== from)
        this.#mesh.audit.record({
          action: "scale.change",
          target: name,
          details: { from, to, why: reasons.join("; ") },
        });
      if (to >= decision.to) return { ...outcome, to };
      const waits = `${decision.to - to} must wait, because draining replicas count toward the maximum of ${most}`;
      return { ...outcome, to, reasons: [...reasons, waits] };
    } catch (error) {
      const { message } = error as Error;
      return { ...outcome, to: from, reasons: [...reasons, message], problem: message };
    }
  }
}

/** Explains why a policy's targets can never add a replica for an assistant. */
function unusable({ target }: Policy, loads: readonly Load[]): string | undefined {
  if (!target.wait || target.backlog || target.utilization) return undefined;
  const assistant = loads.find(({ turns }) => turns !== undefined);
  return (
    assistant &&
    `target.wait is about tasks, and ${assistant.agent} has none. Set target.backlog, the number of running turns for each replica.`
  );
}
