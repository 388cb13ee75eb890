import { DiscardPolicy, jetstreamManager } from "@nats-io/jetstream";
import {
  MeshError,
  agent,
  currentWork,
  deadLetterTopic,
  role,
  topic,
  type DeadLetterEvent,
  type DeadLetterTopic,
} from "@plexus/core";
import { pausedLoops, type Mesh } from "@plexus/mesh";
import { expect, test } from "vitest";
import { z } from "zod";
import { pauseAfter } from "../support/loops.ts";
import { silent, useMeshes } from "../support/mesh.ts";
import { NODE_ON_SOURCES, startProcess } from "../support/processes.ts";
import { startSecured } from "../support/secured.ts";
import { Breakages, Cracks, Kiln } from "./fixtures/kiln.ts";

const meshes = useMeshes();
const PATIENT = { timeout: 20_000 };
const Losses = deadLetterTopic("losses");
const durable = { deadLetterTopic: Losses, retry: { attempts: 1 } };
const Parcels = topic("parcels.{town}", {
  schema: z.object({ town: z.string(), grams: z.number() }),
  durable: true,
});
const Courier = agent("courier", {
  capabilities: {
    carry: { on: Parcels, durable },
    weigh: { input: z.number(), output: z.void(), durable },
  },
});
const Office = agent("office", { capabilities: { note: { on: Losses } } });

function fail(): never {
  throw new MeshError("AGENT_FAILED", "The van is broken.");
}

/** Hosts a listener of the topic, and returns the events that it gets. */
async function hear(mesh: Mesh): Promise<DeadLetterEvent[]> {
  const heard: DeadLetterEvent[] = [];
  await mesh.host(Office, { note: (event) => void heard.push(event) });
  return heard;
}

async function stored({ name }: DeadLetterTopic): Promise<number> {
  const { streams } = await jetstreamManager(await meshes.nats());
  return (await streams.info(`${meshes.name}-evt-${name}`)).state.messages;
}

test("each final failure is one event, also after a retry, and a success is none", async () => {
  const mesh = await meshes.join();
  const heard = await hear(mesh);
  let runs = 0;
  await mesh.host(Courier, { carry: () => ++runs === 3 || fail(), weigh() {} });
  await mesh.publish(Parcels, { town: "ely", grams: 5 }, { id: "p1" });
  await expect.poll(() => heard, PATIENT).toHaveLength(1);
  const task = (await mesh.tasks.deadLetters.list())[0]!.id;
  await expect((await mesh.tasks.deadLetters.retry(task)).result()).rejects.toThrow("The van");
  await (await mesh.tasks.deadLetters.retry(task)).result();
  const event = {
    task,
    agent: "courier",
    capability: "carry",
    event: { id: "p1", key: "ely" },
    error: { code: "AGENT_FAILED", message: "The van is broken." },
  };
  await expect.poll(() => heard, PATIENT).toEqual([event, event]);
  expect(await stored(Losses)).toBe(2);
});

test("work that no handler has seen is reported too", async () => {
  const mesh = await meshes.join();
  const heard = await hear(mesh);
  await mesh.submit(Courier, "weigh", 1, { deadline: 1 });
  await mesh.host(Courier, { carry() {}, weigh() {} });
  await mesh.tasks.submitByName("courier", "weigh", "heavy");
  const Loose = topic("parcels.{town}", { schema: z.object({ town: z.string() }), durable: true });
  await mesh.publish(Loose, { town: "ely" });
  await (await meshes.nats()).request(`${meshes.name}.evt.parcels.rye`, "no envelope");
  const causes = () => heard.map((one) => `${one.capability} ${one.error.code}`).toSorted();
  await expect
    .poll(causes, PATIENT)
    .toEqual([
      "carry BAD_MESSAGE",
      "carry INVALID_INPUT",
      "weigh DEADLINE_EXCEEDED",
      "weigh INVALID_INPUT",
    ]);
});

