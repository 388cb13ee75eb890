import { MeshError, didYouMean, token, type Agent } from "@plexus/core";
import { ask } from "../../runtime/control/control-request.ts";
import { nowMs } from "../../base/clock.ts";
import type { InstanceReport } from "../../runtime/membership/instance-report.ts";
import { assertValidNeeds, meets, pickOffer, type Needs, type Offer } from "./offer.ts";
import type { Runtime } from "../../runtime/runtime.ts";

/** Describes a task by its capability alone, so that Plexus can choose the best agent. */
export interface Wanted {
  /** The name of a durable capability. The name should mean the same for all agents that offer it. */
  readonly capability: string;
  readonly needs?: Needs;
  /** The fallback if no agent offers the capability or meets the needs. The fallback's input is `{ capability, input }`. */
  readonly otherwise?: { readonly agent: Agent | string; readonly capability: string };
}

const FRESH_MS = 5_000;
const ANSWER_MS = 1_000;
const ASKED = 3; // how many instances of each agent to ask

/** Asks the live instances which agents take tasks for a capability and how well they perform. Caches the answers for 5 s. */
export class Offers {
  readonly #runtime: Runtime;
  readonly #known = new Map<string, { readonly untilMs: number; readonly all: Promise<Offer[]> }>();
  readonly #stop: () => void;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    this.#stop = runtime.directory.watch(({ type, instance }) => {
      if (type === "changed") return;
      for (const capability of instance.capabilities) this.#known.delete(capability);
    });
  }

  close(): void {
    this.#stop();
  }

  /** Chooses an agent for a task. Returns undefined to use `otherwise`. Throws `NO_AGENT` if no agent fits and there is no fallback. */
  async pick(
    { capability, needs = {}, otherwise }: Wanted,
    random = Math.random,
  ): Promise<string | undefined> {
    token("Capability", capability);
    assertValidNeeds(needs);
    const offers = await this.#of(capability);
    const fit = offers.filter((offer) => meets(offer, needs));
    const there = fit.filter(({ away }) => !away);
    const picked = pickOffer(there.length > 0 ? there : fit, random);
    if (picked || otherwise) return picked?.agent;
    const { directory, subjects } = this.#runtime;
    const offered = directory.agents().flatMap((agent) => directory.offeredBy(agent));
    const others = offered.filter((name) => name !== capability);
    const text =
      offers.length === 0
        ? `No live agent takes tasks for ${capability} in mesh ${subjects.mesh}.${didYouMean(capability, others)}`
        : `None of the agents that take tasks for ${capability} meets the needs: ${offers.map(figures).join("; ")}.`;
    throw new MeshError("NO_AGENT", text);
  }

  #of(capability: string): Promise<Offer[]> {
    const known = this.#known.get(capability);
    if (known && nowMs() < known.untilMs) return known.all;
    const all = this.#ask(capability);
    this.#known.set(capability, { untilMs: nowMs() + FRESH_MS, all });
    return all;
  }

  async #ask(capability: string): Promise<Offer[]> {
    const agents = this.#runtime.directory.agents().toSorted();
    const offers = await Promise.all(agents.map((agent) => this.#offer(agent, capability)));
    return offers.filter((offer) => offer !== undefined);
  }

  async #offer(agent: string, capability: string): Promise<Offer | undefined> {
    const { directory, halts } = this.#runtime;
    const peers = directory.candidates(agent, capability);
    const sound = peers.filter(({ info }) => !Object.hasOwn(info.failing ?? {}, capability));
    const away = sound.length === 0 || halts.holdsTasks(agent, capability);
    const asked = peers.slice(0, ASKED).map(async ({ id }) => {
      const report = await ask(this.#runtime, id, "describe", ANSWER_MS).catch(() => undefined);
      return report as InstanceReport | undefined;
    });
    const reports = (await Promise.all(asked)).filter((report) => report !== undefined);
    const described = reports[0]?.description.capabilities[capability];
    if (described?.durable !== true) return undefined;
    let [ended, ok, ms] = [0, 0, 0];
    for (const { taskResults } of reports) {
      const own = taskResults?.[capability]; // a host without Plexus reports none
      if (own === undefined) continue;
      ended += own.ended;
      ok += own.ok;
      ms += own.ended * own.meanMs;
    }
    return {
      agent,
      ended,
      ok,
      meanMs: ended === 0 ? 0 : ms / ended,
      price: described.price ?? 0,
      away,
    };
  }
}

function figures({ agent, ended, ok, meanMs, price }: Offer): string {
  const done =
    ended === 0
      ? "has ended no task yet"
      : `has had a result for ${ok} of ${ended} tasks, in ${Math.round(meanMs)} ms each`;
  return `${agent} ${done}, for ${price} USD`;
}
