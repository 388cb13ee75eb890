import { MeshError, mapConcurrently, quote, raceSignal, toJson, type Topic } from "@plexus/core";
import { storedDataOf } from "@plexus/mesh";
import { z } from "zod";
import { pageNumber, paged } from "../frame/paging.ts";
import { read, type Backend } from "../frame/route.ts";

const SIZE = 25;
const AT_ONCE = 4;
const MAX_VALUE = 50_000;
/** How many of the newest appends are shown for one key of a journal. */
const MAX_OF_KEY = 1_000;

const listing = z.object({ q: z.string().default(""), page: pageNumber });
const one = z.object({ name: z.string(), key: z.string().optional(), page: pageNumber });

/** The routes for topics, journals and states. */
export function recordRoutes({ mesh }: Backend) {
  const stored = storedDataOf(mesh);
  /** Reads a range of a topic's events, the newest first. */
  async function readEvents(topic: Topic, from: number, to: number, signal: AbortSignal) {
    const rows: { sequence: number; subject: string; at: number; value: unknown }[] = [];
    const enough = Promise.withResolvers<void>();
    await using reader = await mesh.subscribe(
      topic,
      (value, { sequence, subject, storedAt: at }) => {
        if (sequence <= to) rows.unshift({ sequence, subject, at, value: bounded(value) });
        if (sequence >= to) enough.resolve();
      },
      { from: { sequence: from }, showsStopped: true },
    );
    await raceSignal(Promise.race([enough.promise, reader.caughtUp]), signal);
    return rows;
  }
  return {
    "data/journals": listOf("journal", () => mesh.journals.list()),
    "data/states": listOf("state", () => stored.states()),
    "data/topic": read(one, async ({ name, key, page }, { signal }) => {
      const info = (await mesh.topics()).find(({ topic }) => topic === name);
      if (!info) throw new MeshError("NO_TOPIC", `There is no durable topic ${quote(name)}.`);
      const topic = await mesh.topics.get(name);
      if (!key) {
        const { from, to, ...place } = sequencesOf(info, page);
        const rows = await readEvents(topic, from, to, signal);
        return { events: { ...place, rows }, incomplete: [] };
      }
      const { sequences, incomplete } = await stored.findEvents(name, key);
      const found = paged(sequences, page, SIZE);
      const rows = await mapConcurrently(found.rows, AT_ONCE, (at) =>
        readEvents(topic, at, at, signal),
      );
      return { events: { ...found, rows: rows.flat() }, incomplete };
    }),

    "data/journal": read(one, async ({ name, key, page }, { signal }) => {
      const info = (await mesh.journals.list()).find(({ journal }) => journal === name);
      if (!info) throw new MeshError("NO_JOURNAL", `There is no journal ${quote(name)}.`);
      const { from, to, ...place } = sequencesOf(info, page);
      const range = key ? {} : { from: { sequence: from }, to: { sequence: to } };
      const appends = [];
      for await (const events of stored.appends(name, key, { ...range, signal })) {
        appends.unshift(
          events.map(({ id, sequence, key: of, type, at, data }) => ({
            id,
            sequence,
            key: of,
            type,
            at,
            value: bounded(data),
          })),
        );
        appends.splice(MAX_OF_KEY);
      }
      const rows = appends.flatMap((events) => events.toReversed());
      return { info, events: key ? paged(rows, page, SIZE) : { ...place, rows } };
    }),

    "data/state": read(one, async ({ name, key, page }) => {
      const keys = paged(await stored.stateKeys(name, key), page, SIZE);
      const entries = await stored.stateEntries(name, keys.rows);
      return {
        ...keys,
        rows: entries.map((entry) => Object.assign(entry, { value: bounded(entry.value) })),
      };
    }),
  };
}

/** A route that lists the rows whose field `name` contains the search text. */
function listOf<Name extends string, Row extends Record<Name, string>>(
  name: Name,
  load: () => Promise<readonly Row[]>,
) {
  return read(listing, async ({ q, page }) => {
    const found = (await load()).filter((row) => row[name].includes(q));
    return paged(found, page);
  });
}

/** The part of a stream that a page shows, counted from its end. */
function sequencesOf(stream: { firstSequence: number; lastSequence: number }, wanted: number) {
  const total = stream.lastSequence - Math.max(1, stream.firstSequence) + 1;
  const page = Math.max(1, Math.min(wanted, Math.ceil(total / SIZE)));
  const to = stream.lastSequence - (page - 1) * SIZE;
  return { from: Math.max(1, to - SIZE + 1), to, total, page, size: SIZE };
}

function bounded(value: unknown): unknown {
  const text = JSON.stringify(toJson(value)) ?? "";
  return text.length > MAX_VALUE
    ? `${text.slice(0, MAX_VALUE)}… (the command shows all of it)`
    : value;
}
