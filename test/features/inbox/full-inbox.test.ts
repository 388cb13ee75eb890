import { hash } from "node:crypto";
import { agent } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { expect, test, vi } from "vitest";
import { z } from "zod";
import { digest } from "../../../packages/mesh/src/durable/questions/known-threads.ts";
import { QUESTION_BUCKET } from "../../../packages/mesh/src/durable/questions/notes.ts";
import { sessionOf } from "../../../packages/mesh/src/session-of.ts";
import type { StoredValue } from "../../../packages/mesh/src/transport/stores/key-value-stream.ts";
import { upTo, useMeshes } from "../../support/mesh.ts";

const meshes = useMeshes();
const letter = (key: string): string => hash("sha256", key).repeat(480);

/** Keys whose questions share one of the inbox's 256 shards, so that a few fill it. */
function* neighbors(): Generator<string, never> {
  for (let n = 0; ; n++) if (digest(`letter-${n}`).endsWith("00")) yield `letter-${n}`;
}

const take = (keys: Iterator<string, never>, length: number): string[] =>
  Array.from({ length }, () => keys.next().value);

async function review({ questions }: Mesh, keys: Iterator<string>, answer: unknown, count = 12) {
  const ids: string[] = [];
  while (ids.length < count) {
    const key = keys.next().value as string;
    const { id } = await questions.post(letter(key), { key });
    await questions.answer(id, answer);
    await questions.wait(id);
    ids.push(id);
  }
  return ids;
}

test("an old question loses its text, and its key still finds its answer", async () => {
  const mesh = await meshes.join();
  const ids = await review(mesh, neighbors(), "send it");
  const key = neighbors().next().value;
  const [oldest, newest] = await Promise.all([0, 11].map((at) => mesh.questions.get(ids[at]!)));
  expect(oldest).toMatchObject({ text: expect.stringMatching(/dropped/), answer: "send it" });
  expect(newest!.value).toHaveLength(letter(key).length);
  await expect(mesh.questions.ask("Another?", { key })).rejects.toMatchObject({ code: "CONFLICT" });
  expect(await mesh.questions.ask(letter(key), { key })).toMatchObject({ answer: "send it" });
});

test("open questions still fill the inbox", async () => {
  const { questions } = await meshes.join();
  const keys = take(neighbors(), 9);
  for (const key of keys.slice(1)) await questions.post(letter(key), { key });
  await expect(questions.post(letter("last"), { key: keys[0] })).rejects.toThrow("inbox is full");
});

test("an answer that nobody has read outlasts those that have been read", async () => {
  const mesh = await meshes.join();
  const keys = neighbors();
  const { id } = await mesh.questions.post("Edit it.", { key: keys.next().value });
  await mesh.questions.answer(id, letter("edited"));
  await review(mesh, keys, letter("other"));
  expect(await mesh.questions.wait(id)).toMatchObject({ answer: letter("edited") });
});

test("a task whose question finds no room waits for it", async () => {
  const mesh = await meshes.join();
  const [key, ...others] = take(neighbors(), 9);
  for (const one of others) await mesh.questions.post(letter(one), { key: one });
  const send = { input: z.void(), output: z.string(), durable: true } as const;
  const Clerk = agent("clerk", { capabilities: { send } });
  await mesh.host(Clerk, {
    send: async () => (await mesh.questions.post(letter("last"), { key })).state,
  });
  const task = await mesh.submit(Clerk, "send", undefined);
  await expect.poll(() => task.status()).toMatchObject({ waitsFor: { code: "LIMIT_EXCEEDED" } });
  await mesh.questions.withdraw(digest(others[0]));
  expect(await task.result()).toBe("open");
});

test("a large answer is kept until its handler has ended, and then gives way", async () => {
  const mesh = await meshes.join();
  const keys = neighbors();
  const key = keys.next().value;
  const edit = { input: z.void(), output: z.unknown(), durable: true } as const;
  const Editor = agent("editor", { capabilities: { edit } });
  const handlers = {
    edit: async () => (await mesh.questions.ask("Edit it.", { key })).answer,
  };
  const hosted = await mesh.host(Editor, handlers, { drainTimeout: 1 });
  const task = await mesh.submit(Editor, "edit", undefined);
  await expect.poll(() => task.status()).toMatchObject({ waitsFor: { code: "INPUT_REQUIRED" } });
  await hosted.drain();
  await mesh.questions.answer(digest(key), letter("edited"));
  await review(mesh, keys, letter("other"));

  await mesh.host(Editor, handlers);
  expect(await task.result()).toBe(letter("edited"));
  await review(mesh, keys, letter("other"));
  await expect(mesh.questions.get(digest(key))).rejects.toMatchObject({ code: "NO_QUESTION" });
});

test("an answer reads its shard once, and keeps what others have written since", async () => {
  const [staff, other] = [await meshes.join(), await meshes.join()];
  const [first, second, third] = take(neighbors(), 3);
  await staff.questions.post("Pay?", { key: first });
  await staff.questions.list();
  await other.questions.post("Ship?", { key: second });
  const { stream } = sessionOf(staff).buckets.own(QUESTION_BUCKET, {});
  const read = vi.spyOn(stream, "read");
  await staff.questions.answer(digest(first), true);
  expect(read.mock.calls.filter(([key]) => key === "00")).toHaveLength(1);

  await staff.questions.get(digest(second));
  await other.questions.answer(digest(second), false);
  await staff.questions.post("Call?", { key: third });
  expect(await other.questions.get(digest(second))).toMatchObject({ answer: false });
});

