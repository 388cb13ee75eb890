import { MeshError, ignoring, mapConcurrently } from "@plexus/core";
import { nowMs } from "../../base/clock.ts";
import type { Mesh } from "../../mesh.ts";
import { ifAllowed } from "../../runtime/if-allowed.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { sessionOf } from "../../session-of.ts";
import { BrokerStore } from "../../transport/diagnosis/broker-store.ts";
import { storeUse } from "../../transport/diagnosis/store-use.ts";
import type { StreamInfo } from "../../transport/jetstream/broker-api.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { belongsTo } from "../../transport/streams/mesh-streams.ts";
import { limitsOf, retainedMs } from "../../transport/stores/topic-limits.ts";
import { surveyStreams } from "../../transport/streams/stream-list.ts";
import {
  FILLING,
  outlookOf,
  withAdvice,
  type PruneAdvice,
  type StorageOutlook,
  type Store,
  type StoredStream,
} from "./outlook.ts";
import { agedBy, measurePrunable } from "./prunable.ts";
import { suggestPrune } from "./suggested-prune.ts";
import { HOUR_MS } from "./units.ts";

const DAY_MS = 24 * HOUR_MS;
const SMALL_BYTES = 2 ** 20;
const AT_ONCE = 8;
/** The share of its room that a store should hold after a prune. */
const AFTER_PRUNE = 0.5;
/** The share of a store's bytes below which a prune is not suggested. */
const WORTHWHILE = 0.01;
/** A console asks all day, so the advice for a store that is fine is kept this long. */
const SPARE_MS = 600_000;

/**
 * Returns a function that describes the store that most needs attention. It rejects with
 * `UNAUTHORIZED` if this user may not list streams.
 * @param limit the broker's `max_file_store`, unless `PLEXUS_MAX_FILE_STORE` names it
 */
export function storageReader(mesh: Mesh, limit?: number) {
  let broker: BrokerStore | undefined;
  let spare = { advice: { prune: undefined, kept: [] } as PruneAdvice, untilMs: -Infinity };
  return async (): Promise<StorageOutlook> => {
    broker ??= new BrokerStore(mesh.log, limit);
    const { services } = sessionOf(mesh).topics;
    const list = () => surveyStreams(services.js, mesh.mesh);
    const listed = await ifAllowed(services, "STREAM.LIST", list);
    if (listed === undefined)
      throw new MeshError("UNAUTHORIZED", "This user may not list streams.");
    const all = listed.found.filter(({ config }) => config.storage === "file");
    const own = all.filter((info) => belongsTo(mesh.mesh, info));
    const ageMs = Math.max(0, ...all.map((info) => since(info, info.created)));
    const streams = await mapConcurrently(all, AT_ONCE, (one) =>
      measure(services, one, all, ageMs),
    );
    const [ofBroker] = await broker.use(all);
    const used = ofBroker?.share ?? Number(await hostsLackRoom(mesh));
    const losesLeaders = all.some(({ config }) => config.num_replicas > 1);
    let shared: Store = {
      title: "The store",
      setting: "max_file_store",
      streams,
      share: used,
      losesLeaders,
    };
    const sized: Store[] = [];
    for (const { store, share } of await storeUse(services.runtime.link, own)) {
      const one = streams.find(({ name }) => name === store);
      if (one && share > 0)
        sized.push({ title: store, setting: "max_bytes", streams: [one], share });
      else if (share > used || (!ofBroker && share >= FILLING))
        shared = { title: "The account", setting: "max_file", streams, share };
    }
    const outlooks = [shared, ...sized].map((store) => ({
      store,
      outlook: outlookOf(store, ageMs),
    }));
    const first = (state: string) => outlooks.find(({ outlook }) => outlook.state === state);
    const { store, outlook } = first("full") ?? first("filling") ?? outlooks[0]!;
    if (outlook.state !== "fine") return withAdvice(outlook, store, await advise(mesh, store, all));
    // Errors and alerts send people here for the command, also those who do not know the limit.
    if (store.share > 0 || bytesOf(store) <= SMALL_BYTES) return outlook;
    if (nowMs() > spare.untilMs)
      spare = { advice: await advise(mesh, store, all), untilMs: nowMs() + SPARE_MS };
    return withAdvice(outlook, store, spare.advice);
  };
}

