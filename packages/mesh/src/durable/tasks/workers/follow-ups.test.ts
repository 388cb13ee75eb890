import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, entity, role, topic, type Topic } from "@plexus/core";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { startLossyWay } from "../../../../../../test/support/lost-answer.ts";
import { gate, silent, upTo, useMeshes } from "../../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../../test/support/secured.ts";
import type { Mesh, TaskContext } from "../../../index.ts";

const meshes = useMeshes();
const Tickets = topic("tickets", { schema: z.null(), durable: true });
const Notes = topic("notes", { schema: z.unknown(), durable: true });
const Brief = topic("brief", { schema: z.unknown(), durable: { dedupe: "2s" } });
const durable = { retry: { attempts: 3, first: 1, max: 1 } };
const Triage = agent("triage", { capabilities: { sort: { on: Tickets, durable } } });
const text = { input: z.string(), output: z.string() };
const Mailer = agent("mailer", { capabilities: { mail: { ...text, durable } } });
const list = {
  partitions: 1,
  state: z.array(z.string()),
  initial: [],
  events: { added: z.string() },
  fold: { added: (state: string[], item: string) => [...state, item] },
  commands: {
    add: { ...text, output: z.string().transform((all) => all.split(",")) },
  },
};
const List = entity("list", list);

type Handler = (execution: number, context: TaskContext) => unknown;

async function start(mesh: Mesh, handler: Handler) {
  let executions = 0;
  await mesh.host(Triage, { sort: (_, context) => handler(++executions, context) });
  return mesh.submit(Triage, "sort", null);
}

const run = async (mesh: Mesh, handler: Handler) => (await start(mesh, handler)).result();

function failIf(condition: boolean): void {
  if (condition) throw new Error("planned");
}

async function stored(mesh: Mesh, contract: Topic = Notes): Promise<unknown[]> {
  const [values, end] = [[] as unknown[], gate()];
  await mesh.publish(contract, "end");
  await mesh.subscribe(contract, (one) => (one === "end" ? end.open() : void values.push(one)), {
    from: "all",
  });
  await end.opened;
  return values;
}

function hostList(mesh: Mesh, contract = List) {
  return mesh.host(contract, {
    add(item, context) {
      if (item.startsWith("refused")) throw new MeshError("CONFLICT", "The list is closed.");
      if (!item.startsWith("read")) context.emit("added", item);
      return context.state.join();
    },
  });
}

async function hostMailer(mesh: Mesh): Promise<string[]> {
  const mails: string[] = [];
  await mesh.host(Mailer, { mail: (mail) => (mails.push(mail), mail) });
  return mails;
}

test("every kind of follow-up takes effect once, across a retry, a postponement and a dead letter", async () => {
  const mesh = await meshes.join();
  const [mails] = await Promise.all([hostMailer(mesh), hostList(mesh)]);
  const { add } = mesh.get(List, "ada");
  const task = await start(mesh, async (n) => {
    await mesh.publish(Notes, "note 1");
    const handles = [
      await mesh.submit(Mailer, "mail", "typed 1"),
      await mesh.submit(Mailer, "mail", `keyed ${n}`, { key: "own" }),
      await mesh.submit({ capability: "mail" }, "wanted 1"),
      await mesh.tasks.submitByName("mailer", "mail", "named 1"),
      await add.send("sent 1"),
    ];
    const direct = await add(`direct ${n}`, { id: "own" });
    failIf(n === 1);
    if (n === 2) throw new MeshError("BREAKER_OPEN", "later");
    if (n === 3) throw new MeshError("INVALID_INPUT", "for good");
    return [...(await Promise.all(handles.map((one) => one.result()))), direct];
  });
  await expect(task.result()).rejects.toThrow("for good");
  await mesh.tasks.deadLetters.retry(task.id);
  const first = ["typed 1", "keyed 1", "wanted 1", "named 1"];
  expect(await mesh.tasks.get(task.id).result()).toEqual([
    ...first,
    ["sent 1"],
    ["sent 1", "direct 1"],
  ]);
  expect(mails.toSorted()).toEqual(first.toSorted());
  expect(await add("end")).toEqual(["sent 1", "direct 1", "end"]);
  expect(await stored(mesh)).toEqual(["note 1"]);
  expect(await mesh.tasks.effects(task.id, "triage")).toEqual([]);
});

