// A host that is absent misses the requests to cancel its tasks. Their senders keep them, and send them again when that host asks.
import { BoundedMap, isMeshError, sleep } from "@plexus/core";
import type { Runtime } from "../runtime.ts";
import { ALL_TASKS, onCancelRequest, requestCancel } from "./cancel-requests.ts";

/** Replaces the agent's name in a host's question for the requests that it has missed. */
const PENDING = "~pending";
/** The most ids and labels that a sender keeps, and that a host keeps for one role. They fit into one message. */
export const MAX_CANCELS = 10_000;
/** A caller repeats a request every hour or sooner, for as long as it is needed. */
const KEEP_MS = 2 * 3_600_000;
/** A host does not know how many senders there are, so it gives the others this many ms after the first answer. */
const OTHERS_MS = 1_000;

/** Sends requests to cancel tasks, and keeps those that a host may have missed. It subscribes only while it has some. */
export class PendingCancels {
  readonly #runtime: Runtime;
  readonly #pending = new BoundedMap<string, { agent: string; until: number }>(MAX_CANCELS);
  #questions: Disposable | undefined;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** Sends a task's id to the hosts of its agent, or a label to {@link ALL_TASKS}. Rejects with `NO_AGENT` or `TIMEOUT`. */
  async request(agent: string, name: string): Promise<void> {
    this.#pending.set(name, { agent, until: Date.now() + KEEP_MS });
    this.#questions ??= onCancelRequest(this.#runtime, PENDING, async (asker, senderHosts) => {
      if (senderHosts(asker as string)) await this.#repeatFor(asker as string);
    });
    await requestCancel(this.#runtime, agent, name);
    // The answer to a label says nothing about the hosts of other agents.
    if (agent !== ALL_TASKS) this.#drop(name);
  }

  async #repeatFor(asker: string): Promise<void> {
    const names: string[] = [];
    for (const [name, { agent, until }] of this.#pending) {
      if (until < Date.now()) this.#drop(name);
      else if (agent === asker || agent === ALL_TASKS) names.push(name);
    }
    if (names.length > 0) await requestCancel(this.#runtime, asker, names);
  }

  #drop(name: string): void {
    this.#pending.delete(name);
    if (this.#pending.size > 0) return;
    this.#questions?.[Symbol.dispose]();
    this.#questions = undefined;
  }
}

/** Has all senders repeat their pending requests for an agent's tasks. Takes one round trip if there are none, and never rejects. */
export async function askForPendingCancels(runtime: Runtime, agent: string): Promise<void> {
  try {
    await requestCancel(runtime, PENDING, agent);
    await sleep(OTHERS_MS);
  } catch (err) {
    if (!isMeshError(err, "NO_AGENT"))
      runtime.log.debug({ err, agent }, "no caller has said which tasks it has stopped");
  }
}
