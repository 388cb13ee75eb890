import { jetstreamManager } from "@nats-io/jetstream";
import { topic, type MeshError } from "@plexus/core";
import { startBroker } from "@plexus/testing";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { connect, type Mesh } from "../../mesh.ts";
import { WritePace } from "../../transport/streams/write-pace.ts";

const meshes = useMeshes();
const Notes = topic("notes.{to}", {
  schema: z.object({ to: z.string(), text: z.string() }),
  durable: true,
});

function together(mesh: Mesh, texts: readonly string[]): Promise<string[]> {
  return Promise.all(
    texts.map((text) =>
      mesh.publish(Notes, { to: text[0]!, text }).then(
        () => "stored",
        (error: MeshError) => error.code,
      ),
    ),
  );
}

async function stored(mesh: Mesh): Promise<string[]> {
  const got: string[] = [];
  await using replay = await mesh.subscribe(Notes, ({ text }) => got.push(text), { from: "all" });
  await replay.caughtUp;
  return got;
}

async function change(config: object): Promise<void> {
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.update(await streams.find(`${meshes.name}.evt.notes.a`), config);
}

test.each([
  ["without an atomic batch", { allow_atomic: false }],
  ["by a stream of an earlier release", { allow_batched: false }],
])("events that are published together are sent once, and stored %s", async (_, config) => {
  await stored(await meshes.join());
  await change(config);
  const [mesh, nats] = [await meshes.join(), await meshes.nats()];
  const sent = nats.subscribe(`${meshes.name}.evt.notes.*`, { callback: () => undefined });
  await nats.flush();
  const texts = upTo(1_200).map(String);
  await together(mesh, texts);
  expect(await stored(mesh)).toEqual(texts);
  await nats.flush();
  expect(sent.getReceived()).toBe(texts.length);
});

test.each([0, 1, 2])(
  "event %i of three is too large for the stream, and fails alone",
  async (at) => {
    const mesh = await meshes.join();
    await stored(mesh);
    await change({ max_msg_size: 1_000 });
    expect(await together(mesh, ["a", "b"].toSpliced(at, 0, "x".repeat(2_000)))).toEqual(
      ["stored", "stored"].toSpliced(at, 0, "MESSAGE_TOO_LARGE"),
    );
    expect(await stored(mesh)).toEqual(["a", "b"]);
  },
);

test.each([0, 1, 2])("event %i of an atomic batch is too large, and fails alone", async (at) => {
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(WritePace.prototype, "pays").mockReturnValue(true);
  vi.spyOn(WritePace.prototype, "takeProbe").mockReturnValue(0);
  const mesh = await meshes.join();
  await stored(mesh);
  await change({ max_msg_size: 1_000 });
  expect(await together(mesh, ["a", "b"].toSpliced(at, 0, "x".repeat(2_000)))).toEqual(
    ["stored", "stored"].toSpliced(at, 0, "MESSAGE_TOO_LARGE"),
  );
  expect(await stored(mesh)).toEqual(["a", "b"]);
});

test("an event on a forbidden subject fails alone, wherever it stands", async () => {
  const clerk = { user: "clerk", password: "x" };
  const permissions = { publish: { deny: upTo(3).map((at) => `plexus.evt.notes.${at}`) } };
  await using broker = await startBroker({
    config: { authorization: { users: [{ ...clerk, permissions }] } },
  });
  await using mesh = await connect({ servers: broker.url, log: silent, ...clerk });
  for (const at of upTo(3)) {
    expect(await together(mesh, ["a", "b"].toSpliced(at, 0, String(at)))).toEqual(
      ["stored", "stored"].toSpliced(at, 0, "UNAUTHORIZED"),
    );
  }
  expect((await stored(mesh)).join("")).toBe("ababab");
});

test("events of a batch that has filled the broker are not reported as refused", async () => {
  onTestFinished(() => void vi.restoreAllMocks());
  vi.spyOn(WritePace.prototype, "pays").mockReturnValue(true);
  vi.spyOn(WritePace.prototype, "takeProbe").mockReturnValue(0);
  await using broker = await startBroker({ config: { jetstream: { max_file_store: 50_000 } } });
  await using mesh = await connect({ servers: broker.url, log: silent });
  const texts = upTo(20).map(() => "x".repeat(5_000));
  const fates = await together(mesh, texts);
  expect(fates.at(-1)).toBe("TIMEOUT");
  expect(fates).not.toContain("LIMIT_EXCEEDED");
  expect(await together(mesh, ["later"])).toEqual(["LIMIT_EXCEEDED"]);
}, 60_000);

test("a burst to a broker that flushes each write is stored in order, and repeated ids once", async () => {
  await using broker = await startBroker({ config: { jetstream: { sync_interval: "always" } } });
  await using mesh = await connect({ servers: broker.url, log: silent });
  const texts = upTo(1_400).map(String);
  const publish = (text: string) => mesh.publish(Notes, { to: "a", text }, { id: text });
  await Promise.all(texts.slice(0, 1_300).map(publish));
  await Promise.all(texts.slice(1_200).map(publish));
  expect(await stored(mesh)).toEqual(texts);
});
