import { BatchQueue, MeshError, backoffMs, isMeshError, sleep, type Priority } from "@plexus/core";
import type { StoredMessage } from "../../../transport/jetstream/stored-message.ts";
import { parkedLane, priorityOf, taskId } from "../../../transport/tasks/task-lane.ts";
import type { TaskServices } from "../services.ts";
import { KeySlots, readState, type Arrival, type Rule, type Verdict } from "./slots.ts";

/** Identifies one flow key of one capability. */
export interface KeyAddress {
  readonly agent: string;
  readonly capability: string;
  readonly key: string;
}

/** The follow-up work after a change to a key's record is stored. */
export interface Consequences {
  /** The waiting tasks that have been given a slot in the flow key's limit, and must be woken. */
  readonly called: readonly StoredMessage[];
  /** The tasks that a newer task has replaced, which must be canceled. */
  readonly replaced: readonly string[];
}

type Request = { readonly task: Arrival } | { readonly change: (slots: KeySlots) => void };
type Pending = Request & PromiseWithResolvers<Verdict | undefined>;

const MAX_CALLED = 32; // the most tasks woken per write; each wakes further tasks when it starts
const MAX_BATCH = 256;
const BACKOFF = { firstMs: 1, maxMs: 50 };

/**
 * The record of one flow key in the task stream. Writes use compare-and-set, and requests that arrive during a write are batched into the
 * next write.
 */
export class KeyRecord {
  readonly address: KeyAddress;
  readonly rule: Rule;
  readonly #services: TaskServices;
  readonly #subject: string;
  readonly #follow: (consequences: Consequences) => void;
  readonly #queue: BatchQueue<Pending>;

  constructor(
    services: TaskServices,
    address: KeyAddress,
    rule: Rule,
    hooks: { follow(this: void, consequences: Consequences): void; idle(this: void): void },
  ) {
    this.#services = services;
    this.address = address;
    this.rule = rule;
    this.#subject = services.runtime.subjects.flow(address.agent, address.capability, address.key);
    this.#follow = hooks.follow;
    this.#queue = new BatchQueue((waiting) => this.#work(waiting), { onIdle: hooks.idle });
  }

  /** Decides whether a task may start. Rejects with `LIMIT_EXCEEDED` if the queue has no room for the record. */
  async arrive(task: Arrival): Promise<Verdict> {
    return (await this.#ask({ task }))!;
  }

  /** Changes the flow key's stored state, and gives free concurrency slots to waiting tasks. `change` may be called several times. */
  async change(change: (slots: KeySlots) => void): Promise<void> {
    await this.#ask({ change });
  }

  #ask(request: Request): Promise<Verdict | undefined> {
    const pending = { ...request, ...Promise.withResolvers<Verdict | undefined>() };
    this.#queue.add(pending);
    return pending.promise;
  }

