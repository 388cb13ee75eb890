import { isDeepStrictEqual } from "node:util";
import { learnShown } from "@plexus/assistant";
import {
  ASSISTANT_PREFIX,
  BoundedMap,
  assistantOf,
  isMeshError,
  isTransient,
  settledWithin,
} from "@plexus/core";
import { frontOf, type InstanceInfo, type Mesh } from "@plexus/mesh";
import { storeContract, storedContracts } from "./stored-contracts.ts";
import { assistantIn, offerOf, type Offer, type OfferedAssistant } from "./offer.ts";
import { names } from "./selection.ts";

const RETRY_MS = 2_000;
const RECALL_MS = 2_000; // how long startup waits for the stored contracts of absent agents
const MAX_ASKED = 3;
const MAX_ABSENT = 256;
const MAX_ASSISTANTS = 10_000;

/** The agents of the mesh, each as its newest instance describes it. */
export class Catalog {
  /** A counter that increases with each change to the catalog. */
  version = 0;
  readonly #mesh: Mesh;
  readonly #offered: readonly string[];
  readonly #live = new Map<string, Offer>();
  /** Agents without a live instance, which still accept tasks. */
  readonly #absent = new BoundedMap<string, Offer>(MAX_ABSENT);
  /** Assistants by entity name. They stay listed when their hosts leave, because conversations can be read without a host. */
  readonly #assistants = new BoundedMap<string, OfferedAssistant>(MAX_ASSISTANTS);
  /** For each agent, the instance whose contract was fetched last or is being fetched. */
  readonly #sources = new Map<string, string>();
  readonly #learning = new Map<string, Promise<void>>();
  readonly #listeners = new Set<() => void>();
  readonly #unwatch: () => void;
  readonly #recalled: Promise<unknown>;
  #closed = false;