test("an ordinary task publishes once too", async () => {
  const mesh = await meshes.join();
  await mesh.host(Mailer, {
    async mail(mail, { attempt }) {
      await mesh.publish(Notes, mail);
      failIf(attempt === 1);
      return mail;
    },
  });
  await (await mesh.submit(Mailer, "mail", "a")).result();
  expect(await stored(mesh)).toEqual(["a"]);
});

test("follow-ups inside effects are not repeated with their effect, and do not stand in for others", async () => {
  const mesh = await meshes.join();
  await run(mesh, async (n, context) => {
    for (const item of ["a", "b", "c"]) {
      await context.effect(["step", item], async () => {
        await mesh.publish(Notes, item);
        failIf(n === 1 && item === "b");
      });
    }
    await mesh.publish(Notes, "a");
  });
  expect(await stored(mesh)).toEqual(["a", "b", "c", "a"]);
});

test("an effect that is retried in its execution sends its follow-ups once", async () => {
  const mesh = await meshes.join();
  await run(mesh, async (_, context) => {
    const note = (tries: number) =>
      context.effect(["note"], async () => {
        for (let n = 0; n < tries; n++) await mesh.publish(Notes, "a");
        failIf(tries < 3);
      });
    await note(1)
      .catch(() => note(2))
      .catch(() => note(3));
  });
  expect(await stored(mesh)).toEqual(["a", "a", "a"]);
});

