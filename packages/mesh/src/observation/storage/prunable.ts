import { ignoring, mapConcurrently } from "@plexus/core";
import type { Mesh } from "../../mesh.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import { sessionOf } from "../../session-of.ts";
import type { StreamInfo } from "../../transport/jetstream/broker-api.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { GATEWAY_TASKS } from "../../transport/stores/topic-status.ts";
import { TOPIC } from "../../transport/stores/topic-store.ts";
import { belongsTo } from "../../transport/streams/mesh-streams.ts";
import { sampleLayers, type Sample } from "./layers.ts";
import type { Prunable } from "./suggested-prune.ts";
import { age as formatAge } from "./units.ts";

const MOST_PRUNED = 12;
const PRUNED_SHARE = 0.9;
const NS_PER_MS = 1_000_000;
const OVERHEAD_BYTES = 100; // of a stored message, with its usual headers
const LETTERS_STAY = "Dead letters are unfinished work: retry or discard them.";
const VALUES_LINGER = "Hosts delete large values within 20 minutes after their results.";

const threads = (age: string) => `--threads ${age} --conversations ${age}`;
const results = (age: string) => `--results ${age} --once`;
/** The flags of `plexus prune` for each kind of stream. */
const FLAGS: Readonly<Record<string, Prunable["flags"]>> = {
  results,
  effects: results,
  journal: threads,
  snapshots: threads,
  blobs: (age) => `--contents ${age}`,
  audit: (age) => `--audit ${age}`,
};

/** The stream that has a stream's age. Hosts delete effects and large values at that of results. */
export function agedBy(info: StreamInfo, all: readonly StreamInfo[]): StreamInfo {
  const name = info.config.name
    .replace(/-effects(?=~|$)/, "-results")
    .replace(/^OBJ_(.+?)-values$/, "$1-results")
    .replace(/^OBJ_(.+?)-values-(.+)-\d+$/, "$1-results~$2");
  return all.find((one) => one.config.name === name) ?? info;
}

/** Measures what a prune could delete from a store's largest streams, and says what must stay. */
export async function measurePrunable(
  mesh: Mesh,
  store: readonly StreamInfo[],
  all: readonly StreamInfo[],
): Promise<{ streams: Prunable[]; kept: string[] }> {
  let left = PRUNED_SHARE * store.reduce((sum, { state }) => sum + state.bytes, 0);
  const largest = store
    .toSorted((a, b) => b.state.bytes - a.state.bytes)
    .filter(({ state }) => (left -= state.bytes) + state.bytes > 0)
    .filter((info) => belongsTo(mesh.mesh, info))
    .slice(0, MOST_PRUNED)
    // Events go before results, by which a listener still recognizes an id that is sent again.
    .toSorted((a, b) => Number(isTopic(b)) - Number(isTopic(a)));
  const kept = new Set<string>();
  const streams = await mapConcurrently(largest, MOST_PRUNED, (one) =>
    measure(mesh, one, all, kept),
  );
  return { streams: streams.filter((one) => one !== undefined), kept: [...kept] };
}

async function measure(
  mesh: Mesh,
  info: StreamInfo,
  all: readonly StreamInfo[],
  kept: Set<string>,
): Promise<Prunable | undefined> {
  const aged = agedBy(info, all);
  const topic = aged.config.metadata?.[TOPIC];
  const [kind = "", journal] = aged.config.name
    .slice(mesh.mesh.length + 1)
    .split("~")[0]!
    .split("+");
  const flags = flagsOf(topic, kind, journal);
  // The retry of a dead letter may continue a thread, or answer in a conversation.
  if (kind === "dead" || (flags === threads && (await hasDeadLetters(mesh))))
    return void kept.add(LETTERS_STAY);
  const topics = all.filter((one) => belongsTo(mesh.mesh, one) && isTopic(one));
  // A result makes a repeated event's task run once, so results last as long as any event's id.
  const windows = flags === results ? [aged, ...topics] : [aged];
  const dedupeMs = Math.max(...windows.map(({ config }) => config.duplicate_window / NS_PER_MS));
  if (flags === undefined) return undefined;

  if (info.config.name.startsWith("OBJ_")) kept.add(VALUES_LINGER);
  const { first_seq: first, last_seq: last, bytes } = info.state;
  const unneeded = topic === undefined ? undefined : await unneededEvents(mesh, topic);
  if (unneeded?.problem) kept.add(unneeded.problem);
  const end = unneeded?.problem ? first + unneeded.deleted - 1 : last;
  if (end < first) return undefined;
  const { services } = sessionOf(mesh).topics;
  const sample = (read: Reader) => sampleLayers([first, Math.min(end, last), last], bytes, read);
  const read = () => sample(storedReader(new HistoryEvidence(services.js, info.config.name), info));
  const sampled = await ifAllowed(services, `STREAM.MSG.GET.${info.config.name}`, read).catch(
    ignoring("NOT_CONNECTED", "TIMEOUT"), // it has no leader
  );
  const layers = sampled ?? (await sample(evenReader(info)));
  const neededMs =
    topic !== undefined && !unneeded ? await oldestOpenMs(mesh, topic, kept) : -Infinity;
  const deletesAll =
    unneeded !== undefined || kind === "audit" || (flags === results && aged === info);
  return {
    flags,
    layers: layers.filter(({ sequence, ageMs }) => sequence <= end && ageMs > neededMs),
    isExact: deletesAll && sampled !== undefined,
    dedupeMs,
  };
}

