import {
  BoundedMap,
  MeshError,
  isMeshError,
  isToken,
  lackOfRight,
  mapConcurrently,
} from "@plexus/core";
import { listAll } from "../../../transport/jetstream/broker-api.ts";
import { nowMs } from "../../../base/clock.ts";
import { JetStream } from "../../../transport/jetstream/jetstream.ts";
import { ownerOf, runtimeOf } from "../../../runtime/isolation.ts";
import type { Runtime } from "../../../runtime/runtime.ts";
import { taskServices, type TaskServices, type TaskOptions } from "../services.ts";
import { noTask } from "../watch.ts";
import { ignoring } from "../../../base/expected-errors.ts";
import { findLetter } from "../../dead-letters/dead-letters.ts";

/** The name of an isolated agent, or undefined for all agents that share streams. */
export type Owner = string | undefined;

interface Candidates {
  readonly owners: readonly Owner[];
  /** False if there may be further streams that this user cannot see. */
  readonly complete: boolean;
}

const REFUSED_MS = 10_000; // how long to cache a refusal, because each one adds a line to the broker's log
const MAX_REFUSED = 1_024;
const AT_ONCE = 32;
const TASKS = "tasks:"; // prefix of the role scopes that name the agents whose tasks the role may read

/** Searches the task streams of all agents that this user may read, because a task's id does not reveal its agent. */
export class TaskSearch {
  readonly js: JetStream;
  readonly #runtime: Runtime;
  readonly #options: TaskOptions;
  readonly #used: () => Iterable<Owner>;
  readonly #refusedUntil = new BoundedMap<string, number>(MAX_REFUSED);

  /** @param used returns the agents that this process hosts or has submitted tasks to */
  constructor(runtime: Runtime, options: TaskOptions, used: () => Iterable<Owner>) {
    this.#runtime = runtime;
    this.#options = options;
    this.#used = used;
    this.js = new JetStream(runtime.link, `${runtime.subjects.inbox(runtime.client)}.sjs`);
  }

  /** Returns a lightweight client for an agent's task streams. The client has no subscriptions, and need not be closed. */
  services(agent: Owner): TaskServices {
    return taskServices(runtimeOf(this.#runtime, agent), this.js, this.#options);
  }

  /** Runs `read` on every set of task streams that this user may read. Throws `UNAUTHORIZED` if the user may read none. */
  async everywhere<T>(
    read: (services: TaskServices) => Promise<T[]>,
    onPartial?: (agents: readonly string[]) => void,
  ): Promise<T[]> {
    const { found, owners, complete } = await this.#read(await this.#candidates(), read);
    if (complete) return found;
    if (owners.length === 0) throw this.#refusal("This user may read the tasks of no agent.");
    const { isolated } = this.#runtime;
    const sharing = typeof isolated === "object" ? isolated.except : [];
    onPartial?.(owners.flatMap((owner) => owner ?? sharing).toSorted());
    return found;
  }

  /** Forgets the cached refusals, because permissions may have changed with the new connection. */
  connectionRestored(): void {
    this.#refusedUntil.clear();
  }

  /** Finds the agent of a task or dead letter. Throws `NO_TASK`, `CONFLICT` if several have it, or `UNAUTHORIZED` if it may be hidden. */
  async ownerOf(id: string): Promise<Owner> {
    const where = (candidates: Candidates, has: (services: TaskServices) => Promise<unknown>) =>
      this.#read(candidates, async (one) => ((await has(one)) ? [one.runtime.subjects.owner] : []));
    let seen = await where(
      await this.#candidates(),
      async ({ store }) => (await store.queued(id)) ?? store.result(id),
    );
    if (seen.found.length === 0) {
      seen = await where(seen, async (one) => (await one.store.find(id)) ?? findLetter(one, id));
    }
    const { found, owners, complete } = seen;
    if (found.length === 1) return found[0];
    if (found.length > 1) {
      const text = `There is a task ${id} of each of ${named(found)}. Say which: mesh.tasks.get(id, { agent }).`;
      throw new MeshError("CONFLICT", text, { retryable: false });
    }
    if (complete) throw noTask(id);
    const text = `Task ${id} does not exist, or this user may not read it: it may read the tasks of ${named(owners) || "no agent"}.`;
    throw this.#refusal(text, { task: id });
  }

  #refusal(what: string, details = {}): MeshError {
    const { link, subjects } = this.#runtime;
    const { name: role, external } = link.refusals.role ?? {};
    if (role)
      return lackOfRight(what, {
        ...details,
        role,
        add: ["reads: [<the agent>]"],
        ...(external && { external }),
      });
    const text = `${what} Its role needs the task's agent in \`reads\` or \`submits\` (stream ${subjects.of("<agent>").stream("results")}).`;
    return new MeshError("UNAUTHORIZED", text, { details });
  }

  /** Runs `read` on each agent's streams. Returns the results, and the agents whose streams could be read. */
  async #read<T>(
    candidates: Candidates,
    read: (services: TaskServices) => Promise<T[]>,
  ): Promise<Candidates & { found: T[] }> {
    const found = new Map<Owner, T[]>();
    const look = async (owner: Owner): Promise<void> => {
      const services = this.services(owner);
      if (await this.#mayRead(services)) found.set(owner, await read(services));
    };
    await mapConcurrently(candidates.owners, AT_ONCE, (owner) =>
      look(owner).catch(ignoring("UNAUTHORIZED")),
    );
    const complete = candidates.complete && found.size === candidates.owners.length;
    return { found: [...found.values()].flat(), owners: [...found.keys()], complete };
  }

  async #mayRead({ store, runtime }: TaskServices): Promise<boolean> {
    const { root } = runtime.subjects;
    if (nowMs() < (this.#refusedUntil.get(root) ?? -Infinity)) return false;
    try {
      await store.result("none");
      return true;
    } catch (error) {
      if (!isMeshError(error, "UNAUTHORIZED")) throw error;
      this.#refusedUntil.set(root, nowMs() + REFUSED_MS);
      return false;
    }
  }

  async #candidates(): Promise<Candidates> {
    const { isolated, directory, trust } = this.#runtime;
    const among = (names: Owner[], complete: boolean): Candidates => {
      const owners = names.map((name) => name && ownerOf(this.#runtime, name));
      return { owners: [...new Set(owners)], complete };
    };
    const scopes = Object.keys(trust?.directory.roles[trust.principal.role] ?? {});
    const agents = scopes.filter((scope) => scope.startsWith(TASKS));
    if (agents.length > 0) {
      return among(agents.map((scope) => scope.slice(TASKS.length)).filter(isToken), false);
    }
    try {
      return among(await this.#listed(), true);
    } catch (error) {
      if (!isMeshError(error, "UNAUTHORIZED")) throw error;
      const except = typeof isolated === "object" ? isolated.except : [];
      return among([...this.#used(), ...directory.agents(), ...except], false);
    }
  }

  /** Lists the agents that have their own streams. Includes the shared streams, so that tasks not yet moved are still found. */
  async #listed(): Promise<Owner[]> {
    const { subjects } = this.#runtime;
    const names = await listAll(this.js, "STREAM.NAMES", { subject: `${subjects.mesh}.>` });
    const prefix = subjects.of("").stream("results");
    const own = names
      .filter((name) => name.startsWith(prefix))
      .map((name) => name.slice(prefix.length))
      .filter(isToken);
    return names.includes(subjects.stream("results")) ? [...own, undefined] : own;
  }
}

function named(owners: readonly Owner[]): string {
  return owners
    .map((owner) => owner ?? "the agents that share streams")
    .toSorted()
    .join(", ");
}