/** Adds up the bytes of the values that the broker sends to a process from now on. */
function countReads(mesh: Mesh): () => Promise<number> {
  const { stream } = sessionOf(mesh).buckets.own(QUESTION_BUCKET, {});
  const spies = [vi.spyOn(stream, "read"), vi.spyOn(stream, "next")];
  return async () => {
    const reads = spies.flatMap(({ mock }) => mock.results.map(({ value }) => value));
    const found = (await Promise.all(reads)) as (StoredValue | undefined)[];
    return found.reduce((sum, one) => sum + (one?.value.length ?? 0), 0);
  };
}

test("a process reads a large shard again only after another has changed it", async () => {
  const [desk, other] = [await meshes.join(), await meshes.join()];
  const [first, second, third, fourth] = take(neighbors(), 4);
  await desk.questions.post(letter(first!), { key: first });
  await desk.questions.list();
  const bytesRead = countReads(desk);
  await desk.questions.post("Ship?", { key: second });
  await desk.questions.answer(digest(second), true);
  expect(await bytesRead()).toBe(0);

  await other.questions.post("Call?", { key: third });
  const changed = desk.questions.post("Write?", { key: third });
  await expect(changed).rejects.toMatchObject({ code: "CONFLICT" });
  await desk.questions.post("Pay?", { key: fourth });
  expect(await bytesRead()).toBeLessThan(2 * letter("").length);
  expect((await other.questions.list({ state: "all" })).questions).toHaveLength(4);
});

test("a copy of a shard counts for nothing after an outage, or once the bucket is gone", async () => {
  const mesh = await meshes.join();
  const key = neighbors().next().value;
  const post = () => mesh.questions.post(letter(key), { key });
  await post();
  const { stream } = sessionOf(mesh).buckets.own(QUESTION_BUCKET, {});
  const bytesRead = countReads(mesh);
  stream.history.doubt();
  await post();
  expect(await bytesRead()).toBeGreaterThan(letter(key).length);

  await sessionOf(mesh).tasks.services(undefined).js.api(`STREAM.DELETE.${stream.name}`, {});
  await stream.make();
  await post();
  expect((await (await meshes.join()).questions.list()).questions).toHaveLength(1);
});

/** Empties the inbox's bucket while all stay connected. Its next writes reuse the revisions. */
async function rewind(mesh: Mesh): Promise<void> {
  const { stream } = sessionOf(mesh).buckets.own(QUESTION_BUCKET, {});
  const { first_seq } = (await stream.info())!.config;
  await sessionOf(mesh).tasks.services(undefined).js.api(`STREAM.DELETE.${stream.name}`, {});
  await stream.make("file", { first_seq });
}

test("a post after a restore keeps a question that has the revision of the poster's copy", async () => {
  const [desk, other] = [await meshes.join(), await meshes.join()];
  const [first, second, third] = take(neighbors(), 3);
  await desk.questions.post(letter(first!), { key: first });
  await rewind(other);
  await other.questions.post("Ship?", { key: second });
  await desk.questions.post("Pay?", { key: third });
  const { questions } = await other.questions.list();
  expect(questions.map(({ text }) => text).toSorted()).toEqual(["Pay?", "Ship?"]);
});

test.for(["the same", "another"])(
  "a store that has lost a shard without an outage takes %s question",
  async (which) => {
    const [desk, other] = [await meshes.join(), await meshes.join()];
    const [first, second] = take(neighbors(), 2);
    await desk.questions.post(letter(first!), { key: first });
    await desk.questions.list();
    const { stream } = sessionOf(desk).buckets.own(QUESTION_BUCKET, {});
    const info = stream.info.bind(stream);
    const { created } = (await info())!;
    // After a power cut behind a leaf node, the bucket has its old creation time.
    vi.spyOn(stream, "info").mockImplementation(async () => ({ ...(await info())!, created }));
    await rewind(other);
    await other.questions.setRule({ from: "desk", remind: "1h" });
    const key = which === "another" ? second! : first!;
    await desk.questions.post(letter(key), { key });
    expect((await other.questions.list()).questions).toMatchObject([{ id: digest(key) }]);
  },
);

test("answers at the same time share the reads of the inbox's state and rules", async () => {
  const { questions } = await meshes.join();
  const staff = await meshes.join();
  await questions.post("First?");
  await staff.questions.list();
  const posted = await Promise.all(upTo(40).map((n) => questions.post(`Pay ${n}?`)));
  const { stream } = sessionOf(staff).buckets.own(QUESTION_BUCKET, {});
  const [info, read] = [vi.spyOn(stream, "info"), vi.spyOn(stream, "read")];
  await Promise.all(posted.map(({ id }) => staff.questions.answer(id, true)));
  const rules = read.mock.calls.filter(([key]) => key === "rules");
  expect(info.mock.calls.length + rules.length).toBeLessThan(20);
});

test("a read of the inbox ends, and is current, while writers keep ahead of it", async () => {
  const [reader, writer] = [await meshes.join(), await meshes.join()];
  const keys = neighbors();
  const { id } = await writer.questions.post("Pay?", { key: keys.next().value });
  const { stream } = sessionOf(reader).buckets.own(QUESTION_BUCKET, {});
  const next = stream.next.bind(stream);
  let writes = 0;
  // Before each read, the question's shard moves behind another entry of the stream.
  vi.spyOn(stream, "next").mockImplementation(async (from, pattern) => {
    if (pattern) return next(from, pattern);
    if (++writes > 1_000) throw new Error("The read does not end.");
    await writer.questions.setRule({ from: "desk", remind: `${writes}h` });
    await writer.questions.post("Next?", { key: keys.next().value });
    return next(from);
  });
  expect(await reader.questions.get(id)).toMatchObject({ state: "open", value: "Pay?" });
});
