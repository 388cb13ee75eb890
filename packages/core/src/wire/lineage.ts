import { decodePayload, encodePayload, lasting } from "./codec.ts";
import type { Cascade, Loop, Payer } from "../base/ambient/inheritance.ts";
import { isSubject, isToken } from "../base/token.ts";

export type { Cascade, Loop, Payer };

/**
 * The data that a message inherits from the chain of messages that caused it. A number is the count of hops from the root request. Bytes
 * are a packed lineage with names and remaining limits, which are sent only where a process needs them.
 */
export type Heritage = number | Uint8Array;

/** The decoded history of a message's causes: the number of hops from the root request, the names along the way, and the limits. */
export interface Lineage {
  readonly hops: number;
  /** The targets of the latest messages in the chain: agents with their capabilities, or topics. "" is an unknown name. */
  readonly trail: readonly string[];
  readonly limits?: Limits | undefined;
  /** The tenant on whose behalf the request was made. */
  readonly tenant?: string | undefined;
  /** How many handlers of the chain have waited for a model or appended to a journal. */
  readonly rounds?: number | undefined;
  /** @internal Set from the first listener on. */
  readonly cascade?: Cascade | undefined;
  /** @internal */
  readonly loop?: Loop | undefined;
  /** @internal Set from a task's call or command on. */
  readonly payer?: Payer | undefined;
}

/** The limits that the sender of a request sets for all messages that the request causes. */
export interface Limits {
  /** How many more hops the chain may have. */
  readonly hops?: number | undefined;
  /** The deadline for further messages, in microseconds since the epoch. */
  readonly until?: number | undefined;
  /** The quotas that all messages share. There are several if a nested request sets its own limits. */
  readonly accounts: readonly Account[];
}

/** A quota that is shared by all messages that one request causes. */
export interface Account {
  readonly id: string;
  /** The most messages that the request may cause. */
  readonly calls?: number | undefined;
  readonly usd?: number | undefined;
  readonly tokens?: number | undefined;
  /** Subject of the process that counts the messages: the one that handles the request. */
  readonly counter?: string | undefined;
  /** @internal Set if the broker keeps the count, in place of `counter`. */
  readonly stored?: readonly [agent: string, key: string] | undefined;
  /** @internal Set in the calls that work repeats after a wait: who counts them, under which id. */
  readonly repeat?: readonly [counter: string, id: string] | undefined;
  /**
   * @internal In the new count of a retry. The retried task and its calls are `exempt`, and what
   * they store is `unpaid`. The task of such an event is `due` if that has come round a loop.
   */
  readonly retry?: (typeof RETRY_STATES)[number] | undefined;
}

/** The decoder assigns optional fields one by one, because a spread is slow and each event has a lineage. */
type Writable<T> = { -readonly [K in keyof T]: T[K] };

const RETRY_STATES = ["exempt", "unpaid", "due"] as const;
const MAX_TRAIL = 25; // the most names kept of a call chain: the first, plus twice the longest loop that is detected
const MAX_LOOP = 12;
const MAX_WAY = 50;
/** A chain may come back this often without being counted, as results do to whoever asked for them. */
const FREE_RETURNS = 1;
const MAX_NAME = 80;
const MAX_ACCOUNTS = 16;
const MAX_KEYED = 8;
const PRINTABLE = /^[!-~]*$/;
/** A handler's context, its gates and each of its sends all read the same lineage. */
const DECODED = new WeakMap<Uint8Array, Lineage>();
/** Decoding so many bytes again is cheaper than an entry in that map. */
const SMALL_BYTES = 256;
let recent: { packed?: Uint8Array; lineage?: Lineage } = {};

/** Appends an agent's or topic's name to the names of a call chain. A list that is too long keeps its first and its latest names. */
export function extendTrail(trail: readonly string[], name: string): readonly string[] {
  const all = [...trail, name.slice(0, MAX_NAME)];
  if (all.length <= MAX_TRAIL) return all;
  return [all[0]!, ...all.slice(1 - MAX_TRAIL)];
}

/** Detects a loop in a call chain: returns the sequence of names that occurs twice in a row at the chain's end, if any. */
export function loopOf(trail: readonly string[]): readonly string[] | undefined {
  for (let length = 1; length <= MAX_LOOP && length * 2 <= trail.length; length++) {
    const last = trail.slice(-length);
    if (last.every((name, i) => name !== "" && name === trail.at(i - 2 * length))) return last;
  }
  return undefined;
}

/** Combines nested limits, so that the stricter limit applies. */
export function bothLimits(outer: Limits | undefined, inner: Limits): Limits {
  if (outer === undefined) return inner;
  return {
    hops: least(outer.hops, inner.hops),
    until: least(outer.until, inner.until),
    accounts: [...outer.accounts, ...inner.accounts].slice(-MAX_ACCOUNTS),
  };
}

