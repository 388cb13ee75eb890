import { hash } from "node:crypto";
import {
  BoundedMap,
  KINDS,
  MeshError,
  StoredRequest,
  encodePayload,
  isSubject,
  isToken,
  lineageOf,
  type Envelope,
  type Account,
  type Work,
  type Scope,
} from "@plexus/core";
import { ignoring } from "../../base/expected-errors.ts";
import { runsPlexus } from "../directory.ts";
import { ask, askAt } from "../control/control-request.ts";
import { nowUs } from "../../base/clock.ts";
import { newId, noteBadMessage, type Runtime } from "../runtime.ts";
import type { Chains, Charge, Expense } from "../message-chains.ts";

const ANSWER_MS = 5_000;
const MAX_COUNTS = 100_000;

/** Charges a count in an agent's streams, and resolves with the total that the messages need. */
export type StoredCounts = (agent: string, charge: Charge | Expense) => Promise<number>;

type CallBudget = Account & { calls: number };

/** The place at the broker for a count that a task begins. Each attempt has its own. */
export function storedCountOf({ id, calls }: Account, scope: Scope): Account["stored"] {
  const agent = agentOfTask(scope);
  if (agent === undefined || calls === undefined) return undefined;
  return [agent, keyOf(`${id} ${scope.id} ${scope.execution!.attempt}`)];
}

function agentOfTask(scope: Scope | undefined): string | undefined {
  return scope?.execution?.task?.ledger && scope.agent;
}

function keyOf(identity: string): string {
  return hash("sha256", identity, "hex").slice(0, 24);
}

/**
 * Counts the messages charged to each call budget. The broker keeps a count that a task has begun.
 * Any other is in the memory of the process that has begun it, so that a direct call needs no disk.
 */
export class MessageCounter {
  /** The subject in this process's inbox to which other processes send their counts. */
  readonly subject: string;
  readonly #runtime: Runtime;
  readonly #stored: StoredCounts;
  /** The number of messages charged to each call budget, by budget id, least recently used first. */
  readonly #counts = new BoundedMap<string, number>(MAX_COUNTS);

  constructor(runtime: Runtime, stored: StoredCounts) {
    this.#stored = stored;
    this.#runtime = runtime;
    this.subject = `${runtime.subjects.inbox(runtime.client)}.tally`;
  }

  /** Charges messages, and resolves with the total, or with undefined if the count is lost. */
  async add(
    work: Work,
    { id, calls, counter, stored, repeat }: CallBudget,
    messages: number,
  ): Promise<number | undefined> {
    const ofTry = repeat && (await this.#addInMemory(keyOf(id + repeat[1]), repeat[0], messages));
    if (ofTry !== undefined) return ofTry;
    const own = agentOfTask(work.request);
    const total = await (stored
      ? this.#addStored(stored[0], { key: stored[1], calls, messages })
      : this.#addInMemory(id, counter!, messages));
    const isOfTool = work.request instanceof StoredRequest;
    if (total !== undefined || (own === undefined && !isOfTool)) return total;
    // A deploy must not fail accepted work, so a task begins a second count in its own streams,
    // and the tool of a turn or a job begins one in its process.
    const key = keyOf(`${id} ${counter ?? stored!.join(" ")}`);
    const anew = await (own === undefined
      ? this.#addInMemory(key, this.subject, messages)
      : this.#stored(own, { key, calls, messages }));
    if (anew === messages) {
      const text = "no process has the count of a budget of calls, so this agent counts from zero";
      this.#runtime.log.warn({ agent: own, budget: id }, text);
    }
    return anew;
  }

  readonly returns: Chains["tally"]["returns"] = (agent) => async (key, calls) => {
    if (agent) return (await this.#stored(agent, { key, calls, messages: 1 })) <= calls;
    // A refused return is not counted, because it asks again when its loop is continued.
    return (this.#counts.get(key) ?? 0) < calls && this.#add(key) <= calls;
  };

  /**
   * An expense goes to the streams of the payer and of the cascade's last listener, the same way as
   * a count. Work has both if a task's callee has published the event that began its cascade.
   */
  readonly expenses: Chains["tally"]["expenses"] = (work) => {
    const scope = work.request;
    const { cascade, payer } = lineageOf(scope);
    const [listener] = cascade?.way.at(-1)?.split(".") ?? [];
    const task = work.task?.ledger && scope?.id;
    const places = payer ? [payer] : [];
    if (cascade && listener && (cascade.unlisted ?? !task)) places.push([listener, cascade.id]);
    if (!scope || places.length === 0) return undefined;
    const name = scope.agent ?? work.step?.name.graph ?? "subscribers, followers and jobs";
    return ({ nanoUsd, unpriced }) => {
      if (nanoUsd === 0 && !unpriced) return;
      const call = { id: newId(), name, ...(task && { task }), nanoUsd, unpriced };
      for (const [agent, owner] of places) this.#addExpense(agent, { ...call, cascade: owner });
    };
  };

  #addExpense(agent: string, expense: Expense): void {
    const text = "plexus why will lack the cost of a model call";
    const warn = (err?: unknown) => this.#runtime.log.warn({ err, agent, ...expense }, text);
    this.#addStored(agent, expense).then((stored) => stored ?? warn(), warn);
  }

  /** In a secured mesh only an agent's hosts may write to its streams, so others ask one of them. */
  async #addStored(agent: string, charge: Charge | Expense): Promise<number | undefined> {
    const { trust, halts, directory } = this.#runtime;
    if (trust === undefined || halts.hosts(agent)) {
      const total = await this.#stored(agent, charge).catch(ignoring("UNAUTHORIZED"));
      if (total !== undefined) return total;
    }
    for (const peer of directory.peers()) {
      if (peer.info.agent !== agent || !runsPlexus(peer)) continue;
      const asked = ask(this.#runtime, peer.id, "charge", ANSWER_MS, charge);
      const total = await asked.catch(ignoring("NO_AGENT", "TIMEOUT"));
      if (typeof total === "number") return total;
    }
    return undefined;
  }

  async #addInMemory(account: string, subject: string, messages: number) {
    // A counter takes one message at a time, and answers in order.
    const counting = Array.from({ length: messages }, () => this.#addAt(account, subject));
    return (await Promise.all(counting)).at(-1);
  }

  async #addAt(account: string, subject: string): Promise<number | undefined> {
    if (subject === this.subject) return this.#add(account);
    const asked = askAt(this.#runtime, { subject }, "tally", ANSWER_MS, [account, this.subject]);
    return asked.then(Number, ignoring("NO_AGENT"));
  }

  /** Handles another process's request to count a message. */
  answer({ id, name, value }: Envelope): void {
    const runtime = this.#runtime;
    const [account, reply] = Array.isArray(value) ? (value as unknown[]) : [];
    if (!isToken(account) || !isSubject(reply)) {
      noteBadMessage(runtime, new MeshError("BAD_MESSAGE", "Nothing to count."));
      return;
    }
    runtime.outbox.add(reply, {
      kind: KINDS.response,
      id,
      sender: runtime.client,
      name,
      sentAt: nowUs(),
      payload: encodePayload(this.#add(account)),
    });
  }

  #add(account: string): number {
    const count = (this.#counts.get(account) ?? 0) + 1;
    this.#counts.set(account, count);
    return count;
  }
}
