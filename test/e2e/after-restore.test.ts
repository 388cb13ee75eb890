import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { assistant, conversation, serve, type Conversation } from "@plexus/assistant";
import { agent, topic } from "@plexus/core";
import { startGateway } from "@plexus/gateway";
import { tool } from "@plexus/llm";
import { connect, type Mesh, type TokenSession } from "@plexus/mesh";
import { backUpMesh, restoreMesh } from "@plexus/mesh/backup";
import { scriptedModel, startBroker, type ScriptStep } from "@plexus/testing";
import { Command, END, START, StateGraph, hostGraph, remoteGraph } from "@plexus/workflow";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { untilJobs } from "../support/jobs.ts";
import { inTurn, silent, upTo } from "../support/mesh.ts";
import { scaled } from "../support/time.ts";

/** Runs `before` and `after` on two brokers. The second has only what the first had when `before` called `backUp`. */
async function acrossRestore<T>(
  before: (mesh: Mesh, backUp: () => Promise<unknown>, servers: string) => Promise<T>,
  after: (mesh: Mesh, known: T, servers: string) => Promise<void>,
): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), "plexus-restore-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  let known: T;
  {
    await using lost = await startBroker();
    const servers = lost.url;
    await using mesh = await connect({ servers, log: silent });
    known = await before(
      mesh,
      () => backUpMesh(mesh.mesh, folder, { servers: [servers], timeoutMs: 10_000 }),
      servers,
    );
  }
  await using broker = await startBroker();
  await restoreMesh(folder, { servers: [broker.url], timeoutMs: 10_000 });
  await using mesh = await connect({ servers: broker.url, log: silent });
  await after(mesh, known, broker.url);
}

/** Serves an assistant whose model makes the calls of `next` once, and otherwise answers with a text. */
async function serveSupport(mesh: Mesh) {
  const keys: Record<string, string[]> = {};
  const next: string[] = [];
  const spec = {
    description: "Pays",
    input: z.object({ to: z.string() }),
    run: ({ to }: { to: string }, { key }: { key: string }) => (keys[to] ??= []).push(key),
  };
  const step = () => {
    const toolCalls = next
      .splice(0)
      .map((one) => ({ name: one === "boss" ? "refund" : "pay", input: { to: one } }));
    return toolCalls.length > 0 ? { toolCalls } : "Done.";
  };
  const model = scriptedModel(upTo(40).map(() => step));
  const support = assistant("support", {
    model,
    tools: [tool("pay", spec), tool("refund", { ...spec, approve: true })],
  });
  const served = await serve(mesh, support, { lease: scaled(1_000) });
  return {
    keys,
    next,
    chat: conversation(mesh, support, "chat"),
    [Symbol.asyncDispose]: () => served.drain(),
  };
}

test("a call has the same key after a restore, and no other call gets that key", async () => {
  await acrossRestore(
    async (mesh, backUp) => {
      await using support = await serveSupport(mesh);
      const { chat, next, keys } = support;
      next.push("boss");
      const question = (await chat.send("Refund.").result).questions[0]!.id;
      await backUp();
      next.push("ada", "bob");
      await chat.send("Pay.", { id: "m" }).result;
      await chat.answer(question, true).result;
      return { question, earlier: keys };
    },
    async (mesh, { question, earlier }) => {
      await using support = await serveSupport(mesh);
      const { chat, next, keys } = support;
      await chat.answer(question, true).result;
      next.push("eve", "ada");
      await chat.send("Pay.", { id: "m" }).result;
      expect(keys).toMatchObject({ boss: earlier["boss"], ada: earlier["ada"] });

      next.push("ada", "ada");
      await chat.regenerate().result;
      await chat.delete();
      next.push("ada");
      await chat.send("Pay.", { id: "m" }).result;
      expect(new Set([...Object.values(keys).flat(), ...earlier["bob"]!]).size).toBe(7);
    },
  );
}, 60_000);

const serveMiner = async (mesh: Mesh, run: () => unknown, steps: ScriptStep[]) => {
  const dig = tool("dig", { description: "Digs", input: z.object({}), background: true, run });
  const model = scriptedModel([...steps, "Done.", "Done."]);
  const miner = assistant("miner", { model, tools: [dig], reminders: true, title: false });
  const served = await serve(mesh, miner, { lease: scaled(1_000), drainTimeout: "100ms" });
  return { chat: conversation(mesh, miner, "chat"), [Symbol.asyncDispose]: () => served.drain() };
};

test("an open job and a reminder end after a restore", async () => {
  await acrossRestore(
    async (mesh, backUp) => {
      const toolCalls = [
        { name: "dig", input: {} },
        { name: "set_reminder", input: { note: "Rest", delay: "4s" } },
      ];
      await using miner = await serveMiner(mesh, () => new Promise(() => undefined), [
        { toolCalls },
      ]);
      await miner.chat.send("Dig.").result;
      await backUp();
    },
    async (mesh) => {
      await using miner = await serveMiner(mesh, () => "gold", []);
      await untilJobs(miner.chat, "completed", "completed");
      expect((await miner.chat.jobs()).map(({ kind }) => kind)).toEqual(["tool", "reminder"]);
    },
  );
}, 90_000);

const effects = async (servers: string, update?: { max_age: number }) => {
  await using nats = await connectNats({ servers });
  const { streams } = await jetstreamManager(nats);
  return (
    await (update ? streams.update("plexus-effects", update) : streams.info("plexus-effects"))
  ).config;
};

