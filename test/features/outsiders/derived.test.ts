// What Plexus derives from a confidential contract, in a mesh that is only signed. The outsider is
// the broker's operator, who reads every stream.
import { assistant, conversation, serve } from "@plexus/assistant";
import { MeshError, agent, entity, journal, role, topic } from "@plexus/core";
import { MODEL_CALLS, memory, openModels } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { scriptedModel, startModelServer } from "@plexus/testing";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { z } from "zod";
import { silent } from "../../support/mesh.ts";
import { deployment } from "../../support/models.ts";
import { startSecured, type SecuredMesh } from "../../support/secured.ts";
import { streamsWith } from "../../support/streams-with.ts";

const SOON = { timeout: 20_000 };
/** A follower pauses nine times before its dead letter, at random, for up to 33 seconds in all. */
const AFTER_PAUSES = { timeout: 60_000 };
const secret = { protection: "confidential" } as const;
const retry = { first: "1ms", max: "1ms" } as const;
const events = { noted: z.string() };
const Charts = journal("charts", { ...secret, events });
const Visits = journal("visits", { ...secret, events });
const Menus = journal("menus", { events });
const Alerts = topic("alerts", { ...secret, schema: z.string(), durable: true });
const Bed = entity("bed", {
  ...secret,
  partitions: 1,
  state: z.string(),
  initial: "",
  events,
  fold: { noted: (_, text) => text },
  commands: { note: { input: z.string(), output: z.null() } },
});
const Doctor = agent("doctor", {
  ...secret,
  capabilities: { see: { input: z.string(), output: z.string(), durable: true } },
});
const Notes = memory("notes");
const nurse = assistant("nurse", {
  ...secret,
  memory: Notes,
  model: scriptedModel([
    ({ last }) => ({ toolCalls: [{ name: "remember", input: { text: last } }] }),
    "Noted",
  ]),
});
const Clinic = role("clinic", {
  hosts: [Bed, Doctor, nurse],
  commands: [Bed],
  submits: [Doctor],
  runs: [nurse],
  publishes: [Alerts],
  subscribes: [Alerts],
  writes: [Charts, Visits, MODEL_CALLS],
  compacts: [Charts],
  follows: [Charts, Visits, Bed].map((source) => ({ source, name: "last" })),
  operates: ["questions"],
  models: true,
});

/** Its state is in upper case, so a search for that finds no event. */
const LAST = {
  name: "last",
  store: "bucket" as const,
  initial: "",
  on: { noted: (_: string, { data }: { data: string }) => data.toUpperCase() },
};

async function projected(mesh: Mesh, source: typeof Charts, data: string) {
  await using last = await mesh.project(source, LAST);
  const { sequence } = await mesh.journal(source).append("ada", { type: "noted", data });
  expect(await last.waitFor(sequence)).toBe(data.toUpperCase());
  return sequence;
}

/** Work that records the text as an effect, and then fails for good with it. */
const failing = async (
  text: string,
  context: { effect: (name: string, run: () => string) => unknown },
) => {
  await context.effect("copy", () => text);
  throw new MeshError("INVALID_INPUT", text);
};
const letterWith = (text: string) =>
  vi.waitFor(async () => {
    expect(JSON.stringify(await site.admin.tasks.deadLetters.list())).toContain(text);
  }, AFTER_PAUSES);

