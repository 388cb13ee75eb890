import { setTimeout as sleep } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { MeshError, agent, entity, role, topic, type Topic } from "@plexus/core";
import { expect, test } from "vitest";
import { z } from "zod";
import { startLossyWay } from "../../../../../test/support/lost-answer.ts";
import { gate, silent, upTo, useMeshes } from "../../../../../test/support/mesh.ts";
import { startSecured } from "../../../../../test/support/secured.ts";
import type { Mesh, TaskContext } from "@plexus/mesh";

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
      context.emit("added", item);
      return context.state.join();
    },
  });
}

async function hostMailer(mesh: Mesh): Promise<string[]> {
  const mails: string[] = [];
  await mesh.host(Mailer, { mail: (mail) => (mails.push(mail), mail) });
  return mails;
}

test("every kind of follow-up takes effect once with its first value, across a retry, a postponement and a dead letter", async () => {
  const warnings: unknown[] = [];
  const log = {
    ...silent,
    warn: (_: unknown, line?: string) => void warnings.push(line),
    child: () => log,
  };
  const mesh = await meshes.join({ log });
  const [mails] = await Promise.all([hostMailer(mesh), hostList(mesh)]);
  const { add } = mesh.get(List, "ada");
  const task = await start(mesh, async (n) => {
    await mesh.publish(Notes, `note ${n}`);
    const handles = [
      await mesh.submit(Mailer, "mail", `typed ${n}`),
      await mesh.submit(Mailer, "mail", `keyed ${n}`, { key: "own" }),
      await mesh.submit({ capability: "mail" }, `wanted ${n}`),
      await mesh.tasks.submitByName("mailer", "mail", `named ${n}`),
      await add.send(`sent ${n}`),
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
  expect(warnings).toContainEqual(expect.stringContaining('"publish notes" has no id'));
  expect(await mesh.tasks.effects(task.id, "triage")).toEqual([]);
});

test("an ordinary task publishes in every attempt", async () => {
  const mesh = await meshes.join();
  await mesh.host(Mailer, {
    async mail(mail, { attempt }) {
      await mesh.publish(Notes, mail);
      failIf(attempt === 1);
      return mail;
    },
  });
  await (await mesh.submit(Mailer, "mail", "a")).result();
  expect(await stored(mesh)).toEqual(["a", "a"]);
});

test("follow-ups inside effects are not repeated with their effect, and do not stand in for others", async () => {
  const mesh = await meshes.join();
  await run(mesh, async (n, context) => {
    for (const item of ["a", "b", "c"]) {
      await context.effect("step", async () => {
        await mesh.publish(Notes, item + n);
        failIf(n === 1 && item === "b");
      });
    }
    await mesh.publish(Notes, "a1");
  });
  expect(await stored(mesh)).toEqual(["a1", "b1", "c2", "a1"]);
});

test("what a catch block publishes does not stand in for the result, even through the same function", async () => {
  const mesh = await meshes.join();
  const report = (status: string) => mesh.publish(Notes, status);
  await run(mesh, async (n) => {
    try {
      failIf(n < 3);
      await report("done");
    } catch (error) {
      await report(`failed ${n}`);
      throw error;
    }
  });
  expect(await stored(mesh)).toEqual(["failed 1", "done"]);
});

const stamped = (at: number) => ({ at, date: new Date(at), text: [new Date(at).toISOString()] });

test("changed code recognizes a follow-up whose value differs only in timestamps", async () => {
  const mesh = await meshes.join();
  const now = Date.now();
  await run(mesh, async (n) => {
    if (n > 1) return mesh.publish(Notes, stamped(now + 5_000));
    await mesh.publish(Notes, stamped(now));
    return failIf(true);
  });
  expect(await stored(mesh)).toEqual([stamped(now)]);
});

test("parallel branches keep their own follow-ups when their order and their wording change", async () => {
  const mesh = await meshes.join();
  await run(mesh, async (n) => {
    const first = gate();
    const branch = async (item: string) => {
      await (item === (n === 1 ? "a" : "b") ? sleep(1) : first.opened);
      failIf(n === 1 && item === "b");
      await mesh.publish(Notes, item + n);
      first.open();
    };
    await Promise.all(["a", "b"].map(branch));
  });
  expect(await stored(mesh)).toEqual(["a1", "b2"]);
});

test("a loop that changes its order sends each item once, and ends with each item's own result", async () => {
  const mesh = await meshes.join();
  const mails = await hostMailer(mesh);
  const results = await run(mesh, async (n) => {
    const all = [];
    for (const item of n === 1 ? "ab" : "dcba") {
      await mesh.publish(Notes, item);
      all.push(await (await mesh.submit(Mailer, "mail", item)).result());
    }
    failIf(n === 1);
    return all.join("");
  });
  expect(results).toBe("dcba");
  expect(mails.toSorted().join("")).toBe("abcd");
  expect((await stored(mesh)).map(String).toSorted().join("")).toBe("abcd");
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
      await mesh.publish(Notes, "a");
      if (attempt === 1) late.open();
    },
  });
  await Promise.allSettled([(await mesh.submit(Timed, "sort", null)).result(), late.opened]);
  expect(await stored(mesh)).toEqual(["a"]);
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

test("the key and the output of a forgettable entity stay out of the task's records", async () => {
  const mesh = await meshes.join();
  const Personal = entity("personal", { ...list, forgettable: true });
  await hostList(mesh, Personal);
  const output = await run(mesh, async (n) => {
    const all = await mesh.get(Personal, "secret-key").add(`secret ${n}`);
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
