import {
  arrivedAt,
  bothLimits,
  cascadeOf,
  isTick,
  packLineage,
  readLineage,
  type Cascade,
  type Envelope,
  type Lineage,
  type Account,
  type Limits,
  type Loop,
} from "@plexus/core";
import { isEventTask } from "../../base/event-task-id.ts";
import { limitsOf } from "../../runtime/chains/budget.ts";
import type { ListenerSubscription } from "./subscription.ts";

type Listened = ListenerSubscription["on"];

const AMOUNTS = ["calls", "usd", "tokens"] as const;

/** Each message below a group carries the ids of at most this many other cascades. */
const MAX_OTHERS = 4;
/** No stop has an id that ends with this. */
const NEVER_STOPPED = "+";

interface PlacedEvent {
  readonly message: { readonly sequence: number; readonly storedAt: number };
  readonly envelope: Envelope | undefined;
}

/** The id of an event's cascade. An event that no listener has led to begins its own. */
export function cascadeIdOf(topic: string, event: PlacedEvent): string {
  return cascadeOf(event.envelope?.lineage)?.id ?? placeOf(topic, event);
}

/** True if a message comes from a group of so many cascades that no stop reaches it. */
export function isBeyondStops(lineage: Envelope["lineage"]): boolean {
  const cascade = cascadeOf(lineage);
  return cascade?.members === undefined && cascade?.others?.endsWith(NEVER_STOPPED) === true;
}

function placeOf(topic: string, { message }: PlacedEvent): string {
  return `${topic}#${message.sequence}@${Math.floor(message.storedAt)}`;
}

/** The lineage of a listener's task: that of its first event, with a cascade and maybe a budget. */
export function taskLineage(
  subscription: ListenerSubscription,
  task: string,
  events: readonly PlacedEvent[],
): Uint8Array {
  const { on } = subscription;
  const before = lineageOf(events[0]!);
  const cascade = taskCascade(subscription, events);
  const hops = isTick(subscription.name, before.loop) ? Math.max(1, before.hops - 1) : before.hops;
  const lineage = { ...before, hops, cascade, loop: taskLoop(subscription.name, before) };
  const payers = hasListenerBudget(on, events[0]!) ? events : events.slice(0, 1);
  const limits = pooled(
    payers.map((event, at) => limitsFor(on, event, at ? `${task}-${at}` : task)),
    task,
  );
  if (limits === undefined) return packLineage(lineage);
  const trail = before.trail.length > 0 ? before.trail : [on.topic.name];
  // A retry's events are free, so that a fan-out gets through. In a loop they would multiply.
  const isLoop = before.cascade?.way.includes(subscription.name);
  const accounts = limits.accounts.map((one) =>
    isLoop && one.retry === "unpaid" ? { ...one, retry: "due" as const } : one,
  );
  return packLineage({ ...lineage, trail, limits: { ...limits, accounts } });
}

/** A cascade lists its listeners itself, so it needs a loop only when it has come back to one. */
function taskLoop(listener: string, { cascade, loop }: Lineage): Loop | undefined {
  if (!cascade || (!loop && !cascade.way.includes(listener))) return undefined;
  const way = loop?.way ?? [];
  const earlier = cascade.way.filter((one) => !way.includes(one));
  return arrivedAt(listener, cascade.id, { ...loop, way: [...earlier, ...way] });
}

function taskCascade(
  { name, on, tasks }: ListenerSubscription,
  events: readonly PlacedEvent[],
): Cascade {
  const { halts } = tasks.runtime;
  const all = events.map(
    (event): Cascade =>
      cascadeOf(event.envelope?.lineage) ?? { id: placeOf(on.topic.name, event), way: [] },
  );
  const first = all[0]!;
  const { id, unlisted, keyed } = first;
  const way = [...first.way.filter((one) => one !== name), name];
  const last = placeOf(on.topic.name, events.at(-1)!);
  const latest = last === id ? undefined : last;
  const hasReturned = first.way.includes(name) && all.every((one) => one.id === id);
  const loops = (hasReturned && halts.stops.has(id)) || undefined;
  const own: Cascade = { id, way, latest, keyed, loops, ...(unlisted && { unlisted }) };
  return all.length === 1 && first.others === undefined ? own : { ...own, ...otherCascades(all) };
}

