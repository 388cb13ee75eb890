import { jetstreamManager, type StreamConfig } from "@nats-io/jetstream";
import { expect, onTestFinished, test, vi } from "vitest";
import { upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { Link } from "../connection/link.ts";
import { JetStream } from "./jetstream.ts";
import { lastPages } from "./last-messages.ts";
import { newest } from "./newest-messages.ts";
import type { StoredMessage } from "./stored-message.ts";

const MIB = 2 ** 20;
const meshes = useMeshes({ config: { max_pending: 8 * MIB } });
const ignore = (): void => undefined;
const rare = (message: StoredMessage) => (message.sequence % 500 ? undefined : message.sequence);

/** A stream with one message of this size on each of so many subjects. */
async function filled(count: number, bytes: number, settings: Partial<StreamConfig> = {}) {
  const { name } = meshes;
  const { streams } = await jetstreamManager(await meshes.nats());
  const config = { subjects: [`${name}.*`], allow_direct: true, max_msgs_per_subject: 1 };
  await streams.add({ name, ...config, storage: "memory", ...settings });
  const options = { servers: [meshes.broker.url], name: "test", timeoutMs: 5_000 };
  const link = await Link.open(options, { lost: ignore, restored: ignore, error: ignore });
  onTestFinished(() => link.close());
  const js = new JetStream(link, "_INBOX.test");
  const subjects = upTo(count).map((n) => `${name}.${n}`);
  await Promise.all(subjects.map((subject) => js.publish(subject, new Uint8Array(bytes))));
  return { js, name, subjects };
}

test("the last messages of more subjects than the broker takes at once are all read", async () => {
  const { js, name, subjects } = await filled(1_500, 1);
  const found = (await Array.fromAsync(js.lastPages(name, subjects))).flat();
  expect(found.map(({ subject }) => subject)).toEqual(subjects);
});

test("large last messages come in small pages, each once, while subjects are written and purged", async () => {
  const { js, name, subjects } = await filled(24, MIB / 2);
  const found: string[] = [];
  for await (const page of js.lastPages(name, subjects)) {
    expect(page.length).toBeLessThanOrEqual(4);
    if (found.length === 0) {
      await js.publish(subjects[0]!, new Uint8Array(1));
      await js.publish(subjects[10]!, new Uint8Array(1));
      await js.purge(name, subjects[23]!);
    }
    found.push(...page.map(({ subject }) => subject));
  }
  expect(found.toSorted()).toEqual(subjects.slice(0, 23).toSorted());
});

test("a listed subject whose newest message was in a deleted block has its last message read", async () => {
  const { js, name, subjects } = await filled(2, 1, { storage: "file", max_msgs_per_subject: -1 });
  const store = (subject: string) => js.publish(subject, new Uint8Array(900_000));
  const fill = () => Promise.all(upTo(10).map(() => store(`${name}.filler`))); // more than a block
  await fill();
  const doomed = [...(await fill()), await store(subjects[1]!), ...(await fill())];
  await fill();
  for (const seq of doomed) await js.api(`STREAM.MSG.DELETE.${name}`, { seq, no_erase: true });
  const found = (await Array.fromAsync(js.lastPages(name, subjects, subjects))).flat();
  expect(found.map(({ sequence }) => sequence)).toEqual([1, 2]);
});

test("the last messages of a wildcard are whole when they are larger than one answer", async () => {
  const { js, name, subjects } = await filled(24, MIB / 2);
  const found = await js.lastOf(name, [`${name}.*`]);
  expect(found.map(({ subject }) => subject)).toEqual(subjects);
});

test("the leader is asked when the replicas stay behind the sequence that they must have", async () => {
  const { js, name, subjects } = await filled(6, 1);
  const old = await js.lastOf(name, subjects);
  const sequence = await js.publish(subjects[5]!, new Uint8Array(1));
  const source = {
    replica: () => Promise.resolve({ messages: old, more: false, upTo: sequence - 1 }),
    leader: (subject: string) => js.last(name, subject),
  };
  const pages = await Array.fromAsync(lastPages(source, subjects, sequence));
  const found = pages.flatMap(({ messages }) => messages.map((message) => message.sequence));
  expect(found).toEqual([1, 2, 3, 4, 5, sequence]);
});

test("the newest messages of a long backlog are found without reading it, although other traffic has followed", async () => {
  const { js, name, subjects } = await filled(3_000, 1);
  await Promise.all(upTo(1_500).map(() => js.publish(`${name}.passing`, new Uint8Array(1))));
  await js.purge(name, `${name}.passing`);
  const subject = `${name}.*`;
  const pick = vi.fn<(message: StoredMessage) => string>((message) => message.subject);
  expect(await newest(js, name, { subject, limit: 100, pick })).toEqual(subjects.slice(-100));
  expect(pick.mock.calls.length).toBeLessThan(300);

  expect(await newest(js, name, { subject, limit: 10, pick: rare })).toEqual(
    upTo(6).map((n) => 500 * (n + 1)),
  );
});
