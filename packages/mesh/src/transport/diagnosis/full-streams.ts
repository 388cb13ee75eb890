import { DiscardPolicy, type StreamInfo } from "@nats-io/jetstream";
import type { Link } from "../connection/link.ts";
import { limitsOf } from "../stores/topic-limits.ts";
import { look, unusedStorage } from "../streams/account.ts";
import { watermarksOf } from "../streams/queue-capacity.ts";
import { storeUse, type StoreUse } from "./store-use.ts";

/** A stream that has no room for a message of the broker's maximum size. */
export interface FullStream {
  readonly stream: string;
  /** The stream's size limit. Infinity if it has none, in which case the account's storage is what runs out. */
  readonly maxBytes: number;
  readonly freeBytes: number;
  /** True if the stream still accepts messages of its average size and is more than a tenth free, so it refuses only larger ones. */
  readonly takesUsual: boolean;
}

/** The task streams, which are checked by name if the user may not list streams. */
const OF_TASKS = ["tasks", "results", "dead", "effects"];
const LITTLE = 0.1;

/** The storage use of the mesh's streams, and the streams that are short of room, as far as this user may see them. */
export async function capacityReport(
  link: Link,
  listed: readonly string[],
): Promise<{ fullStreams: FullStream[]; use: StoreUse[] }> {
  const streams = listed.length > 0 ? listed : OF_TASKS.map((name) => `${link.mesh}-${name}`);
  const unused = await unusedStorage(link);
  const largest = link.connection.info?.max_payload ?? 0;
  const looks = streams.map((stream) =>
    look(link, `STREAM.INFO.${stream}`, (answer) => answer.json<Partial<StreamInfo>>()),
  );
  const infos = (await Promise.all(looks)).filter((info): info is StreamInfo => !!info?.config);
  const rooms = infos.map((info) => capacityOf(info, unused, largest));
  const fullStreams = rooms.filter(({ freeBytes }) => freeBytes < largest);
  return { fullStreams, use: await storeUse(link, infos) };
}

function capacityOf({ config, state }: StreamInfo, unused: number, largest: number): FullStream {
  const maxBytes = config.max_bytes > 0 ? config.max_bytes : Infinity;
  let free = Infinity; // stays unlimited for a stream whose oldest messages make room
  if (maxBytes === Infinity) free = config.storage === "file" ? unused : Infinity;
  else if (config.discard === DiscardPolicy.New)
    free = limitsOf(config).makesRoom ? Infinity : maxBytes - state.bytes;
  else if (config.allow_msg_schedules) free = watermarksOf(maxBytes, largest).task - state.bytes;
  const usual = state.bytes / Math.max(state.messages, 1);
  return {
    stream: config.name,
    maxBytes,
    freeBytes: Math.max(0, Math.floor(free)),
    takesUsual: free > Math.max(usual, (state.bytes + free) * LITTLE),
  };
}
