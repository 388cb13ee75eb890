import { jetstreamManager } from "@nats-io/jetstream";
import {
  assistant,
  conversation,
  listAllConversations,
  listConversations,
  type ListAllOptions,
} from "@plexus/assistant";
import { assistantContract, sleep } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { tool } from "@plexus/llm";
import { waitingWork, type Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { copyConversation, sentBytes, untilIndexed } from "../../support/copied-conversations.ts";
import { upTo } from "../../support/mesh.ts";

const rig = useAssistants();
const refund = tool("refund", {
  description: "Pays",
  input: z.object({}),
  approve: true,
  run() {},
});
const support = assistant("support", { tools: [refund] });

/** Stores the conversations `answered`, `waiting`, `disliked` and `plain`, and then copies of the last, which no host has seen. */
async function seeded(count: number) {
  const [mesh, nats, host] = [
    await rig.meshes.join(),
    await rig.meshes.nats(),
    await rig.host(support),
  ];
  const chat = (id: string, tenant?: string) => conversation(mesh, support, id, { tenant });
  for (const id of ["answered", "waiting"]) {
    rig.provider.next({ kind: "reply", toolCalls: [{ name: "refund", input: {} }] });
    await chat(id).send("Refund").result;
  }
  const [open, closed] = (await mesh.questions.list()).questions.map(({ id }) => id);
  await mesh.questions.answer(closed!, { approved: true });
  await chat("answered").send("Thanks").result;
  const { turn } = await chat("disliked", "small").send("Hi").result;
  await chat("disliked", "small").feedback({ turn, rating: "down" });
  const plain = await chat("plain").send("Hello. ".repeat(100)).result;
  await host.drain();
  const copies = upTo(count).map((n) => ({ id: `c${n}`, tenant: "large" }));
  const sequence = await copyConversation(mesh, nats, "plain", copies);
  const all = [
    ...copies.map(({ id }) => id).toReversed(),
    "plain",
    "disliked",
    "answered",
    "waiting",
  ];
  async function indexed() {
    const next = await rig.host(support);
    await untilIndexed(mesh, nats, sequence);
    return next;
  }
  return { mesh, nats, chat, all, open, closed: closed!, turn: plain.turn, indexed };
}

async function allPages(mesh: Mesh, options: ListAllOptions = {}): Promise<string[]> {
  const { conversations, next } = await listAllConversations(mesh, support, {
    limit: 70,
    ...options,
  });
  const rest = next ? await allPages(mesh, { ...options, cursor: next }) : [];
  return [...conversations.map(({ id }) => id), ...rest];
}

/** Reads on a new connection, and returns the ids that were found. */
async function cheaply(read: (staff: Mesh) => Promise<readonly { id: string }[]>, most = 300_000) {
  const [staff, before] = [await rig.meshes.join(), await sentBytes(rig.meshes.broker.monitorUrl)];
  const found = await read(staff);
  expect((await sentBytes(rig.meshes.broker.monitorUrl)) - before).toBeLessThan(most);
  return found.map(({ id }) => id);
}

it("pages, filters and the inbox read a small part of 4,000 conversations, which take about 10 MB", async () => {
  const { mesh, nats, open, closed, all, indexed } = await seeded(4_000);
  const page = (options: ListAllOptions) =>
    cheaply(async (staff) => (await listAllConversations(staff, support, options)).conversations);
  expect(await page({})).toEqual(all.slice(0, 20));

  // Without an index and tables, these requests have to read everything, unless their callers leave.
  await using gateway = await startGateway(mesh, {
    port: 0,
    questions: true,
    console: { local: "write" },
  });
  const post = { method: "POST", headers: { "content-type": "application/json" } };
  for (const [path, request] of [
    [
      "console/api/assistants/conversations",
      { ...post, body: '{"name":"support","tenant":"small"}' },
    ],
    ["questions", {}],
  ] as const) {
    await cheaply(async () => {
      const left = new AbortController();
      nats.subscribe(`$JS.API.DIRECT.GET.${mesh.mesh}-journal`, {
        max: 1,
        callback: () => left.abort(new Error("left")),
      });
      await nats.flush();
      await expect(
        fetch(`${gateway.url}/${path}`, { ...request, signal: left.signal }),
      ).rejects.toThrow("left");
      const reads = nats.subscribe("$JS.API.DIRECT.GET.>", { callback() {} });
      for (let seen = -1; seen < reads.getReceived(); await sleep(300)) seen = reads.getReceived();
      reads.unsubscribe();
      return [];
    }, 1_500_000);
  }

  const host = await indexed();
  const { streams } = await jetstreamManager(nats);
  const tables = { subjects_filter: `${mesh.mesh}.log.*.*.=o.t` };
  await expect
    .poll(async () => (await streams.info(`${mesh.mesh}-journal`, tables)).state.subjects ?? {}, {
      timeout: 60_000,
    })
    .toSatisfy((stored: object) => Object.keys(stored).length === 64);
  await host.drain();
  const { next: cursor } = await listAllConversations(mesh, support, { limit: 100 });
  expect(await page({ cursor })).toEqual(all.slice(100, 120));
  expect(await page({ tenant: "small" })).toEqual(["disliked"]);
  expect(await page({ feedback: "down", outcome: "completed" })).toEqual(["disliked"]);
  expect(await page({ tenant: "large", feedback: "any" })).toEqual([]);
  expect(await page({ outcome: "waiting" })).toEqual(["waiting"]);
  const { at } = (await mesh.threads(assistantContract("support")).summary("plain"))!;
  expect(await page({ until: at + 1 })).toEqual(all.slice(-4));
  expect(await page({ since: Date.now() + 1 })).toEqual([]);
  expect(await cheaply(async ({ questions }) => (await questions.list()).questions)).toEqual([
    open,
  ]);
  expect(await cheaply(async ({ questions }) => [await questions.get(closed)], 50_000)).toEqual([
    closed,
  ]);
  expect(
    await cheaply(
      async ({ questions }) => (await questions.list({ state: "closed" })).questions,
      2_500_000,
    ),
  ).toEqual([closed]);
  const owned = async (staff: Mesh) =>
    (await listConversations(staff, support, { tenant: "large" })).conversations;
  expect(await cheaply(owned, 3_000_000)).toHaveLength(20);
}, 180_000);

it("lists are whole without an index, with one, after its owner died halfway, and after a prune", async () => {
  const { mesh, nats, chat, all, open, turn, indexed } = await seeded(300);
  const { streams } = await jetstreamManager(nats);
  const [stream, index] = [`${mesh.mesh}-journal`, `${mesh.mesh}.log.*.0.=e`];
  expect(await allPages(mesh)).toEqual(all);
  expect(await allPages(mesh, { feedback: "down" })).toEqual(["disliked"]);
  expect((await (await rig.meshes.join()).questions.list()).questions).toMatchObject([
    { id: open },
  ]);

  await (await indexed()).drain();
  await streams.purge(stream, { filter: `${index}.indexed` }); // the blocks are stored, and their end is not
  const host = await indexed();
  expect(await allPages(mesh)).toEqual(all);
  const first = await listConversations(mesh, support, { tenant: "large" });
  const second = await listConversations(mesh, support, { tenant: "large", cursor: first.next });
  const whole = await listConversations(mesh, support, { tenant: "large", limit: 100 });
  expect([...first.conversations, ...second.conversations]).toEqual(
    whole.conversations.slice(0, 40),
  );

  // A conversation that begins to match between two pages comes at its earlier place.
  const dislike = (id: string) => chat(id, "large").feedback({ turn, rating: "down" });
  await dislike("c9");
  const { next: cursor } = await listAllConversations(mesh, support, {
    feedback: "down",
    limit: 1,
  });
  for (const id of ["c200", "c5"]) await dislike(id);
  expect(await allPages(mesh, { feedback: "down", cursor })).toEqual(["c200", "c5", "disliked"]);

  await host.drain();
  await mesh.prune({ conversations: "0s" });
  expect(
    (await streams.info(stream, { subjects_filter: `${index}.i.*` })).state.subjects,
  ).toBeUndefined();

  // The console polls the waiting work, so that must not read each conversation that waits for a person.
  const asked: string[] = [];
  nats.subscribe(`$JS.API.STREAM.MSG.GET.${stream}`, {
    callback: (_, request) => void asked.push(request.string()),
  });
  const hasReadWaiting = () => nats.flush().then(() => asked.join().includes("waiting"));
  await nats.flush();
  expect(await waitingWork(mesh)).toEqual([]);
  expect(await hasReadWaiting()).toBe(false);
  expect(await allPages(mesh)).toEqual(["waiting"]);
  expect(await hasReadWaiting()).toBe(true);
}, 180_000);

it("unknown ids of questions share one search of all names, which hides no later question", async () => {
  const { mesh, nats, chat } = await seeded(1);
  const { questions } = await rig.meshes.join();
  let searches = 0;
  nats.subscribe(`$JS.API.STREAM.INFO.${mesh.mesh}-journal`, {
    callback(_, request) {
      if (request.string().includes('support.0.*"')) searches++;
    },
  });
  await nats.flush();
  for (const digit of ["1", "2", "3"])
    await expect(questions.get(digit.repeat(16))).rejects.toMatchObject({ code: "NO_QUESTION" });
  await nats.flush();
  expect(searches).toBe(1);

  // A question that is closed without the inbox, in a conversation that is no longer among the newest.
  const host = await rig.host(support);
  rig.provider.next({ kind: "reply", toolCalls: [{ name: "refund", input: {} }] });
  const asked = await chat("later").send("Refund").result;
  const { id } = (await mesh.questions.list()).questions[0]!;
  await chat("later").answer(asked.questions[0]!.id, true).result;
  await host.drain();
  await copyConversation(
    mesh,
    nats,
    "plain",
    upTo(210).map((n) => ({ id: `d${n}`, tenant: "large" })),
  );
  expect((await questions.get(id)).state).toBe("answered");
}, 180_000);

it("an abandoned search of all names stops, and the next one is complete", async () => {
  const { mesh, nats } = await seeded(1);
  const { questions } = await rig.meshes.join();
  const left = new AbortController();
  let partitions = 0;
  nats.subscribe(`$JS.API.STREAM.INFO.${mesh.mesh}-journal`, {
    callback(_, request) {
      if (!/support\.\d+\.\*"/.test(request.string())) return;
      partitions++;
      left.abort(new Error("left"));
    },
  });
  await nats.flush();
  await expect(questions.get("4".repeat(16), { signal: left.signal })).rejects.toThrow("left");
  await expect(questions.get("4".repeat(16))).rejects.toMatchObject({ code: "NO_QUESTION" });
  await nats.flush();
  expect(partitions).toBeGreaterThan(64);
  expect(partitions).toBeLessThan(128);
}, 180_000);

it("filters read only the matches among conversations that have no overview, as those of 0.3.0", async () => {
  const { mesh, nats, chat } = await seeded(1);
  let host = await rig.host(support);
  await chat("liked").feedback({
    turn: (await chat("liked").send("Hi").result).turn,
    rating: "up",
  });
  await host.drain();
  await copyConversation(mesh, nats, "liked", [{ id: "old" }], false);
  const copies = upTo(200).map((n) => ({ id: `o${n}` }));
  const sequence = await copyConversation(mesh, nats, "plain", copies, false);
  host = await rig.host(support);
  await untilIndexed(mesh, nats, sequence);
  await host.drain();
  const liked = async (staff: Mesh) =>
    (await listAllConversations(staff, support, { feedback: "up" })).conversations;
  expect(await cheaply(liked)).toEqual(["old", "liked"]);
}, 180_000);