const DERIVED: Record<string, (mesh: Mesh, text: string) => Promise<unknown>> = {
  "a journal's stored projection": (mesh, text) => projected(mesh, Charts, text),
  async "the snapshot of a compaction"(mesh, text) {
    await projected(mesh, Charts, "older");
    const sequence = await projected(mesh, Charts, text);
    await mesh.journal(Charts).compact({ before: { sequence } });
    await using last = await mesh.project(Charts, LAST);
    await last.rebuild();
    expect(last.state).toBe(text);
  },
  async "an entity's stored projection"(mesh, text) {
    await using _ = await mesh.host(Bed, {
      note: (input, context) => (context.emit("noted", input), null),
    });
    await using last = await mesh.project(Bed, LAST);
    await mesh.get(Bed, "7").note(text);
    await expect.poll(() => last.state, SOON).toBe(text);
  },
  async "a follower's effects and dead letter"(mesh, text) {
    await mesh
      .journal(Visits)
      .follow(({ data }, context) => failing(data, context), { name: "last" });
    await mesh.journal(Visits).append("ada", { type: "noted", data: text });
    await letterWith(text);
  },
  async "a subscription's effects and dead letter"(mesh, text) {
    await mesh.subscribe(Alerts, (data, context) => failing(data, context), {
      name: "pager",
      retry,
    });
    await mesh.publish(Alerts, text);
    await letterWith(text);
  },
  async "a task's question, its answer and its result"(mesh, text) {
    await using _ = await mesh.host(Doctor, {
      see: async (input) =>
        (await mesh.questions.ask(input, { key: "see", schema: z.string() })).answer,
    });
    const task = await mesh.submit(Doctor, "see", text);
    const { id } = await vi.waitUntil(async () => (await mesh.questions.list()).questions[0], SOON);
    await mesh.questions.answer(id, text);
    expect(await task.result()).toBe(text);
  },
  async "the models' cache and the log of calls"(mesh, text) {
    await using server = await startModelServer();
    server.always({ kind: "reply", text });
    const groups = { default: { deployments: [deployment(server)] } };
    for (const cache of ["miss", "hit"]) {
      await using llm = await openModels({ fleet: mesh, groups, calls: { content: true } });
      const answer = await llm.generate("default", { prompt: text, temperature: 0 });
      expect(answer).toMatchObject({ text, cache });
    }
  },
  async "an assistant's memory and the index of its conversations"(mesh, text) {
    await serve(mesh, nurse);
    await conversation(mesh, nurse, "c", { user: "ada" }).send(text).result;
    expect(JSON.stringify(await mesh.state(Notes).get("ada"))).toContain(text);
  },
};

let site: SecuredMesh;
let clinic: Mesh;
let operator: string;

beforeAll(async () => {
  site = await startSecured([Clinic], { log: silent });
  clinic = await site.join("clinic", "clinic");
  operator = await site.issue("operator", "admin");
});
afterAll(() => site[Symbol.asyncDispose]());

test.each(Object.keys(DERIVED))("the broker cannot read %s", async (name) => {
  const text = `DIAGNOSIS-${Object.keys(DERIVED).indexOf(name)}`;
  await DERIVED[name]!(clinic, text);
  expect(await streamsWith(text, site.url, operator)).toEqual([]);
});

test("an encrypted projection may begin with no state", async () => {
  await using own = await startSecured([Clinic], { log: silent });
  const mesh = await own.join("clinic", "clinic");
  const on = { noted: (seen: unknown) => typeof seen };
  await using first = await mesh.project(Visits, {
    name: "last",
    store: "bucket",
    initial: undefined as string | undefined,
    on,
  });
  await first.waitFor(
    (await mesh.journal(Visits).append("ada", { type: "noted", data: "a" })).sequence,
  );
  expect(first.state).toBe("undefined");
});

test("a projection and its snapshot that are stored in the clear open, and are then encrypted", async () => {
  const rolesOf = (source: typeof Menus) => [
    role("cook", { writes: [source], follows: [{ source, name: "last" }] }),
  ];
  await using kitchen = await startSecured(rolesOf(Menus), { log: silent });
  const admin = await kitchen.issue("operator", "admin");
  const before = await kitchen.join("before", "cook");
  await projected(before, Menus, "soup");
  const sequence = await projected(before, Menus, "recipe");
  await kitchen.admin.journal(Menus).compact({ before: { sequence } });
  expect(await streamsWith("RECIPE", kitchen.url, admin)).toEqual(["KV_plexus-journals"]);

  const Hidden = journal("menus", { ...secret, events });
  await kitchen.authority.setRoles(rolesOf(Hidden));
  await kitchen.push();
  await using last = await (await kitchen.join("after", "cook")).project(Hidden, LAST);
  expect(last.state).toBe("RECIPE");
  expect(await streamsWith("RECIPE", kitchen.url, admin)).toEqual([]);
  await last.rebuild();
  expect(last.state).toBe("RECIPE");
});