test("the effects of a task and of a run have the same keys after a restore, however old the backup's effects are", async () => {
  const keys: string[] = [];
  const Shop = agent("shop", {
    capabilities: { order: { input: z.void(), output: z.void(), durable: true } },
  });
  const graph = new StateGraph({}, { name: "refund" })
    .addNode("pay", async (_state, context) => {
      context.interrupt("May I?");
      await context.effect("pay", (key) => keys.push(key));
      return {};
    })
    .addEdge(START, "pay")
    .addEdge("pay", END)
    .compile();
  const finish = async (mesh: Mesh, task: string) => {
    await mesh.host(Shop, {
      order: async (_input, context) => void (await context.effect("pay", (key) => keys.push(key))),
    });
    await mesh.tasks.get(task).result();
    await remoteGraph(mesh, graph).invoke(new Command({ resume: true }), { thread: "t" });
  };
  await acrossRestore(
    async (mesh, backUp, servers) => {
      await hostGraph(mesh, graph, { lease: scaled(1_000) });
      await remoteGraph(mesh, graph).invoke({}, { thread: "t" });
      const { id } = await mesh.submit(Shop, "order", undefined);
      await effects(servers, { max_age: 86_400e9 }); // as earlier releases have set it
      await backUp();
      await finish(mesh, id);
      return id;
    },
    async (mesh, task, servers) => {
      expect((await effects(servers)).max_age).toBe(0);
      await hostGraph(mesh, graph, { lease: scaled(1_000) });
      await finish(mesh, task);
      expect(keys.slice(2)).toEqual(keys.slice(0, 2));
    },
  );
}, 60_000);

async function heard(chat: Conversation, after: string): Promise<string[]> {
  const events = await Array.fromAsync(chat.follow({ after, untilIdle: true }));
  return events.flatMap((event) => {
    if (event.type === "deleted") return event.restored ? "restored" : "deleted";
    return event.type === "message" ? event.text : [];
  });
}

test("a conversation's reader is told if a restore has lost its position, also once other entries have that number", async () => {
  await acrossRestore(
    async (mesh, backUp) => {
      await using support = await serveSupport(mesh);
      await support.chat.send("one").result;
      const kept = await support.chat.history();
      await backUp();
      return { kept, lost: (await support.chat.send("two").result).position };
    },
    async (mesh, { kept, lost }) => {
      await using support = await serveSupport(mesh);
      const { chat } = support;
      expect(await chat.history()).toEqual(kept);
      expect(await heard(chat, lost)).toEqual(["restored", "one"]);
      const { position } = await chat.send("three").result;
      const four = chat.send("four");
      await four.result;
      expect(await heard(chat, lost)).toEqual(["restored", "one", "three", "four"]);
      expect(await heard(chat, kept.position)).toEqual(["three", "four"]);
      expect(await heard(chat, position)).toEqual(["four"]);
      expect(await heard(chat, await four.accepted)).toEqual(["four"]);
      const { earlier } = await chat.history({ turns: 1 });
      expect((await chat.history({ before: earlier })).position).toBe(position);
      await expect(chat.history({ before: lost })).rejects.toMatchObject({ code: "CONFLICT" });
    },
  );
}, 60_000);

test("a topic's reader is told if a restore has lost its position", async () => {
  const News = topic("news", { schema: z.string(), durable: true });
  const publish = (mesh: Mesh, ...all: string[]) => inTurn(all, (one) => mesh.publish(News, one));
  await acrossRestore(
    async (mesh, backUp) => {
      await publish(mesh, "one");
      await backUp();
      await publish(mesh, "two");
    },
    async (mesh) => {
      await expect(
        mesh.subscribe(News, () => undefined, { from: { sequence: 3 } }),
      ).rejects.toThrow("restored from a backup, and ends at 1");
      await publish(mesh, "three", "four");
      await using gateway = await startGateway(mesh, { port: 0, topics: [News] });
      const events = (after: string) =>
        fetch(`${gateway.url}/topics/news/events`, { headers: { "last-event-id": after } });
      const first = async (after: string) => {
        let text = "";
        for await (const piece of (await events(after)).body!.pipeThrough(new TextDecoderStream()))
          if (/data: .*\n\n/s.test((text += piece))) break;
        return { id: /id: (\d+)/.exec(text)![1]!, data: /data: "(\w+)"/.exec(text)![1] };
      };
      const refused = await events("2");
      expect([refused.status, await refused.text()]).toEqual([
        409,
        expect.stringContaining("Continue after 1."),
      ]);
      const three = await first("1");
      expect([three.data, (await first(three.id)).data]).toEqual(["three", "four"]);
    },
  );
}, 60_000);

test("a restore revokes the sessions of its backup, also for work that outlives them", async () => {
  const grant = { subject: "grace", scopes: ["*"] };
  await acrossRestore(
    async ({ tokens }, backUp) => {
      const live = await tokens.issue(grant);
      const ended = await tokens.issue({ ...grant, lifetime: 1 });
      await backUp();
      await tokens.revoke({ subject: "grace" });
      return { live, ended };
    },
    async ({ tokens }, { live, ended }) => {
      const invalid = { details: { token: "invalid" } };
      await expect(tokens.verify(live.token)).rejects.toMatchObject(invalid);
      await expect(tokens.refresh(live.refreshToken)).rejects.toMatchObject(invalid);
      expect(await tokens.isRevoked(ended)).toBe(true);
      // 0.9.0 has stored only these two fields with a webhook.
      expect(await tokens.isRevoked({ id: ended.id, endsAt: ended.endsAt })).toBe(true);

      // Later sessions are not revoked, even when newer ones have taken their slots.
      const later: TokenSession[] = [];
      while (later.length < 40) later.push(await tokens.issue({ ...grant, lifetime: 1 }));
      expect(await Promise.all(later.map((one) => tokens.isRevoked(one)))).not.toContain(true);
    },
  );
});
