import { DEFAULT_TENANT, fingerprint, resolveGather, type ResolvedFlow } from "@plexus/core";
import type { Kept } from "../../transport/connection/guard.ts";
import { fieldOf } from "../flow/key.ts";
import { tenantOfTask } from "../tasks/tenant.ts";
import { isMalformed, type EventReader, type ReadEvent } from "./event-reader.ts";
import { idOf, type Group } from "./event-tasks.ts";
import { QuietKeys } from "./quiet-keys.ts";
import { announcements, durabilityOf, type ListenerSubscription } from "./subscription.ts";

/** What to do with a key's waiting events: skip the first `dropped`, and then start a task if there is a `group`. */
interface Choice {
  readonly dropped: number;
  readonly group?: Group;
}

const MAX_GROUP_BYTES = 512 * 1024;
const MAX_IDS_BYTES = 32 * 1024; // a task's headers list the ids, and the broker allows 64 kB of headers
const LOOK_AHEAD = 1_000; // a debounce looks this far for a newer event with the same flow key

/** Chooses the events for a key's next task: the oldest, a group of them with `gather`, or the last of a burst with a debounce. */
export class Groups {
  /** Undefined if each event is a task of its own. */
  readonly quiet: QuietKeys | undefined;
  readonly #subscription: ListenerSubscription;
  readonly #reader: EventReader;
  readonly #debounce: ResolvedFlow | undefined;
  /** The flow keys of the events that a debounce has looked at and left waiting, by sequence. */
  readonly #flowKeys = new Map<number, string | undefined>();

  constructor(subscription: ListenerSubscription, reader: EventReader) {
    const { name, on } = subscription;
    const { flow } = durabilityOf(subscription);
    this.#subscription = subscription;
    this.#reader = reader;
    if (on.gather) this.quiet = new QuietKeys(resolveGather(name, on.gather));
    if (flow?.debounce) {
      const { waitMs: quietMs, atMostMs } = flow.debounce;
      this.quiet = new QuietKeys({ quietMs, atMostMs, events: Infinity });
      this.#debounce = flow;
    }
  }

  /**
   * @param waiting the sequences of the key's events
   * @param oldest the first of them
   * @param now the broker's time
   */
  async choose(
    key: number,
    waiting: readonly number[],
    oldest: Kept,
    now: number,
  ): Promise<Choice> {
    const first = this.#reader.decode(oldest);
    const alone = { dropped: 0, group: { events: [first] } };
    if (this.quiet === undefined || isMalformed(key)) return alone;
    if (this.quiet.needsQuiet(waiting.length)) {
      const newest = await this.#reader.fetch(waiting.at(-1)!);
      const { storedAt } = typeof newest === "number" ? oldest : newest;
      if (this.quiet.rests(key, oldest.storedAt, storedAt, now)) return { dropped: 0 };
    }
    if (!this.#isSound(first)) return alone;
    if (this.#debounce) return this.#lastOfBurst(this.#debounce, waiting, first);
    // During a deploy that adds or removes `gather`, every host can take a single event.
    if (!announcements(this.#subscription).every(({ gathers }) => gathers)) return alone;
    const events = await this.#gather(first, waiting.slice(1, this.quiet.most));
    return { dropped: 0, group: { events, isGathered: true } };
  }

  /** A group ends before an event that does not parse, and where the tenant or the principal changes. */
  async #gather(first: ReadEvent, later: readonly number[]): Promise<ReadEvent[]> {
    const { maxPayload } = this.#subscription.tasks.runtime.link;
    const group = [first];
    let bytes = MAX_GROUP_BYTES - first.message.data.length;
    let idBytes = Math.min(MAX_IDS_BYTES, maxPayload / 8);
    for await (const next of this.#reader.each(later)) {
      bytes -= next.message.data.length;
      idBytes -= Buffer.byteLength(JSON.stringify(idOf(next))) + 1;
      if (bytes < 0 || idBytes < 0 || !this.#isSound(next)) break;
      if (next.key !== first.key || tenantOf(next) !== tenantOf(first)) break;
      if (next.envelope!.principal !== first.envelope!.principal) break;
      group.push(next);
    }
    return group;
  }

  /** Drops the oldest events for as long as a later one has the same flow key. Starts the oldest once it has no such successor. */
  async #lastOfBurst(flow: ResolvedFlow, waiting: readonly number[], first: ReadEvent) {
    const window = waiting.slice(0, LOOK_AHEAD);
    const known = this.#flowKeys;
    for await (const event of this.#reader.each(window.filter((one) => !known.has(one))))
      known.set(event.message.sequence, this.#flowKeyOf(flow, event));
    const keys = window.map((sequence) => known.get(sequence));
    const lastAt = new Map(keys.map((one, at) => [one, at]));
    const dropped = keys.findIndex((one, at) => one === undefined || lastAt.get(one) === at);
    for (const sequence of window.slice(0, dropped || 1)) known.delete(sequence);
    if (dropped > 0) return { dropped };
    return { dropped, group: { events: [first], isDebounced: staysInKey(flow, first) } };
  }

  /** Undefined for an event that its host will refuse. */
  #flowKeyOf(flow: ResolvedFlow, event: ReadEvent): string | undefined {
    const values = valuesOf(flow, event);
    if (!this.#isSound(event) || values.includes(undefined)) return undefined;
    return fingerprint([event.key, tenantOf(event), ...values]) || undefined;
  }

  #isSound({ problem, value }: ReadEvent): boolean {
    return problem === undefined && this.#reader.accepts(value);
  }
}

function tenantOf({ envelope }: ReadEvent): string | undefined {
  return tenantOfTask(envelope!, DEFAULT_TENANT);
}

/** True if the flow key contains the event's key. Otherwise it may span several keys, and the hosts' flow control debounces across them. */
function staysInKey(flow: ResolvedFlow, event: ReadEvent): boolean {
  const { key = "", envelope } = event;
  const values = new Set(valuesOf(flow, event).map(String));
  const isOnlyKey = key === envelope!.name; // a topic without keys
  return isOnlyKey || values.has(key) || key.split("/").every((part) => values.has(part));
}

function valuesOf({ by }: ResolvedFlow, { value }: ReadEvent): unknown[] {
  return by.map((path) => path.reduce((within, field) => fieldOf(within, field), value));
}