test("the event is outside the budget and the cascade of the failed work", async () => {
  const [mesh, weighed] = [await meshes.join(), [] as number[]];
  await mesh.host(Courier, {
    carry: (parcel, context) => context.emit(Parcels, parcel),
    weigh: (grams) => void weighed.push(grams),
  });
  await mesh.publish(Parcels, { town: "ely", grams: 5 }, { id: "p1", budget: { calls: 1 } });
  await expect.poll(() => stored(Losses), PATIENT).toBe(1);
  await mesh.tasks.stopCascade("p1");
  const note = { on: { topic: Losses, from: "all" } } as const;
  await mesh.host(agent("office", { capabilities: { note } }), {
    note: ({ error }) =>
      mesh.submit(Courier, "weigh", error.code.length, { key: "k" }).then(() => 1),
  });
  await expect.poll(() => weighed, PATIENT).toEqual(["BUDGET_EXCEEDED".length]);
});

test("the event keeps the task's tenant, and a huge error and input do not stop it", async () => {
  const [mesh, heard] = [await meshes.join(), [] as unknown[]];
  await mesh.host(Office, {
    note: ({ error }) => void heard.push([currentWork().tenant, error.message.length]),
  });
  const quote = { input: z.string(), output: z.void(), durable };
  const Parrot = agent("parrot", { capabilities: { quote } });
  await mesh.host(Parrot, { quote: (text) => Promise.reject(new Error(text)) });
  await mesh.submit(Parrot, "quote", "ha ".repeat(1e6), { tenant: "acme" });
  await expect.poll(() => heard, PATIENT).toEqual([["acme", 300]]);
});

test("a budget on the topic's listener ends a reaction that fails onto the same topic", async () => {
  const mesh = await meshes.join();
  const note = { on: { topic: Losses, budget: { calls: 3 } } };
  await mesh.host(agent("office", { capabilities: { note } }), {
    note: (_, { id }) => mesh.submit(Courier, "weigh", 1, { key: id }).then(() => 1),
  });
  await mesh.host(Courier, { carry() {}, weigh: fail });
  await mesh.submit(Courier, "weigh", 1);
  await expect
    .poll(() => mesh.tasks.deadLetters.list({ agent: "office" }), PATIENT)
    .toMatchObject([{ reason: "BUDGET_EXCEEDED" }]);
  expect(await stored(Losses)).toBe(4);
});

test("listeners that fail onto each other's topics pause as a loop", async () => {
  const mesh = await meshes.join();
  const ping = () => pauseAfter(mesh, 2).then(fail);
  const capabilities = {
    ping: { on: Losses, durable: { ...durable, deadLetterTopic: Cracks } },
    pong: { on: Cracks, durable },
  };
  await mesh.host(agent("office", { capabilities }), { ping, pong: fail });
  await mesh.host(Courier, { carry() {}, weigh: fail });
  await mesh.submit(Courier, "weigh", 1);
  await expect.poll(() => pausedLoops(mesh), PATIENT).toMatchObject([{ returns: 2 }]);
});

test("the event of a task about a person lacks the error's message", async () => {
  const mesh = await meshes.join();
  const heard = await hear(mesh);
  const Clinic = agent("clinic", {
    forgettable: true,
    capabilities: { treat: { input: z.string(), output: z.void(), durable } },
  });
  await mesh.host(Clinic, { treat: fail });
  await mesh.submit(Clinic, "treat", "a cough", { about: "patient-1" });
  await expect.poll(() => heard, PATIENT).toMatchObject([{ error: { code: "AGENT_FAILED" } }]);
  expect(JSON.stringify(heard)).not.toContain("van");
});