/** Names the cascades of a group's events, and those of the groups that have led to them. */
function otherCascades(all: readonly Cascade[]): Pick<Cascade, "members" | "others"> {
  // A stop drops no event from a group that may be the reply to another cascade's.
  const ids = all.map(({ id, others }) => (others ? id + NEVER_STOPPED : id));
  const others = new Set(all.flatMap((one) => [one.id].concat(one.others?.split(" ") ?? [])));
  others.delete(all[0]!.id);
  const listed = [...others].slice(0, MAX_OTHERS);
  if (others.size > MAX_OTHERS) listed.push(NEVER_STOPPED);
  return {
    members: new Set(ids).size > 1 ? ids.join(" ") : undefined,
    others: listed.join(" ") || undefined,
  };
}

/**
 * Events may share a group only if this is the same for them. They then have the same kinds of
 * limits. An event that has come round a loop stays with its budget, which pooling would renew.
 */
export function budgetKindOf(on: Listened, event: PlacedEvent): string {
  const limits = limitsFor(on, event, "own");
  if (limits === undefined || !hasListenerBudget(on, event)) return "";
  const { trail } = lineageOf(event);
  if (trail.slice(0, -1).includes(trail.at(-1)!))
    return JSON.stringify([lineageOf(event).limits?.hops, limits.accounts.map(({ id }) => id)]);
  const amounts = AMOUNTS.map((name) => least(limits.accounts, name) < Infinity);
  return [limits.hops !== undefined, limits.until !== undefined, ...amounts].join();
}

/**
 * True if this listener or an earlier one sets a `budget`, whose account is named after its task.
 * Otherwise a group has only its oldest event's budget.
 */
function hasListenerBudget({ budget }: Listened, event: PlacedEvent): boolean {
  const { accounts = [] } = lineageOf(event).limits ?? {};
  return budget !== undefined || accounts.some(({ id }) => isEventTask(id));
}

function lineageOf({ envelope }: PlacedEvent): Lineage {
  const given = envelope?.lineage ?? 0;
  return typeof given === "number" ? { hops: given, trail: [] } : readLineage(given);
}

function limitsFor({ budget }: Listened, event: PlacedEvent, id: string): Limits | undefined {
  const { limits } = lineageOf(event);
  if (limits && !limits.accounts.some(({ retry }) => retry)) return limits;
  const own = budget && limitsOf(budget, id);
  // A retry has dropped the hops and the time, so the listener's begin again.
  return limits && own ? bothLimits(limits, { ...own, accounts: [] }) : (limits ?? own);
}

/** A group keeps the budgets that all its events share, and gets the sum of their other ones. */
function pooled(ofEvents: readonly (Limits | undefined)[], id: string): Limits | undefined {
  const all = ofEvents.filter((one) => one !== undefined);
  if (all.length <= 1) return all[0];
  const shared = all[0]!.accounts.filter((one) =>
    all.every(({ accounts }) => includes(accounts, one)),
  );
  const others = all.map(({ accounts }) => accounts.filter((one) => !includes(shared, one)));
  const distinct = [
    ...new Map(others.map((own) => [own.map((one) => one.id).join(), own])).values(),
  ];
  const sums = AMOUNTS.flatMap((name) => {
    const sum = distinct.reduce((total, own) => total + least(own, name), 0);
    return sum > Number.MAX_SAFE_INTEGER ? [] : [[name, sum] as const];
  });
  const most = (name: "hops" | "until") =>
    all[0]![name] === undefined ? undefined : Math.max(...all.map((one) => one[name] ?? 0));
  const accounts = sums.length > 0 ? [...shared, { id, ...Object.fromEntries(sums) }] : shared;
  return { hops: most("hops"), until: most("until"), accounts };
}

function includes(accounts: readonly Account[], { id }: Account): boolean {
  return accounts.some((one) => one.id === id);
}

function least(accounts: readonly Account[], name: (typeof AMOUNTS)[number]): number {
  return Math.min(...accounts.map((one) => one[name] ?? Infinity));
}
