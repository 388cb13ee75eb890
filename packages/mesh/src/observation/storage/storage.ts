import { MeshError, ignoring, mapConcurrently } from "@plexus/core";
import type { Mesh } from "../../mesh.ts";
import { ifAllowed } from "../../messaging/topics/if-allowed.ts";
import type { TopicServices } from "../../messaging/topics/services.ts";
import { sessionOf } from "../../session-of.ts";
import { BrokerStore } from "../../transport/diagnosis/broker-store.ts";
import { storeUse } from "../../transport/diagnosis/store-use.ts";
import { listAll, type StreamInfo } from "../../transport/jetstream/broker-api.ts";
import { HistoryEvidence } from "../../transport/jetstream/history-evidence.ts";
import { GATEWAY_TASKS } from "../../transport/stores/topic-status.ts";
import { TOPIC } from "../../transport/stores/topic-store.ts";
import { belongsTo } from "../../transport/streams/mesh-streams.ts";
import { ageMsOf } from "../../transport/streams/stream-age.ts";
import {
  FILLING,
  HOUR_MS,
  outlookOf,
  type StorageOutlook,
  type Store,
  type StoredStream,
} from "./outlook.ts";

const DAY_MS = 24 * HOUR_MS;
const SMALL_BYTES = 2 ** 20;
const AT_ONCE = 8;

/** The flags of `plexus prune` for each kind of stream. */
const FLAGS: Readonly<Record<string, StoredStream["flags"]>> = {
  results: (age) => `--results ${age}`,
  effects: (age) => `--results ${age}`,
  dead: (age) => `--dead-letters ${age}`,
  journal: (age) => `--threads ${age} --conversations ${age}`,
  snapshots: (age) => `--threads ${age} --conversations ${age}`,
  blobs: (age) => `--contents ${age}`,
  audit: (age) => `--audit ${age}`,
};

/**
 * Returns a function that describes the store that most needs attention. It rejects with
 * `UNAUTHORIZED` if this user may not list streams.
 * @param limit the broker's `max_file_store`, unless `PLEXUS_MAX_FILE_STORE` names it
 */
export function storageReader(mesh: Mesh, limit?: number) {
  let broker: BrokerStore | undefined;
  return async (): Promise<StorageOutlook> => {
    broker ??= new BrokerStore(mesh.log, limit);
    const { services } = sessionOf(mesh).topics;
    const list = () => listAll<StreamInfo>(services.js, "STREAM.LIST");
    const listed = await ifAllowed(services, "STREAM.LIST", list);
    if (listed === undefined)
      throw new MeshError("UNAUTHORIZED", "This user may not list streams.");
    const all = listed.filter(({ config }) => config.storage === "file");
    const own = all.filter((info) => belongsTo(mesh.mesh, info));
    const ageMs = Math.max(0, ...all.map((info) => since(info, info.created)));
    const streams = await mapConcurrently(all, AT_ONCE, (one) =>
      measure(services, one, all, ageMs),
    );
    const [ofBroker] = await broker.use(all);
    const used = ofBroker?.share ?? Number(await hostsLackRoom(mesh));
    const losesLeaders = all.some(({ config }) => config.num_replicas > 1);
    let whole: Store = {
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
        whole = { title: "The account", setting: "max_file", streams, share };
    }
    const outlooks = [whole, ...sized].map((store) => outlookOf(store, ageMs));
    const first = (state: string) => outlooks.find((one) => one.state === state);
    return first("full") ?? first("filling") ?? outlooks[0]!;
  };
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
  const { mesh } = services.runtime.subjects;
  // Hosts delete effects and large values at the age of results.
  const results = name
    .replace(/-effects(?=~|$)/, "-results")
    .replace(/^OBJ_(.+?)-values$/, "$1-results")
    .replace(/^OBJ_(.+?)-values-(.+)-\d+$/, "$1-results~$2");
  const aged = all.find((one) => one.config.name === results) ?? info;
  const keepMs = ageMsOf(aged) || Infinity;
  const { bytes, ms } = await recentWrites(services, info, keepMs);
  return {
    name,
    bytes: state.bytes,
    // The first messages of a new stream are spread over an hour, lest a burst count as a rate.
    bytesPerMs: bytes / Math.max(1, ms, Math.min(HOUR_MS, meshAgeMs, keepMs)),
    oldestMs: since(info, state.first_ts),
    newestMs: since(info, state.last_ts),
    keepMs,
    maxBytes: config.discard === "old" && config.max_bytes > 0 ? config.max_bytes : Infinity,
    flags: belongsTo(mesh, info) ? flagsOf(mesh, aged) : undefined,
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

function flagsOf(mesh: string, { config }: StreamInfo): StoredStream["flags"] {
  const topic = config.metadata?.[TOPIC];
  if (topic === GATEWAY_TASKS) return undefined; // callers would lose access to their open tasks
  if (topic !== undefined) return (age) => `--topics '${topic}=${age}'`;
  const [kind = "", journal] = config.name
    .slice(mesh.length + 1)
    .split("~")[0]!
    .split("+");
  return kind === "journal" && journal ? (age) => `--journals ${journal}=${age}` : FLAGS[kind];
}

/** The time since a moment, by the broker's clock. */
function since({ ts }: StreamInfo, time: string): number {
  return Date.parse(ts!) - Date.parse(time);
}