  async #work(waiting: Pending[]): Promise<void> {
    const batch: Pending[] = [];
    try {
      const verdicts = await this.#services.retryUntilDecided(() => this.#settle(batch, waiting));
      for (const one of batch) one.resolve(verdicts.get(one));
    } catch (error) {
      for (const one of [...batch, ...waiting.splice(0)]) one.reject(error);
    }
  }

  async #settle(batch: Pending[], waiting: Pending[]): Promise<Map<Pending, Verdict>> {
    for (let attempt = 1; ; attempt++) {
      const { stored, places: slots } = await readRecord(this.#services, this.address, this.rule);
      batch.push(...waiting.splice(0, MAX_BATCH - batch.length));
      const before = JSON.stringify(slots.state);
      const { verdicts, called } = await this.#decide(slots, batch);
      const after = JSON.stringify(slots.state);
      if (after === before || (await this.#write(Buffer.from(after), stored))) {
        this.#follow({ called, replaced: after === before ? [] : slots.replaced });
        return verdicts;
      }
      await sleep(backoffMs(BACKOFF, attempt, Math.random));
    }
  }

  /** Decides which tasks may start, in this order: tasks that already hold a concurrency slot, then waiting tasks, then new arrivals. */
  async #decide(slots: KeySlots, batch: readonly Pending[]) {
    const verdicts = new Map<Pending, Verdict>();
    for (const one of batch) if ("change" in one) one.change(slots);
    const arrivals = batch.filter((one) => "task" in one);
    const newcomers = arrivals.filter(({ task }) => !slots.holds(task.id));
    for (const one of arrivals) {
      if (slots.holds(one.task.id)) verdicts.set(one, slots.arrive(one.task));
    }
    const called = await this.#call(slots);
    const { only } = slots.state;
    // The current `singleton` task may have ended: its submitter can get the result and submit again before the host has freed the key.
    if (only && this.rule.singleton === "skip" && newcomers.length > 0) {
      const found = await this.#services.store.find(only.id);
      if (found === undefined || "result" in found) slots.ended(only.id);
    }
    for (const one of newcomers.toSorted((a, b) => a.task.order - b.task.order)) {
      verdicts.set(one, slots.arrive(one.task));
    }
    return { verdicts, called };
  }

  /** Reserves the key's free concurrency slots for waiting tasks, weighted by priority, and oldest first within a priority. */
  async #call(slots: KeySlots): Promise<StoredMessage[]> {
    const called: StoredMessage[] = [];
    if (!slots.hasCapacity) return called;
    const heads = new Map<string, StoredMessage>();
    const advance = async (line: string, from: number): Promise<void> => {
      let head = await firstParked(this.#services, this.address, line, from);
      while (head && slots.holds(taskId(head))) {
        head = await firstParked(this.#services, this.address, line, head.sequence + 1);
      }
      if (head) heads.set(line, head);
      else heads.delete(line);
    };
    await Promise.all(slots.state.lines.map((line) => advance(line, 1)));
    while (heads.size > 0) {
      const turn = slots.nextTurn(new Set<Priority>([...heads.keys()].map(priorityOf)));
      const [line, head] = [...heads]
        .filter(([one]) => priorityOf(one) === turn)
        .reduce((a, b) => (a[1].sequence < b[1].sequence ? a : b));
      slots.reserve(taskId(head));
      if (called.push(head) === MAX_CALLED || !slots.hasCapacity) break;
      await advance(line, head.sequence + 1);
    }
    return called;
  }

  /** Writes the record with compare-and-set. Returns false if another process has written it first. */
  async #write(data: Buffer, stored: StoredMessage | undefined): Promise<boolean> {
    const { js, store } = this.#services;
    const subject = this.#subject;
    const headers = { "Nats-Rollup": "sub" };
    const expect = { sequence: stored?.sequence ?? 0, subject };
    try {
      // Skip the free-space check for a record that barely grows, because a full queue empties only if key slots can still be passed on.
      if (stored && data.length <= stored.data.length + 64) {
        await js.publish(subject, data, { headers, expect });
      } else if (!(await store.requeue({ subject, data, headers, expect }))) {
        throw new MeshError("LIMIT_EXCEEDED", `Stream ${store.tasks} is full.`);
      }
      return true;
    } catch (error) {
      if (isMeshError(error, "CONFLICT")) return false;
      throw error;
    }
  }
}

/** Reads the current record of a flow key. */
export async function readRecord(
  { js, store, runtime }: TaskServices,
  { agent, capability, key }: KeyAddress,
  rule: Rule,
): Promise<{ stored: StoredMessage | undefined; places: KeySlots }> {
  const stored = await js.last(store.tasks, runtime.subjects.flow(agent, capability, key));
  return { stored, places: new KeySlots(rule, readState(stored?.data), await store.clock.now()) };
}

/** Returns the oldest task of a priority that is waiting for a flow key, starting at sequence `from`. */
export function firstParked(
  { js, store, runtime }: TaskServices,
  { agent, capability, key }: KeyAddress,
  line: string,
  from = 1,
): Promise<StoredMessage | undefined> {
  const subject = runtime.subjects.task(agent, capability, parkedLane(key, line), "*", "*");
  return js.next(store.tasks, subject, from);
}