function least(a: number | undefined, b: number | undefined): number | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return Math.min(a, b);
}

/** Encodes a lineage for an envelope. */
export function packLineage(lineage: Lineage): Uint8Array {
  const { hops, trail, limits, tenant, rounds, cascade, loop, payer } = lineage;
  if ((limits ?? tenant ?? cascade ?? loop ?? payer) === undefined && !rounds)
    return pack([hops, trail]);
  const accounts = (limits?.accounts ?? []).map(
    ({ id, calls = null, usd = null, tokens = null, counter = null, stored, repeat, retry }) =>
      [id, calls, usd, tokens, counter].concat(
        stored ?? ((repeat ?? retry) ? [null, null] : []),
        repeat ?? (retry ? [null, null] : []),
        retry ?? [],
      ),
  );
  const { hops: left = null, until = null } = limits ?? {};
  const fields = [hops, trail, left, until, accounts];
  const place = cascade ? cascadeFields(cascade) : null;
  const all = [...fields, tenant ?? null, rounds ?? 0, place];
  const returns = loop ? [loop.id, loop.way, loop.returns, loop.counts, loop.slept] : null;
  if (payer) return pack([...all, returns, payer]);
  if (loop) return pack([...all, returns]);
  if (cascade) return pack(all);
  if (rounds) return pack([...fields, tenant ?? null, rounds]);
  return pack(tenant === undefined ? fields : [...fields, tenant]);
}

function cascadeFields(cascade: Cascade): unknown[] {
  const { id, way, members = null, unlisted, others, keyed, loops, latest } = cascade;
  const fields = [id, way.slice(-MAX_WAY), members, unlisted, others, keyed, loops, latest];
  while (fields.at(-1) === undefined) fields.pop();
  return fields;
}

/** Copies into the pool of Node.js, because a buffer of its own is costly to allocate and to collect. */
function pack(fields: readonly unknown[]): Uint8Array {
  const { buffer, byteOffset, length } = lasting(encodePayload(fields));
  return new Uint8Array(buffer, byteOffset, length);
}

/** The inverse of {@link packLineage}. Other programs write envelopes too, so malformed data is read as the lineage of a root. */
export function readLineage(packed: Uint8Array): Lineage {
  if (packed.length <= SMALL_BYTES) {
    if (recent.packed !== packed) recent = { packed, lineage: decodeLineage(packed) };
    return recent.lineage!;
  }
  let lineage = DECODED.get(packed);
  if (lineage === undefined) DECODED.set(packed, (lineage = decodeLineage(packed)));
  return lineage;
}

function decodeLineage(packed: Uint8Array): Lineage {
  let value: unknown;
  try {
    value = decodePayload(packed);
  } catch {
    value = undefined;
  }
  const [hops, names, left, until, accounts, tenant, rounds, cascade, loop, payer] = Array.isArray(
    value,
  )
    ? (value as unknown[])
    : [];
  const lineage: Writable<Lineage> = {
    hops: count(hops) ?? 0,
    trail: Array.isArray(names) ? names.slice(-MAX_TRAIL).map(readName) : [],
    limits: readLimits(left, until, accounts),
  };
  if (typeof tenant === "string") lineage.tenant = tenant;
  if (count(rounds)) lineage.rounds = rounds as number;
  if (Array.isArray(cascade)) lineage.cascade = readCascade(cascade);
  if (Array.isArray(loop)) lineage.loop = readLoop(loop);
  if (Array.isArray(payer) && isToken(payer[0]) && isToken(payer[1]))
    lineage.payer = [payer[0], payer[1]];
  return lineage;
}

/** The cascade that a message belongs to, if a listener has led to it. */
export function cascadeOf(heritage: Heritage | undefined): Cascade | undefined {
  return typeof heritage === "object" ? readLineage(heritage).cascade : undefined;
}

/** The lineage of a task with a key. Its cascade names it, because others may come to share it. */
export function belowKey(heritage: Heritage | undefined, task: string): Heritage | undefined {
  const cascade = cascadeOf(heritage);
  if (cascade === undefined) return heritage;
  const keyed = [...(cascade.keyed ?? []), task].slice(-MAX_KEYED);
  return packLineage({ ...readLineage(heritage as Uint8Array), cascade: { ...cascade, keyed } });
}

/** A cycle that pauses is meant to run, so the way keeps only the agent of its last listener. */
export function afterPause(cascade: Cascade): Cascade {
  return { ...cascade, way: cascade.way.at(-1)?.split(".", 1) ?? [] };
}

/** True if a listener or a task has slept, and then sent this message to itself. */
export function isTick(receiver: string, loop: Partial<Loop> | undefined): boolean {
  return loop?.slept === true && loop.way?.at(-1) === receiver;
}