function isTopic({ config }: StreamInfo): boolean {
  return config.metadata?.[TOPIC] !== undefined;
}

function flagsOf(topic: string | undefined, kind: string, journal: string | undefined) {
  if (topic === GATEWAY_TASKS) return undefined; // callers would lose access to their open tasks
  if (topic !== undefined) return (age: string) => `--topics '${topic}=${age}'`;
  if (journal?.startsWith("langgraph-")) return undefined; // a prune refuses these
  return kind === "journal" && journal
    ? (age: string) => `--journals ${journal}=${age}`
    : FLAGS[kind];
}

/** Asks a dry run, which only an admin may. */
async function unneededEvents(mesh: Mesh, topic: string) {
  if (sessionOf(mesh).requireOpen().link.refusals.role) return undefined;
  const report = mesh.prune({ topics: { [topic]: "0s" } }, { dryRun: true });
  return (await report.catch(ignoring("UNAUTHORIZED", "NOT_CONNECTED", "TIMEOUT")))?.places[0];
}

/** For a user without a dry run: the age of the oldest event that a subscriber has not handled. */
async function oldestOpenMs(mesh: Mesh, topic: string, kept: Set<string>): Promise<number> {
  const lags = await mesh.topics
    .lag(topic)
    .catch(ignoring("UNAUTHORIZED", "NOT_CONNECTED", "TIMEOUT"));
  const [slowest] = (lags ?? [])
    .filter(({ replacedBy, pending, ackPending }) => !replacedBy && pending + ackPending > 0)
    .toSorted((a, b) => b.oldestMs - a.oldestMs);
  if (!slowest?.oldestMs) return -Infinity;
  kept.add(
    `The events of the last ${formatAge(slowest.oldestMs)} are kept for ${slowest.subscription}. Prune when it has handled them: see plexus topic lag '${topic}'.`,
  );
  return slowest.oldestMs;
}

/** Also true if that is unknown. */
function hasDeadLetters({ tasks }: Mesh): Promise<boolean> {
  let isPartial = false;
  return tasks.deadLetters.list({ limit: 1, onPartial: () => (isPartial = true) }).then(
    ({ length }) => length > 0 || isPartial,
    () => true,
  );
}

type Reader = (sequence: number) => Promise<Sample | undefined>;

function storedReader(stream: HistoryEvidence, { ts }: StreamInfo): Reader {
  return async (from) => {
    const message = await stream.first(">", { sequence: from });
    if (message === undefined) return undefined;
    const { sequence, storedAt, subject, data } = message;
    const bytes = subject.length + data.length + OVERHEAD_BYTES;
    return { sequence, ageMs: Date.parse(ts!) - storedAt, bytes };
  };
}

/** For a stream that this user may not read: equal messages, at even intervals. */
function evenReader({ ts, state }: StreamInfo): Reader {
  const [from, to] = [Date.parse(state.first_ts), Date.parse(state.last_ts)];
  return async (sequence) => {
    const part = (sequence - state.first_seq) / Math.max(1, state.last_seq - state.first_seq);
    return { sequence, ageMs: Date.parse(ts!) - from - part * (to - from), bytes: 1 };
  };
}