const CHANGED = /has no id, and its content differs.*\{ (id|key): .*--run changed-sends/;

/** Each kind of follow-up, and what its receiver has got. */
async function kinds(mesh: Mesh) {
  const [mails] = await Promise.all([hostMailer(mesh), hostList(mesh)]);
  const { add } = mesh.get(List, "ada");
  const listed = async () => add("read");
  type Options = { id?: string };
  return {
    publish: [(value: string, own: Options) => mesh.publish(Notes, value, own), () => stored(mesh)],
    submit: [
      async (value: string, { id }: Options) =>
        (await mesh.submit(Mailer, "mail", value, id ? { key: id } : {})).result(),
      async () => mails,
    ],
    command: [(value: string, own: Options) => add(value, own), listed],
    "stored command": [(value: string, own: Options) => add.send(value, own), listed],
  } as const;
}

describe.for(["publish", "submit", "command", "stored command"] as const)("a %s", (kind) => {
  test("with changed content is not sent, and goes on once it has an id", async () => {
    const mesh = await meshes.join();
    const [send, received] = (await kinds(mesh))[kind];
    const task = await start(mesh, async (n) => {
      // The id keeps the record that it has taken, also when its value changes later.
      await send(n > 3 ? "changed since" : "same", n > 2 ? { id: "same" } : {});
      await send(`time ${Math.min(n, 2)}`, n > 2 ? { id: "time" } : {});
      failIf(n === 1 || n === 3);
    });
    await expect(task.result()).rejects.toThrow(CHANGED);
    expect(await mesh.tasks.deadLetters.get(task.id)).toMatchObject({ attempts: 2 });
    await (await mesh.tasks.deadLetters.retry(task.id)).result();
    expect(await received()).toEqual(["same", "time 1", "time 2"]);
  });
});

test("a handler that catches the refusal sends and records nothing more", async () => {
  const mesh = await meshes.join();
  const task = await start(mesh, async (n, context) => {
    const note = async () => {
      await mesh
        .publish(Notes, n)
        .catch(() => mesh.publish(Notes, "instead", { id: "own" }).catch(() => {}));
      failIf(n === 1);
    };
    await context.effect(["note"], note).catch(() => failIf(n === 1));
  });
  await expect(task.result()).rejects.toThrow(CHANGED);
  expect(await stored(mesh)).toEqual([1]);
  expect(await mesh.tasks.effects(task.id, "triage")).toEqual([]);
});

test("an operator lets one changed send go on, and equal ones still match", async () => {
  const mesh = await meshes.join();
  const task = await start(mesh, async (n) => {
    await mesh.publish(Notes, n);
    await mesh.publish(Notes, "same");
    failIf(n < 5);
  });
  const retry = async (names: string[]) => {
    await mesh.tasks.retry(task.id, { run: names });
    return mesh.tasks.get(task.id).result();
  };
  await expect(task.result()).rejects.toThrow(CHANGED);
  await expect(retry(["changed-sends"])).rejects.toThrow(CHANGED); // sends 3, and refuses 4
  await retry(["changed-sends"]);
  expect(await stored(mesh)).toEqual([1, "same", 3, 5]);
});

test("equal sends match in any order, and a new one waits for the branches beside it", async () => {
  const mesh = await meshes.join();
  const mails = await hostMailer(mesh);
  const mail = async (item: string, index: number) => {
    await sleep(50 * index);
    await mesh.publish(Brief, item, { id: `${item}${Math.random()}` }); // must not wait for "d"
    return (await mesh.submit(Mailer, "mail", item)).result();
  };
  const results = await run(mesh, async (n) => {
    const items = n === 1 ? ["a", "b", "a"] : ["d", "b", "a", "c", "a", "a"];
    await Promise.all(items.map((item) => mesh.publish(Notes, item)));
    const all = await Promise.all(items.map(mail));
    failIf(n === 1);
    return all.join("");
  });
  expect(results).toBe("dbacaa");
  expect(mails.toSorted().join("")).toBe("aaabcd");
  expect((await stored(mesh)).join("")).toBe("abadca");
});

test("a branch that fails before its recorded send uses an attempt, and is no dead letter", async () => {
  const mesh = await meshes.join();
  await run(mesh, async (n) => {
    const old = async () => (failIf(n === 2), mesh.publish(Notes, "old"));
    await Promise.all([n > 1 && mesh.publish(Notes, "new"), old()]);
    failIf(n === 1);
  });
  expect(await stored(mesh)).toEqual(["old", "new"]);
});

test("reads and refused sends do not count", async () => {
  const mesh = await meshes.join();
  await hostList(mesh);
  const Small = topic("small", { schema: z.string(), durable: true });
  const { add } = mesh.get(List, "ada");
  await run(mesh, async (n) => {
    await add(`read ${n}`);
    await add(n < 3 ? `refused ${n}` : "taken").catch(() => failIf(n === 3));
    const value = n < 3 ? `${n}`.repeat(2_000_000) : "taken";
    await mesh.publish(Small, value).catch(() => failIf(n === 3));
    failIf(n < 3);
  });
  expect([await add("read"), await stored(mesh, Small)]).toEqual([["taken"], ["taken"]]);
});

test("a command whose result is not recorded counts if the entity has executed it", async () => {
  const mesh = await meshes.join();
  const Personal = entity("personal", { ...list, forgettable: true });
  await hostList(mesh, Personal);
  const { add } = mesh.get(Personal, "ada");
  const task = await start(mesh, async (n) => failIf((await add(`time ${n}`)).length === 1));
  await expect(task.result()).rejects.toThrow(CHANGED);
  expect(await add("read")).toEqual(["time 1"]);
});

test("publishes that are not awaited are stored in order before the task ends, equal ones included", async () => {
  const mesh = await meshes.join();
  await run(mesh, (n) => {
    const reused = { half: 0 };
    for (const i of upTo(25 * n)) void mesh.publish(Notes, Object.assign(reused, { half: i >> 1 }));
    failIf(n === 1);
  });
  expect(await stored(mesh)).toEqual(upTo(50).map((i) => ({ half: i >> 1 })));
});

test("an attempt that has timed out and runs on shares its follow-ups with the next attempt", async () => {
  const mesh = await meshes.join();
  const Timed = agent("timed", { capabilities: { sort: { on: Tickets, durable, timeout: 500 } } });
  const [second, late] = [gate(), gate()];
  await mesh.host(Timed, {
    async sort(_, { attempt }) {
      if (attempt > 1) second.open();
      await second.opened;
      const items = attempt === 1 ? ["a", "b", "c"] : ["c", "b", "a"];
      await Promise.all(items.map((item) => mesh.publish(Notes, item)));
      if (attempt === 1) late.open();
    },
  });
  await Promise.allSettled([(await mesh.submit(Timed, "sort", null)).result(), late.opened]);
  expect((await stored(mesh)).map(String).toSorted()).toEqual(["a", "b", "c"]);
});

test("a command that the handler has retried after a refusal is not executed again", async () => {
  const mesh = await meshes.join();
  let calls = 0;
  await mesh.host(List, {
    add: (item, context) => (failIf(++calls === 1), context.emit("added", item), item),
  });
  await run(mesh, async (n) => {
    const { add } = mesh.get(List, "ada");
    await add("a").catch(() => add("a"));
    failIf(n === 1);
  });
  expect(calls).toBe(2);
});

test("a forgettable entity's answer is replayed without asking the entity", async () => {
  const mesh = await meshes.join();
  const Personal = entity("personal", { ...list, forgettable: true });
  const host = await hostList(mesh, Personal);
  const output = await run(mesh, async (n) => {
    const all = await mesh.get(Personal, "ada").add("a", { timeout: "5s" });
    if (n === 1) await host[Symbol.asyncDispose]();
    failIf(n === 1);
    return all;
  });
  expect(output).toEqual(["a"]);
});

test("the key and the output of a forgettable entity stay out of the task's records", async () => {
  const mesh = await meshes.join();
  const Personal = entity("personal", { ...list, forgettable: true });
  await hostList(mesh, Personal);
  const output = await run(mesh, async (n) => {
    const all = await mesh.get(Personal, "secret-key").add("secret 1");
    failIf(n === 1);
    return all;
  });
  expect(output).toEqual(["secret 1"]);
  const { streams } = await jetstreamManager(await meshes.nats());
  const last = await streams.getMessage(`${meshes.name}-effects`, {
    last_by_subj: `${meshes.name}.effect.>`,
  });
  expect(last!.string()).toContain("follow-up");
  expect(last!.string()).not.toContain("secret");
});

test.each([
  ["finds it in the topic", [Brief], ["recorded", "unconfirmed"]],
  ["warns if it may not read the topic", [], ["recorded", "unconfirmed", "unconfirmed"]],
])(
  "after the dedupe window, a host with an unconfirmed publish %s",
  async (_, subscribes, expected) => {
    const rights = { hosts: [Triage], submits: [Triage], publishes: [Brief], subscribes };
    await using secured = await startSecured([role("triage", rights)], { log: silent });
    await using way = await startLossyWay(secured.url);
    let warned = "";
    const log = {
      ...silent,
      warn: (_about: unknown, line?: string) => void (warned += line),
      child: () => log,
    };
    await using mesh = await secured.join("host", "triage", { servers: way.url, log });
    await run(mesh, async (n) => {
      await mesh.publish(Brief, "recorded");
      if (n === 1) way.loseAnswerTo(`${mesh.mesh}.evt.brief`);
      await mesh.publish(Brief, "unconfirmed").catch(async (error: unknown) => {
        await way.reconnect();
        await sleep(1_000);
        throw new Error("unconfirmed", { cause: error });
      });
    });
    expect(await stored(await secured.join("reader", "admin"), Brief)).toEqual(expected);
    expect(warned.includes("may be stored twice")).toBe(subscribes.length === 0);
  },
);

const mailing = (on: Mesh) => async () => void (await on.submit(Mailer, "mail", "a"));

test("a task that a lost host may have submitted is not submitted again once results have expired", async () => {
  const tasks = { results: "1s" } as const;
  const mesh = await meshes.join({ tasks });
  const mails = await hostMailer(mesh);
  await using way = await startLossyWay(meshes.broker.url);
  const lost = await meshes.join({ servers: way.url, tasks });
  await lost.host(Triage, { sort: mailing(lost) }, { drainTimeout: 1 });
  way.loseAnswerTo(`${mesh.mesh}.task.mailer`);
  const task = await mesh.submit(Triage, "sort", null);
  await expect.poll(() => mails).toEqual(["a"]);
  await way[Symbol.asyncDispose]();
  await sleep(1_500);
  await mesh.host(Triage, { sort: mailing(mesh) });
  await expect(task.result()).rejects.toThrow("nothing tells whether");
  expect(mails).toEqual(["a"]);
});

test("after the dedupe window, an unconfirmed publish is found in an existing stream without direct reads", async () => {
  const { streams } = await jetstreamManager(await meshes.nats());
  await streams.add({ name: "THEIRS", subjects: ["theirs"], duplicate_window: 2e9 });
  const Theirs = topic("theirs", { schema: z.unknown(), subject: "theirs", stream: "THEIRS" });
  await using way = await startLossyWay(meshes.broker.url);
  await using mesh = await meshes.join({ servers: way.url });
  await run(mesh, async (n) => {
    if (n === 1) way.loseAnswerTo("theirs");
    await mesh.publish(Theirs, "unconfirmed").catch(async (error: unknown) => {
      await way.reconnect();
      await sleep(1_000);
      throw new Error("unconfirmed", { cause: error });
    });
  });
  expect(await stored(mesh, Theirs)).toEqual(["unconfirmed"]);
});