test("a host that is killed before or after the event leaves exactly one", async () => {
  const [mesh, { streams }] = [await meshes.join(), await jetstreamManager(await meshes.nats())];
  const script = `${import.meta.dirname}/fixtures/kiln.ts`;
  await using host = startProcess([...NODE_ON_SOURCES, script, meshes.broker.url, meshes.name]);
  await expect.poll(() => host.output.stdout, { timeout: 60_000 }).toContain("ready");
  // The host stops at the first write that a full stream refuses.
  const limit = async (max_bytes: number) => {
    for (const name of ["evt-cracks", "results"])
      await streams.update(`${meshes.name}-${name}`, { max_bytes, discard: DiscardPolicy.New });
  };
  await limit(1);
  const names = ["beforeEvent", "afterEvent", "hang"] as const;
  const tasks = await Promise.all(names.map((name) => mesh.submit(Kiln, name, 1)));
  await expect.poll(() => mesh.tasks.deadLetters.list(), PATIENT).toHaveLength(2);
  await expect.poll(() => stored(Breakages), PATIENT).toBe(1);
  await expect.poll(() => host.output.stdout, PATIENT).toContain("hangs");
  host.child.kill("SIGKILL");
  await host.result;
  expect(await stored(Cracks)).toBe(0);
  await limit(-1);
  const early = mesh.tasks.deadLetters.retry(tasks[1]!.id);
  await expect(early).rejects.toMatchObject({ code: "CONFLICT", retryable: true });

  let runs = 0;
  const succeed = () => void runs++;
  const next = await meshes.join();
  await next.host(Kiln, { beforeEvent: succeed, afterEvent: succeed, hang: succeed });
  const ends = await Promise.allSettled(tasks.map(({ id }) => next.tasks.get(id).result()));
  const cracked = { reason: { code: "AGENT_FAILED", message: "It has cracked." } };
  expect(ends).toMatchObject([cracked, cracked, { reason: { code: "AGENT_LOST" } }]);
  expect([runs, await stored(Cracks), await stored(Breakages)]).toEqual([0, 1, 2]);
}, 120_000);

test("a role that hosts the agent may publish the event, and an outdated one cannot host", async () => {
  const Earlier = agent("courier", {
    capabilities: {
      carry: { on: Parcels },
      weigh: { ...Courier.capabilities.weigh, durable: true },
    },
  });
  await using secured = await startSecured(
    [
      role("courier", { hosts: [Courier] }),
      role("earlier", { hosts: [Earlier] }),
      role("reader", { hosts: [Earlier, Office] }),
      role("office", { hosts: [Office], publishes: [Parcels] }),
    ],
    { log: silent },
  );
  const join = (name: string) => secured.join(name, name);
  const handlers = { carry: fail, weigh() {} };
  for (const outdated of ["earlier", "reader"]) {
    const hosting = (await join(outdated)).host(Courier, handlers);
    await expect(hosting).rejects.toThrow("publishes: [losses]");
  }
  const office = await join("office");
  const heard = await hear(office);
  await (await join("courier")).host(Courier, handlers);
  await office.publish(Parcels, { town: "ely", grams: 5 });
  await expect.poll(() => heard, PATIENT).toMatchObject([{ event: { key: "ely" } }]);
}, 60_000);

test.each([
  ["come back to it", { on: Losses, durable }],
  ["made by deadLetterTopic()", { on: Parcels, durable: { deadLetterTopic: Parcels } }],
  ["made by deadLetterTopic()", { on: Parcels, durable: { deadLetterTopic: "losses" } }],
  ["as in durable: { deadLetterTopic", { on: Parcels, deadLetterTopic: Losses }],
  ["as in durable: { deadLetterTopic", { on: Parcels, durable: { deadLetters: Losses } }],
  ['needs protection: "confidential"', { on: { ...Parcels, protection: "confidential" }, durable }],
])("a mistake in the declaration fails at once: %s (%#)", (text, carry) => {
  expect(() => agent("courier", { capabilities: { carry: carry as never } })).toThrow(text);
});

test("the topic has no parameters and no schema of its own, and may keep events briefly", () => {
  expect(() => deadLetterTopic("losses.{agent}")).toThrow("without parameters");
  expect(() => deadLetterTopic("losses", { schema: z.any() } as never)).toThrow("not schema");
  expect(deadLetterTopic("losses", { durable: { keep: "1h" } }).durable?.dedupeMs).toBe(3_600_000);
});
