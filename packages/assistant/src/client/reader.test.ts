import { setImmediate } from "node:timers/promises";
import type { ConversationEntry } from "@plexus/core";
import { expect, it, onTestFinished, vi } from "vitest";
import { end, message, note, reply, start } from "../../../../test/support/entries.ts";
import { MemoryLog } from "../../../../test/support/memory-log.ts";
import { useMeshes } from "../../../../test/support/mesh.ts";
import { OwnedLog } from "../host/owned-log.ts";
import type { Frame } from "../log/protocol/frames.ts";
import { Cursor } from "./cursor.ts";
import { Reader, type Reading } from "./reader.ts";
import { Source } from "./source.ts";

const meshes = useMeshes();
const BEGUN = [message("a"), start("a")];

/** A reader of a log in memory. The test decides which of the owner's frames reach it. */
async function open() {
  const source = new Source(await meshes.join(), "shop", "chat");
  const [log, left] = [new MemoryLog(), new AbortController()];
  const frames: Frame[] = [];
  const owner = await OwnedLog.open(log, "chat", (frame) => frames.push(frame));
  onTestFinished(() => owner[Symbol.asyncDispose]());
  onTestFinished(() => left.abort());
  const listen = vi.spyOn(source, "listen");
  vi.spyOn(source, "sendCommand").mockImplementation(async () => owner.broadcast.draft);
  vi.spyOn(source.store, "read").mockImplementation((thread, range) => log.read(thread, range));
  vi.spyOn(source.store, "restores").mockResolvedValue([]);
  const summarize = () => ({
    thread: "chat",
    state: log.standing,
    position: log.recorded.length,
    at: 0,
  });
  const looks = vi.spyOn(source.store, "summary").mockImplementation(async () => summarize());
  const reader = await Reader.open(source, left.signal);
  const seen: string[] = [];
  const follow = async (reading: Reading): Promise<void> => {
    const cursor = new Cursor();
    cursor.restores = await source.store.restores();
    for await (const event of reader.events(cursor, reading)) {
      seen.push(event.type === "text" ? event.text : event.type);
    }
    seen.push("idle");
  };
  return {
    owner,
    looks,
    summarize,
    seen,
    deliver: listen.mock.calls[0]![0],
    /** Stores entries in one write, and returns their frame. */
    store: async (...entries: ConversationEntry[]): Promise<Frame> => {
      for (const entry of entries) owner.add(entry);
      await owner.stored();
      return frames.at(-1)!;
    },
    /** Resolves when the reader has done all that needs no timer. */
    read: async (reading: Reading): Promise<void> => {
      follow(reading).catch(() => seen.push("left"));
      await setImmediate();
    },
  };
}

it("a reader that joins gets the stored entries and the draft without waiting for a frame", async () => {
  const { owner, store, read, seen } = await open();
  await store(...BEGUN);
  owner.broadcast.beginDraft()("Hel");
  await read({ catchUp: true });
  expect(seen).toEqual(["message", "turn-start", "Hel"]);
});

it("a reader whose frames follow each other does not look at the store, even behind a hidden entry", async () => {
  const { store, deliver, read, seen, looks } = await open();
  deliver(await store(...BEGUN, note("check", null)));
  deliver(await store(reply("Hello."), end()));
  await read({ catchUp: false, untilIdle: true });
  expect(seen).toEqual(["message", "turn-start", "Hello.", "reply", "turn-end", "idle"]);
  expect(looks).not.toHaveBeenCalled();
});

it("a reader fetches the entries of a lost frame when the next one arrives", async () => {
  const { store, deliver, read, seen } = await open();
  await store(...BEGUN);
  deliver(await store(reply("Hello.")));
  await read({ catchUp: false });
  expect(seen).toEqual(["message", "turn-start", "Hello.", "reply"]);
});

it("a reader does not take a conversation for idle if a message was stored while it was reading", async () => {
  const { store, read, seen, looks, summarize } = await open();
  await store(...BEGUN, end());
  looks.mockResolvedValueOnce(summarize());
  await store(message("b"));
  await read({ catchUp: true, untilIdle: true });
  expect(seen).toEqual(["message", "turn-start", "turn-end", "message"]);
});

it("a reader ends without a frame if the turn has ended while it was reading", async () => {
  const { store, read, seen, looks, summarize } = await open();
  await store(...BEGUN);
  looks.mockResolvedValueOnce(summarize());
  await store(end());
  await read({ catchUp: true, untilIdle: true });
  expect(seen).toEqual(["message", "turn-start", "turn-end", "idle"]);
});

it("a slow reader keeps at most 1,000 frames, and fetches the entries of the others", async () => {
  const { store, deliver, read, seen, looks } = await open();
  const first = await store(...BEGUN);
  for (let i = 0; i < 1_000; i++) deliver(first);
  deliver(await store(end()));
  await read({ catchUp: false, untilIdle: true });
  expect(seen).toEqual(["message", "turn-start", "turn-end", "idle"]);
  expect(looks).toHaveBeenCalledOnce();
});