async function advise(mesh: Mesh, store: Store, all: readonly StreamInfo[]): Promise<PruneAdvice> {
  const own = all.filter(({ config }) => store.streams.some(({ name }) => name === config.name));
  const { streams, kept } = await measurePrunable(mesh, own, all);
  const above = (share: number) => bytesOf(store) * (1 - share / store.share);
  const least = bytesOf(store) * WORTHWHILE;
  const goal = { wanted: above(AFTER_PRUNE), needed: above(FILLING), least };
  return { prune: suggestPrune(streams, goal), kept };
}

function bytesOf({ streams }: Store): number {
  return streams.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** Asks some hosts whether the broker refuses their writes, for want of a known limit. */
async function hostsLackRoom({ agents }: Mesh): Promise<boolean> {
  const hosts = agents().toSorted((a, b) => Number(!a.listens) - Number(!b.listens));
  const reports = await mapConcurrently(hosts.slice(0, AT_ONCE), AT_ONCE, ({ instance }) =>
    agents
      .inspect(instance, { timeout: "1s" })
      .catch(ignoring("NO_AGENT", "TIMEOUT", "UNAUTHORIZED")),
  );
  return reports.some((report) => report?.lacksRoom);
}

async function measure(
  services: TopicServices,
  info: StreamInfo,
  all: readonly StreamInfo[],
  meshAgeMs: number,
): Promise<StoredStream> {
  const { config, state } = info;
  const { name } = config;
  const keepMs = retainedMs(limitsOf(agedBy(info, all).config));
  const { bytes, ms } = await recentWrites(services, info, keepMs);
  return {
    name,
    bytes: state.bytes,
    // The first messages of a new stream are spread over an hour, lest a burst count as a rate.
    bytesPerMs: bytes / Math.max(1, ms, Math.min(HOUR_MS, meshAgeMs, keepMs)),
    oldestMs: since(info, state.first_ts),
    keepMs,
    maxBytes: limitsOf(config).makesRoom ? config.max_bytes : Infinity,
  };
}

/** A stream's growth in the last day, or else in the time that its messages cover. */
async function recentWrites(services: TopicServices, info: StreamInfo, keepMs: number) {
  const { name } = info.config;
  const { bytes, messages, last_seq: last, first_ts: firstTime } = info.state;
  const isSmall = bytes < SMALL_BYTES;
  // A queue, a bucket or a pruned stream deletes without an age, so only its net growth counts.
  if (keepMs === Infinity && (isSmall || last > messages))
    return { bytes: isSmall ? 0 : bytes, ms: since(info, info.created) };
  const average = { bytes, ms: Math.min(keepMs, since(info, firstTime)) };
  if (isSmall || average.ms <= DAY_MS || !belongsTo(services.runtime.subjects.mesh, info))
    return average;
  const today = async () => {
    const time = Date.parse(info.ts!) - DAY_MS;
    const first = await new HistoryEvidence(services.js, name).first(">", { time });
    const count = first ? Math.min(messages, last - first.sequence + 1) : 0;
    return { bytes: (count * bytes) / messages, ms: DAY_MS };
  };
  const asked = ifAllowed(services, `STREAM.MSG.GET.${name}`, today);
  return (await asked.catch(ignoring("NOT_CONNECTED", "TIMEOUT"))) ?? average; // it has no leader
}

/** The time since a moment, by the broker's clock. */
function since({ ts }: StreamInfo, time: string): number {
  return Date.parse(ts!) - Date.parse(time);
}
