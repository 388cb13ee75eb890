import { nowMs } from "../../../base/clock.ts";
import { parkedAt } from "../../../transport/tasks/task-lane.ts";
import type { Keys } from "./keys.ts";
import { readRecord, type KeyAddress } from "./record.ts";

/** A task execution that holds a slot in a flow key's concurrency limit, and may wait for child tasks. */
export interface Parent {
  readonly id: string;
  readonly slot: { readonly over: boolean; awaited(): Iterable<string> };
}

interface Watch {
  readonly address: KeyAddress;
  /** The ids of the awaited child tasks that will never wait for the parent's flow key. */
  readonly foreign: Set<string>;
  /** A fingerprint of the child tasks that the parent waits for, to detect a change since the last check. */
  children: string;
  pauseMs: number;
  againMs: number;
}

const TICK_MS = 50;
const MAX_PAUSE_MS = 2_000;

/** Lends a waiting task's concurrency slot to one child task of the same flow key at a time. Otherwise parents could deadlock the key. */
export class SlotLending {
  readonly #keys: Keys;
  readonly #parents = new Map<Parent, Watch>();
  #timer: NodeJS.Timeout | undefined;

  constructor(keys: Keys) {
    this.#keys = keys;
  }

  /** Watches a task execution, until it ends, for child tasks that its flow key's limit is blocking. */
  add(parent: Parent, address: KeyAddress): void {
    this.#parents.set(parent, {
      address,
      foreign: new Set(),
      children: "",
      pauseMs: 0,
      againMs: 0,
    });
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#parents.clear();
  }

  #tick(): void {
    for (const [parent, watch] of this.#parents) {
      if (parent.slot.over) this.#parents.delete(parent);
      else if (watch.againMs < Infinity) this.#consider(parent, watch);
    }
    if (this.#parents.size === 0) this.close();
  }

  #consider(parent: Parent, watch: Watch): void {
    const awaited = [...parent.slot.awaited()].filter((child) => !watch.foreign.has(child));
    const children = `${awaited.length} ${awaited.at(-1)}`;
    const same = children === watch.children;
    if (awaited.length === 0 || (same && nowMs() < watch.againMs)) return;
    watch.children = children;
    watch.pauseMs = same ? Math.min(watch.pauseMs * 1.5, MAX_PAUSE_MS) : TICK_MS / 2;
    watch.againMs = Infinity;
    void this.#keys
      .inBackground(this.#lend(parent.id, awaited, watch))
      .then(() => (watch.againMs = nowMs() + watch.pauseMs));
  }

  async #lend(parent: string, awaited: readonly string[], watch: Watch): Promise<void> {
    const { address, foreign } = watch;
    const keys = this.#keys;
    const { services } = keys.owner;
    const { places: slots } = await readRecord(services, address, keys.rule(address.capability));
    if (slots.state.lines.length === 0 || Object.hasOwn(slots.state.loans, parent)) return;
    const kin = services.runtime.subjects.task(address.agent, address.capability, "", "", "");
    for (const child of awaited) {
      if (slots.holds(child)) continue;
      const queued = await services.store.queued(child);
      const key = queued && parkedAt(queued.subject)?.key;
      if (!queued?.subject.startsWith(kin.slice(0, -2)) || (key && key !== address.key)) {
        foreign.add(child);
      } else if (key) {
        let lent = false;
        await keys.change(address, (now) => {
          now.lend(parent, child);
          lent = now.holds(child);
        });
        if (lent) await keys.verify(address, child);
        return;
      }
    }
  }
}