  constructor(mesh: Mesh, offered: readonly string[]) {
    this.#mesh = mesh;
    this.#offered = offered;
    this.#unwatch = mesh.agents.watch(({ type, instance }) => {
      if (type !== "changed") this.#refresh(instance.agent);
    });
    for (const agent of new Set(mesh.agents.list().map((one) => one.agent))) this.#refresh(agent);
    this.#recalled = settledWithin(this.#recall(), RECALL_MS);
  }

  /** The live agents, sorted by name. */
  list(): Offer[] {
    return [...this.#live.keys()].toSorted().map((name) => this.#live.get(name)!);
  }

  get(agent: string): Offer | undefined {
    return this.#live.get(agent) ?? this.#absent.get(agent);
  }

  assistants(): OfferedAssistant[] {
    return [...this.#assistants.keys()].toSorted().map((one) => this.#assistants.get(one)!);
  }

  /** Whether an assistant exists. Waits for its contract if the assistant has just joined. */
  async hasAssistant(name: string): Promise<boolean> {
    const entity = ASSISTANT_PREFIX + name;
    if (!this.#assistants.has(entity)) await this.settled(entity);
    return this.#assistants.has(entity);
  }

  /** Resolves when the pending contract lookups have finished, for one agent or for all. */
  async settled(agent?: string): Promise<void> {
    await this.#recalled;
    await (agent === undefined ? Promise.all(this.#learning.values()) : this.#learning.get(agent));
  }

  /** The live instances of an agent whose contract has not been fetched yet. */
  unread(agent: string): readonly InstanceInfo[] {
    const isRead = this.#sources.has(agent) && !this.#learning.has(agent);
    if (isRead || !this.#wants(agent) || !frontOf(this.#mesh).reaches(agent)) return [];
    return this.#mesh.agents.list(agent);
  }

  /** Calls the listener after each change. Returns a function that stops the watch. */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  close(): void {
    this.#closed = true;
    this.#unwatch();
    this.#listeners.clear();
  }

  #offers(agent: string): boolean {
    return this.#offered.includes("*") || names(this.#offered, agent);
  }

  #wants(agent: string): boolean {
    return this.#offers(agent) || this.#offers(assistantOf(agent) ?? agent);
  }

  /** Loads the contracts that other gateways have stored on the broker, for agents that may have no instance now. */
  async #recall(): Promise<void> {
    const mesh = this.#mesh;
    try {
      const wanted = (agent: string) => this.#offers(agent) && frontOf(mesh).reaches(agent);
      const kept = (await storedContracts(mesh, wanted)).slice(0, MAX_ABSENT);
      const learned = kept.map(async (description) => {
        const offer = await offerOf(mesh, { description, shards: undefined });
        if (!this.get(description.name)) this.#absent.set(description.name, offer);
      });
      await Promise.all(learned);
    } catch (err) {
      if (this.#closed) return;
      mesh.log.debug({ err }, "the gateway cannot read the contracts of absent agents");
      if (isTransient(err))
        setTimeout(() => void (this.#closed || this.#recall()), RETRY_MS).unref();
    }
  }

  #refresh(agent: string): void {
    if (this.#closed || !this.#wants(agent)) return;
    const instances = this.#mesh.agents
      .list(agent)
      .toSorted((a, b) => b.startedAt - a.startedAt)
      .map(({ instance }) => instance);
    const [newest] = instances;
    if (newest === undefined || !frontOf(this.#mesh).reaches(agent)) return this.#leave(agent);
    if (newest === this.#sources.get(agent)) return;
    this.#sources.set(agent, newest);
    const learning = this.#learn(agent, instances).finally(() => {
      if (this.#learning.get(agent) === learning) this.#learning.delete(agent);
    });
    this.#learning.set(agent, learning);
  }

  async #learn(agent: string, instances: readonly string[]): Promise<void> {
    const outdated = () => this.#closed || this.#sources.get(agent) !== instances[0];
    let asksAgain = false;
    for (const instance of instances.slice(0, MAX_ASKED)) {
      try {
        const report = await this.#mesh.agents.inspect(instance);
        if (report.description.name !== agent) continue;
        const assistant = assistantIn(report);
        if (assistant) return this.#learnAssistant(agent, assistant);
        if (!outdated() && this.#assistants.delete(agent)) this.#changed();
        if (report.shards ? !names(this.#offered, agent) : !this.#offers(agent)) return;
        const offer = await offerOf(this.#mesh, report);
        // Use an outdated instance's contract only if there is no other, until the newer instance answers.
        if (outdated() && (this.#live.has(agent) || !this.#sources.has(agent))) return;
        if (isDeepStrictEqual(offer.described, this.#live.get(agent)?.described)) return;
        this.#absent.delete(agent);
        this.#live.set(agent, offer);
        if (!report.shards) {
          storeContract(this.#mesh, report.description).catch((err: unknown) =>
            this.#mesh.log.debug({ err, agent }, "the gateway cannot keep an agent's contract"),
          );
        }
        return this.#changed();
      } catch (err) {
        if (outdated()) return;
        const refused = isMeshError(err, "UNAUTHORIZED");
        this.#mesh.log[refused ? "warn" : "debug"](
          { err, agent },
          "the gateway cannot learn an agent's contract",
        );
        if (refused) return;
        // Do not retry a contract of which the gateway's role may use nothing, because the result would be the same.
        asksAgain ||= !isMeshError(err, "INVALID_CONTRACT");
      }
    }
    if (!asksAgain) return;
    this.#sources.delete(agent);
    setTimeout(() => this.#refresh(agent), RETRY_MS).unref();
  }

  #learnAssistant(entity: string, assistant: OfferedAssistant): void {
    learnShown(this.#mesh, assistant.name); // the host may be gone by the first request
    if (isDeepStrictEqual(this.#assistants.get(entity), assistant)) return;
    this.#assistants.set(entity, assistant);
    // Remove any agent listed earlier under the assistant's entity name, which would now expose the assistant's internal commands.
    this.#absent.delete(entity);
    this.#live.delete(entity);
    this.#changed();
  }

  #leave(agent: string): void {
    this.#sources.delete(agent);
    const offer = this.#live.get(agent);
    if (offer === undefined) return;
    this.#live.delete(agent);
    this.#absent.set(agent, offer);
    this.#changed();
  }

  #changed(): void {
    this.version++;
    for (const listener of this.#listeners) {
      try {
        listener();
      } catch (err) {
        this.#mesh.log.error({ err }, "a listener of the gateway's catalog failed");
      }
    }
  }
}
