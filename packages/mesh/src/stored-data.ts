import {
  MeshError,
  Workspaces,
  didYouMean,
  escapeKey,
  isMeshError,
  principalNameOf,
  quote,
  state,
  token,
  unescapeKey,
} from "@plexus/core";
import { z } from "zod";
import { nowMs } from "./base/clock.ts";
import { archivedEvents, type ArchivedEvent } from "./data/journals/archive.ts";
import { readRecords, type Range } from "./data/journals/record-reader.ts";
import { TopicSearch } from "./durable/causes/topic-search.ts";
import type { Mesh } from "./mesh.ts";
import { ciphertextIn, type StateRecord } from "./transport/stores/state-record.ts";
import { connectionOf } from "./observation/figures/readings.ts";
import type { TopicInfo } from "./transport/stores/topic-status.ts";
import { Streams } from "./transport/streams/streams.ts";
import { sessionOf } from "./session-of.ts";

const SAMPLED_EVENTS = 50;
const SEARCH_MS = 5_000;

/** The stored value of one key of a shared state. */
export interface StoredEntry {
  readonly key: string;
  readonly revision: number;
  readonly at: number;
  readonly value?: unknown;
  /** The reason why `value` is missing. */
  readonly absent?: "removed" | "encrypted" | "untrusted";
}

/** Reads a mesh's stored data, for tools without contracts. Creates nothing, caches nothing, and leaves forgettable data encrypted. */
export interface StoredData {
  states(): Promise<{ state: string; storage: "file" | "memory"; bytes: number }[]>;
  /** Returns the sorted keys of a state, including removed keys. Rejects with `INVALID_INPUT` if the state does not exist. */
  stateKeys(state: string, containing?: string): Promise<string[]>;
  stateEntries(state: string, keys: readonly string[]): Promise<StoredEntry[]>;
  /** Reads the appends to an existing journal, oldest first. */
  appends(journal: string, key: string | undefined, range: Range): AsyncIterable<ArchivedEvent[]>;
  workspaces(): Promise<string[]>;
  /** Finds the sequences of the events with this key or id, the newest first. `incomplete` says what was not searched in time. */
  findEvents(topic: string, text: string): Promise<{ sequences: number[]; incomplete: string[] }>;
  /** Names the processes that have published a topic's newest events. Leaves out live hosts, whose figures name the publishing agent. */
  publishers(topic: TopicInfo): Promise<string[]>;
}

export function storedDataOf(mesh: Mesh): StoredData {
  const session = sessionOf(mesh);
  const streams = new Streams(session.requireOpen().link);
  const search = new TopicSearch(session.topics);
  const states: StoredData["states"] = async () =>
    (await streams.list(`${mesh.mesh}.state.>`)).map(({ config, state: { bytes } }) => ({
      state: config.name.slice(`${mesh.mesh}-state-`.length),
      storage: config.storage,
      bytes,
    }));
  const storeOf = async (name: string) => {
    const all = await states();
    const found = all.find((one) => one.state === name);
    if (found)
      return session.states.storeOf(state(name, { schema: z.unknown(), storage: found.storage }));
    const near = didYouMean(
      name,
      all.map((one) => one.state),
    );
    throw new MeshError("INVALID_INPUT", `There is no state ${quote(name)} in this mesh.${near}`);
  };
  return {
    states,
    stateKeys: async (name, containing = "") =>
      (await (await storeOf(name)).keys()).filter((key) => key.includes(containing)).toSorted(),
    async stateEntries(name, keys) {
      const store = await storeOf(name);
      const entries: StoredEntry[] = [];
      for (const key of keys) {
        const found = await store.read(key);
        if (found)
          entries.push({
            key: found.record.key,
            revision: found.revision,
            at: found.storedAt,
            ...contentOf(found.record),
          });
      }
      return entries;
    },
    async *appends(journal, key, range) {
      const { services } = session.journals;
      const source = {
        stream: services.store.stream(token("Journal", journal)),
        subject: services.runtime.subjects.journal(journal, key ? escapeKey(key) : "*"),
        open: () => Promise.resolve(),
      };
      for await (const record of readRecords(services, source, range)) yield archivedEvents(record);
    },
    async findEvents(topic, text) {
      const untilMs = nowMs() + SEARCH_MS;
      const { found, incomplete } = await search.find([topic], text, () => nowMs() > untilMs);
      const events = found.get(topic)?.events.filter(({ by }) => by !== "cause") ?? [];
      const sequences = events.map(({ sequence }) => sequence).toSorted((a, b) => b - a);
      return { sequences, incomplete };
    },
    async publishers({ topic, lastSequence }) {
      const from = Math.max(1, lastSequence - SAMPLED_EVENTS + 1);
      const senders = await session.topics.senders(
        await mesh.topics.get(topic),
        from,
        SAMPLED_EVENTS,
      );
      const hosts = new Set(mesh.agents.list().map(connectionOf));
      return [...new Set(senders.filter((one) => !hosts.has(one)).map(principalNameOf))];
    },
    async workspaces() {
      const { store, runtime } = session.entities.servicesOf(Workspaces.name);
      const info = await streams.info(store.journal, runtime.subjects.logOf(Workspaces.name));
      return Object.keys(info?.state.subjects ?? {})
        .flatMap((subject) => unescapeKey(subject.split(".").at(-1)!) ?? [])
        .toSorted();
    },
  };
}

function contentOf(record: StateRecord): Pick<StoredEntry, "value" | "absent"> {
  const { value } = record;
  if (value === undefined) return { absent: "removed" };
  if (isMeshError(value)) return { absent: "untrusted" };
  return ciphertextIn(record) ? { absent: "encrypted" } : { value };
}