/** The loop of a message that arrives at a listener, a task or an assistant. */
export function arrivedAt(name: string, id: string, before?: Partial<Loop>): Loop {
  const { way = [], returns: earlier = 0 } = before ?? {};
  const isBack = way.includes(name) && !isTick(name, before);
  return {
    id,
    way: [...way.filter((one) => one !== name), name].slice(-MAX_WAY),
    returns: isBack ? earlier + 1 : earlier,
    counts: isBack && earlier >= FREE_RETURNS,
  };
}

/** True for the id of a loop that no listener has led to. */
export function isRequestLoop(id: unknown): id is `request:${string}` {
  return typeof id === "string" && /^request:\w{26}$/.test(id);
}

/** The hops of a lineage that has nothing else, apart from a cascade, a loop or a payer. Otherwise undefined. */
export function plainHops(heritage: Heritage = 0): number | undefined {
  if (typeof heritage === "number") return heritage;
  const { hops, trail, limits, tenant, rounds, cascade, loop, payer } = readLineage(heritage);
  if ((cascade ?? loop ?? payer) === undefined || trail.length > 0) return undefined;
  return (limits ?? tenant ?? rounds) === undefined ? hops : undefined;
}

/** The log shows an id inside a quoted command, so an id has no space and no quote. */
export function isCascadeId(id: unknown): id is string {
  return typeof id === "string" && /^[^\s'\p{C}]{1,500}#\d{1,16}@\d{1,16}$/u.test(id);
}

/** The place of the event that a valid cascade id names. */
export function eventOfCascade(id: string): { topic: string; sequence: number; storedAt: number } {
  const [, topic = "", sequence, storedAt] = /^(.+)#(\d+)@(\d+)$/.exec(id) ?? [];
  return { topic, sequence: Number(sequence), storedAt: Number(storedAt) };
}

function readCascade(fields: unknown[]): Cascade | undefined {
  const [id, way, members, unlisted, others, keyed, loops, latest] = fields;
  if (!isCascadeId(id) || !Array.isArray(way)) return undefined;
  const cascade: Writable<Cascade> = { id, way: way.slice(-MAX_WAY).filter(isSubject) };
  if (typeof members === "string") cascade.members = members;
  if (unlisted === true) cascade.unlisted = unlisted;
  if (typeof others === "string") cascade.others = others;
  if (Array.isArray(keyed)) cascade.keyed = keyed.slice(-MAX_KEYED).filter(isToken);
  if (loops === true) cascade.loops = loops;
  if (isCascadeId(latest)) cascade.latest = latest;
  return cascade;
}

function readLoop([id, way, returns, counts, slept]: unknown[]): Loop | undefined {
  if (!(isRequestLoop(id) || isCascadeId(id)) || !Array.isArray(way)) return undefined;
  const names = way.slice(-MAX_WAY).filter(isSubject);
  const loop = { id, way: names, returns: count(returns) ?? 0, counts: counts === true };
  return slept === true ? { ...loop, slept } : loop;
}

function readLimits(left: unknown, until: unknown, list: unknown): Limits | undefined {
  if (left === null && until === null && Array.isArray(list) && list.length === 0) return undefined;
  const accounts = Array.isArray(list)
    ? list.slice(-MAX_ACCOUNTS).flatMap((one) => readAccount(one) ?? [])
    : [];
  const limits = { hops: count(left), until: count(until), accounts };
  const any = limits.hops !== undefined || limits.until !== undefined || accounts.length > 0;
  return any ? limits : undefined;
}

function readAccount(packed: unknown): Account | undefined {
  if (!Array.isArray(packed)) return undefined;
  const [id, calls, usd, tokens, counter, agent, key, repeater, repeatId, state] =
    packed as unknown[];
  const retry = RETRY_STATES.find((one) => one === state);
  if (!isToken(id)) return undefined;
  return {
    id,
    calls: count(calls),
    usd: typeof usd === "number" && usd >= 0 ? usd : undefined,
    tokens: count(tokens),
    counter: isSubject(counter) ? counter : undefined,
    ...(isToken(agent) && isToken(key) && { stored: [agent, key] as const }),
    ...(isSubject(repeater) && isToken(repeatId) && { repeat: [repeater, repeatId] as const }),
    ...(retry && { retry }),
  };
}

function count(value: unknown): number | undefined {
  return Number.isSafeInteger(value) && (value as number) >= 0 ? (value as number) : undefined;
}

/** Accepts only printable ASCII, because these names are shown to people. */
function readName(name: unknown): string {
  return typeof name === "string" && PRINTABLE.test(name) ? name.slice(0, MAX_NAME) : "?";
}

/** True if a message carries a budget of `calls` whose count a handler has begun. */
export function hasCountedCalls(heritage: Heritage | undefined): boolean {
  if (typeof heritage !== "object") return false;
  const accounts = readLineage(heritage).limits?.accounts ?? [];
  return accounts.some(({ calls, counter, stored }) => calls !== undefined && (counter ?? stored));
}
