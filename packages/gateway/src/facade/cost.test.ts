import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { assistant, conversation } from "@plexus/assistant";
import { agent } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../../../test/support/assistants.ts";
import { sentBytes } from "../../../../test/support/copied-conversations.ts";
import { inTurn, upTo } from "../../../../test/support/mesh.ts";
import { startGateway } from "../gateway.ts";
import { checkGatewayOptions } from "../options.ts";
import { LOCAL, openFacade } from "./facade.ts";
import { TaskRecords } from "./task-records.ts";

const rig = useAssistants();
const { meshes } = rig;
const SIZE = 100_000;
const Desk = agent("desk", {
  capabilities: { write: { input: z.number(), output: z.string(), durable: true } },
});

/** The bytes that the broker sends meanwhile. */
async function cost(work: () => Promise<unknown>): Promise<number> {
  const before = await sentBytes(meshes.broker.monitorUrl);
  await work();
  return (await sentBytes(meshes.broker.monitorUrl)) - before;
}

/** Takes a while, because a caller that begins to wait reads a result that is already there. */
const write = (length: number) => sleep(length > 0 ? 700 : 0, "x".repeat(length));

async function openDesk() {
  await (await meshes.join()).host(Desk, { write });
  const mesh = await meshes.join();
  const facade = await openFacade(mesh, checkGatewayOptions({}));
  return { mesh, caller: facade.callerFor(LOCAL) };
}

test("a task's result is read once for a look, and not at all for the request that submits it", async () => {
  const { caller } = await openDesk();
  const { tasks } = caller;
  await caller.call("desk", "write", 0, { key: "first" });
  const call = () => caller.call("desk", "write", SIZE, { key: "second" });
  expect(await cost(call)).toBeLessThan(2 * SIZE);
  const { id } = (await tasks.list({ limit: 1 })).tasks[0]!;
  const look = async () => expect((await tasks.get(id)).result).toHaveLength(SIZE);
  expect(await cost(look)).toBeLessThan(2 * SIZE); // a read carries it in base64
});

test("a page of tasks costs the same, however many come before and after it", async () => {
  const { mesh, caller } = await openDesk();
  const record = (at: number) => ({
    owner: caller.owner,
    id: String(at).padStart(26, "0"),
    agent: "desk",
    capability: "write",
    createdAt: Date.now(),
    meta: { note: "x".repeat(1_000) },
  });
  await Promise.all(upTo(2_000).map((at) => mesh.publish(TaskRecords, record(at))));
  const page = (cursor: string | undefined, last: number) => async () =>
    expect((await caller.tasks.list({ limit: 5, cursor })).next).toBe(record(last).id);
  expect(await cost(page(undefined, 1_995))).toBeLessThan(500_000);
  expect(await cost(page(record(1_000).id, 995))).toBeLessThan(500_000);
});

test("the pages list a task once, although two requests have each stored its record", async () => {
  const { mesh, caller } = await openDesk();
  const submit = async () => (await caller.tasks.submit("desk", "write", 0)).id;
  const ids = [await submit(), await submit(), await submit()];
  const twice = await mesh.topics.last(TaskRecords, { where: { id: ids[1]! } });
  await mesh.publish(TaskRecords, twice!.value);
  const listed: string[] = [];
  let cursor: string | undefined;
  do {
    const { tasks, next } = await caller.tasks.list({ limit: 1, cursor });
    listed.push(...tasks.map(({ id }) => id));
    cursor = next;
  } while (cursor !== undefined && listed.length < 6);
  expect(listed).toEqual([ids[1], ids[2], ids[0]]);
});

test("a message by A2A reads none of the earlier turns of its conversation", async () => {
  rig.provider.always({ kind: "reply", text: "Noted." });
  await rig.host(assistant("support", {}));
  await using gateway = await startGateway(await meshes.join(), { port: 0 });
  const say = async (text: string) => {
    const parts = [{ text }];
    const message = { messageId: randomUUID(), contextId: "one", role: "ROLE_USER", parts };
    const response = await fetch(`${gateway.url}/a2a/support/message:send`, {
      method: "POST",
      headers: { "a2a-version": "1.0", "content-type": "application/json" },
      body: JSON.stringify({ message }),
    });
    expect(await response.text()).toContain("Noted.");
  };
  await inTurn(["word ".repeat(SIZE / 5), "Go on."], say);
  expect(await cost(() => say("And now?"))).toBeLessThan(SIZE / 2);
});

test("the events after each position are the rest of the conversation", async () => {
  rig.provider.always({ kind: "reply", text: "Noted." });
  const support = assistant("support", {});
  await rig.host(support);
  const chat = conversation(await meshes.join(), support, "one");
  await inTurn(["a", "word ".repeat(200_000), "b", "c", "d"], (text) => chat.send(text).result);
  const { events, position } = await chat.storedAfter("0");
  for (const after of upTo(Number(position) + 2)) {
    const rest = events.filter((event) => Number(event.position) > after);
    expect(await chat.storedAfter(String(after))).toEqual({ events: rest, position });
  }
});
