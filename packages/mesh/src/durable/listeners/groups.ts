import { DEFAULT_TENANT, fingerprint, resolveGather, type ResolvedFlow } from "@plexus/core";
import { fieldOf } from "../tasks/flow/key.ts";
import { isMalformed, type EventReader, type ReadEvent } from "./event-reader.ts";
import { recordedTrace, type Group } from "./event-tasks.ts";
import { QuietKeys } from "./quiet-keys.ts";
import { announcements, durabilityOf, type ListenerSubscription } from "./subscription.ts";
import { budgetKindOf, cascadeIdOf } from "./task-lineage.ts";
import { tenantOfTask } from "../tasks/placement.ts";

/** The decision on a key's waiting events: skip the first `dropped`, and then start a task if there is a `group`. */
interface Choice {
  readonly dropped: number;
  readonly group?: Group;
}

/** A waiting event that a debounce has looked at. */
interface Seen {
  /** Undefined for an event that its host will refuse. */
  readonly flowKey: string | undefined;
  /** When the event was stored, or the oldest of those that were skipped for it. */
  since: number;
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
  /** By sequence. It is not stored, so `atMost` begins anew with another dispatcher. */
  readonly #seen = new Map<number, Seen>();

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
   * @param first the oldest of them
   * @param now the broker's time
   */
  async choose(
    key: number,
    waiting: readonly number[],
    first: ReadEvent,
    now: number,
  ): Promise<Choice> {
    const alone = { dropped: 0, group: { events: [first] } };
    if (this.quiet === undefined || isMalformed(key)) return alone;
    if (this.#debounce) return this.#lastOfBurst(this.#debounce, key, waiting, first, now);
    if (this.quiet.needsQuiet(waiting.length)) {
      const newest = await this.#reader.fetch(waiting.at(-1)!);
      const { storedAt } = (typeof newest === "number" ? first : newest).message;
      if (this.quiet.rests(key, first.message.storedAt, storedAt, now)) return { dropped: 0 };
    }
    if (!this.#isSound(first)) return alone;
    // During a deploy that adds or removes `gather`, every host can take a single event.
    if (!announcements(this.#subscription).every(({ gathers }) => gathers)) return alone;
    const events = await this.#gather(first, waiting.slice(1, this.quiet.most));
    return { dropped: 0, group: { events, isGathered: true } };
  }

  /** A group ends before an event that does not parse, and where the tenant or the principal changes. */
  async #gather(first: ReadEvent, later: readonly number[]): Promise<ReadEvent[]> {
    const { on, tasks } = this.#subscription;
    const { maxPayload } = tasks.runtime.link;
    const budgetKind = budgetKindOf(on, first);
    const group = [first];
    let bytes = MAX_GROUP_BYTES - first.message.data.length;
    let idBytes = Math.min(MAX_IDS_BYTES, maxPayload / 8);
    let lineageBytes = maxPayload / 4;
    for await (const next of this.#reader.each(later)) {
      bytes -= next.message.data.length;
      const listed = [next.id].concat(next.externalId ?? [], recordedTrace(next));
      idBytes -= Buffer.byteLength(JSON.stringify(listed)) - 1;
      const cascade = cascadeIdOf(on.topic.name, next);
      lineageBytes -= Buffer.byteLength(cascade) + 1;
      if (Math.min(bytes, idBytes, lineageBytes) < 0 || !this.#isSound(next)) break;
      if (next.key !== first.key || tenantOf(next) !== tenantOf(first)) break;
      if (next.envelope!.principal !== first.envelope!.principal) break;
      if (budgetKindOf(on, next) !== budgetKind) break;
      group.push(next);
    }
    return group;
  }

  /**
   * Drops the oldest events for as long as a later one has the same flow key. The next one starts when it is as old as the quiet time,
   * whatever other flow keys do, or when it or one behind it has waited for `atMost`.
   */
  async #lastOfBurst(
    flow: ResolvedFlow,
    key: number,
    waiting: readonly number[],
    first: ReadEvent,
    now: number,
  ): Promise<Choice> {
    const window = waiting.slice(0, LOOK_AHEAD);
    for await (const event of this.#reader.each(window.filter((one) => !this.#seen.has(one)))) {
      const { sequence, storedAt } = event.message;
      this.#seen.set(sequence, { flowKey: this.#flowKeyOf(flow, event), since: storedAt });
    }
    const seen = window.map((one) => this.#seen.get(one) ?? { flowKey: undefined, since: now });
    const last = new Map(seen.map((one) => [one.flowKey, one]));
    const dropped = seen.findIndex((one) => !one.flowKey || last.get(one.flowKey) === one);
    for (const [at, { flowKey, since }] of seen.slice(0, dropped).entries()) {
      last.get(flowKey)!.since = Math.min(last.get(flowKey)!.since, since);
      this.#seen.delete(window[at]!);
      this.#reader.forget(window[at]!);
    }
    if (dropped > 0 && waiting.length > window.length) return { dropped };
    // Decide in this step, because under steady traffic each step finds a newer event.
    const event = dropped === 0 ? first : await this.#reader.fetch(window[dropped]!);
    if (typeof event === "number") return { dropped };
    const since = Math.min(...seen.slice(dropped).map((one) => one.since));
    if (this.quiet!.rests(key, since, event.message.storedAt, now)) return { dropped };
    this.#seen.delete(event.message.sequence);
    const isDebounced = this.#isSound(event) && staysInKey(flow, event);
    return { dropped, group: { events: [event], isDebounced } };
  }

  #flowKeyOf(flow: ResolvedFlow, event: ReadEvent): string | undefined {
    const values = valuesOf(flow, event);
    if (!this.#isSound(event) || values.includes(undefined)) return undefined;
    return fingerprint([event.key, tenantOf(event), ...values]) || undefined;
  }

  /** False for an event whose task will end before its handler, and so must stand for no other. */
  #isSound(event: ReadEvent): boolean {
    const { tasks, on } = this.#subscription;
    const { stops } = tasks.runtime.halts;
    if (stops.size > 0 && stops.has(cascadeIdOf(on.topic.name, event))) return false;
    return event.problem === undefined && this.#reader.accepts(event.value);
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
