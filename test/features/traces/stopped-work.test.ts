import { assistant, conversation } from "@plexus/assistant";
import { agent, journal, topic } from "@plexus/core";
import { tool, type RunContext } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, test } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { PATIENT, atRest } from "../../support/jobs.ts";
import { fired, gate } from "../../support/mesh.ts";

const rig = useAssistants();
const Sparks = topic("sparks", { schema: z.number(), durable: true });
const Flames = topic("flames", { schema: z.number(), durable: true });
const Stove = agent("stove", { capabilities: { light: { on: Sparks } } });
const Bell = agent("bell", { capabilities: { ring: { input: z.number(), output: z.void() } } });
const join = async () => (await rig.host(assistant("idle", {}))).mesh;

/** Lets a listener handle the events 1 and 2, each of which begins a cascade. */
async function light(mesh: Mesh, handle: (n: number) => Promise<unknown>) {
  await mesh.host(Stove, { light: async (n) => void (await handle(n)) });
  for (const n of [1, 2]) await mesh.publish(Sparks, n);
  await expect
    .poll(async () => (await mesh.tasks.search({ agent: "stove" })).counts.completed, PATIENT)
    .toBe(2);
}

test.each([{}, { from: "all" }, { name: "watch" }] as const)(
  "a stop cancels a subscriber with %j, which skips the cascade's other events",
  async (options) => {
    const [mesh, seen] = [await join(), [] as number[]];
    const handle = async (n: number, { signal }: { signal: AbortSignal }) => {
      seen.push(n);
      if (n === 1) throw await fired(signal);
    };
    await mesh.subscribe(Flames, handle, options as { name: string });
    await light(mesh, (n) => mesh.publish(Flames, n).then(() => mesh.publish(Flames, -n)));
    await expect.poll(() => seen).toEqual([1]);
    await mesh.tasks.stopCascade("sparks#1");
    await expect.poll(() => seen).toEqual([1, 2, -2]);
  },
);

test.each(["call", "append"])("a follower gets a stopped event, but its %s ends", async (kind) => {
  const [mesh, seen, caused] = [await join(), [] as number[], [] as number[]];
  const diary = mesh.journal(journal("diary", { events: { lit: z.number() } }));
  const append = (data: number) => diary.append("k", { type: "lit", data });
  await mesh.host(Bell, { ring: (n) => void caused.push(n) });
  await light(mesh, append);
  await mesh.tasks.stopCascade("sparks#1");
  await using _ = await diary.follow(async ({ data }) => {
    if (data < 0) caused.push(data);
    else if (seen.push(data) === 1) throw new Error("The database is away.");
    else await (kind === "call" ? mesh.get(Bell).ring(-data) : append(-data));
  });
  await expect.poll(() => caused).toEqual([-2]);
  expect(seen).toEqual([1, 1, 2]);
});

test("a run that has moved to another host starts no node after a stop", async () => {
  const [mesh, seen] = [await join(), [] as number[]];
  const graph = new StateGraph({ n: z.number() }, { name: "boiling" })
    .addNode("ask", async (_, context) => (await context.interrupt("Now?"), {}))
    .addNode("boil", ({ n }) => (seen.push(n), {}))
    .addEdge(START, "ask")
    .addEdge("ask", "boil")
    .addEdge("boil", END)
    .compile();
  const [first, runs] = [await hostGraph(mesh, graph), remoteGraph(mesh, graph)];
  await light(mesh, (n) => runs.invoke({ n }, { thread: `t${n}`, id: `r${n}` }));
  await first.drain();
  await hostGraph(mesh, graph);
  await mesh.tasks.stopCascade("sparks#1");
  await expect(runs.invoke(new Command({ resume: true }), { thread: "t1" })).rejects.toMatchObject({
    code: "CANCELED",
  });
  await runs.invoke(new Command({ resume: true }), { thread: "t2" });
  expect(seen).toEqual([2]);
});

/** An assistant whose first answer calls a tool that works until it is canceled. */
async function busyCook(background: boolean) {
  const [began, ended] = [gate(), gate()];
  const run = (_: unknown, { signal }: RunContext) => (
    began.open(),
    fired(signal).then(() => ended.open())
  );
  const tools = [tool("stir", { description: "Stirs", input: z.object({}), background, run })];
  const { mesh } = await rig.host(assistant("cook", { tools }));
  rig.provider.next({ kind: "reply", toolCalls: [{ id: "c", name: "stir", input: {} }] });
  return { mesh, began, ended, chat: conversation(mesh, "cook", "c", { user: "ann" }) };
}

test.each([true, false])(
  "a stop ends running and waiting turns (unattended: %s)",
  async (unattended) => {
    const { mesh, began, chat } = await busyCook(false);
    await light(mesh, async (n) => {
      for (const id of [`a${n}`, `b${n}`])
        await chat.send(id, { id, unattended, whileBusy: "wait" }).accepted;
    });
    await began.opened;
    const asked = rig.provider.count;
    await mesh.tasks.stopCascade("sparks#1");
    const ends = (await atRest(chat)).filter((one) => one.type === "turn-end");
    expect(ends.map(({ status }) => status)).toEqual([
      "stopped",
      "stopped",
      "completed",
      "completed",
    ]);
    expect(rig.provider.count - asked).toBe(2);
    expect(await mesh.tasks.deadLetters.list()).toEqual([]);
  },
);

test("a stop ends the job of a turn that has ended", async () => {
  const { mesh, began, ended, chat } = await busyCook(true);
  await light(mesh, (n) => chat.send("Cook.", { id: `m${n}` }).result);
  await began.opened;
  await mesh.tasks.stopCascade("sparks#1");
  await ended.opened;
  await expect.poll(() => chat.jobs()).toMatchObject([{ status: "canceled" }]);
});
