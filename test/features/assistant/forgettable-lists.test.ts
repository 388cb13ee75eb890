import {
  assistant,
  conversation,
  listAllConversations,
  serve,
  type ListAllOptions,
} from "@plexus/assistant";
import { assistantContract, mapConcurrently, role } from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel } from "@plexus/testing";
import { expect, it } from "vitest";
import { readBlock, readIndexed } from "../../../packages/mesh/src/durable/threads/postings.ts";
import { sentBytes } from "../../support/copied-conversations.ts";
import { silent, upTo, useMeshes } from "../../support/mesh.ts";
import { startSecured } from "../../support/secured.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 90_000 };
const support = assistant("support", {
  model: scriptedModel(upTo(500).map(() => "Hello")),
  forgettable: true,
});

/** Has seven users in two tenants dislike an answer, and holds further conversations until those ratings are indexed. */
async function seeded(host: Mesh, staff: Mesh, others: number) {
  const served = await serve(host, support);
  const chat = (n: number) =>
    conversation(staff, support, `c${n}`, { user: `u${n}`, tenant: n % 2 ? "odd" : "even" });
  const turns = await mapConcurrently(upTo(7), 1, async (n) => {
    const { turn } = await chat(n).send("Hi").result;
    await chat(n).feedback({ turn, rating: "down" });
    return turn;
  });
  const journal = await staff.threads(assistantContract("support")).journal();
  const { js, stream, subject } = journal.records;
  const index = (place: string) => journal.source(0, `=e.${place}`).subject;
  let count = 7;
  async function talk(more: number) {
    const { sequence } = (await js.last(stream, subject))!;
    await mapConcurrently(upTo(more), 8, () => chat(count++).send("Hi").result);
    const indexed = async () => readIndexed(await js.last(stream, index("indexed")));
    await expect.poll(indexed, PATIENT).toBeGreaterThanOrEqual(sequence);
  }
  await talk(others);
  async function ids(options: ListAllOptions): Promise<string[]> {
    const { conversations, next } = await listAllConversations(staff, support, options);
    const rest = next ? await ids({ ...options, cursor: next }) : [];
    return [...conversations.map(({ id }) => id), ...rest];
  }
  /** The conversations that any block of the index shows as rated, to someone who has no key. */
  async function revealed(): Promise<string[]> {
    const blocks = await js.page(stream, index("i.>"), 1, 10_000);
    const rated = blocks
      .flatMap((one) => (one.subject.endsWith("unpruned") ? [] : readBlock(one).postings))
      .filter(({ flags }) => flags & 0b1110_0000);
    const writes = await mapConcurrently(rated, 8, (one) => js.next(stream, subject, one.sequence));
    const names = writes.map((one, at) =>
      one?.sequence === rated[at]!.sequence ? one.subject.slice(-2) : "deleted",
    );
    return [...new Set(names)].toSorted();
  }
  const rewind = () => js.purge(stream, index("indexed"));
  return { served, chat, turns, talk, ids, revealed, rewind };
}

it("a filter reads only the forgettable conversations that match, and erasure reaches the index", async () => {
  const [host, staff] = [await meshes.join(), await meshes.join()];
  const { served, chat, turns, talk, ids, revealed, rewind } = await seeded(host, staff, 150);
  await served.drain();
  const before = await sentBytes(meshes.broker.monitorUrl);
  expect(await ids({ feedback: "down", tenant: "odd" })).toEqual(["c5", "c3", "c1"]);
  expect((await sentBytes(meshes.broker.monitorUrl)) - before).toBeLessThan(200_000);
  expect(await ids({ outcome: "failed" })).toEqual([]);
  expect(await ids({ feedback: "none", outcome: "completed", limit: 100 })).toHaveLength(150);

  await staff.forget("odd/u3");
  expect(await revealed()).toEqual(["c0", "c1", "c2", "c4", "c5", "c6"]);

  await rewind(); // as if the owner had died before it stored how far it had come
  await serve(await meshes.join(), support);
  await chat(4).delete();
  await chat(1).feedback({ turn: turns[1]!, rating: "up" });
  await talk(40);
  expect(await revealed()).toEqual(["c0", "c1", "c2", "c5", "c6"]);
  expect(await ids({ feedback: "down", limit: 1 })).toEqual(["c6", "c5", "c2", "c0"]);
  expect(await ids({ feedback: "any", limit: 2 })).toEqual(["c1", "c6", "c5", "c2", "c0"]);
}, 180_000);

it("a secured mesh indexes and erases them with the rights that its roles have", async () => {
  const roles = [
    role("host", { hosts: [support], models: true }),
    role("web", { runs: [support] }),
  ];
  await using secured = await startSecured(roles, { log: silent });
  const [host, staff] = [await secured.join("host", "host"), await secured.join("web", "web")];
  const { served, chat, talk, ids, revealed } = await seeded(host, staff, 30);
  await chat(4).delete();
  await talk(40);
  await served.drain();
  await secured.admin.forget("even/u2");
  expect(await revealed()).toEqual(["c0", "c1", "c3", "c5", "c6"]);
  expect(await ids({ feedback: "down", tenant: "even" })).toEqual(["c6", "c0"]);
}, 180_000);
