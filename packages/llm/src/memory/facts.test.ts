import { describe, expect, test, vi } from "vitest";
import { startEmbeddings } from "../../../../test/support/embeddings.ts";
import { metric, silent, upTo, useMeshes } from "../../../../test/support/mesh.ts";
import { useModels } from "../../../../test/support/models.ts";
import type { DeploymentSpec } from "../providers/families/deployment-spec.ts";
import { memory } from "./contract.ts";
import type { Fact } from "./fact.ts";
import { openMemory } from "./open-memory.ts";

const meshes = useMeshes();
const models = useModels();
const Notes = memory("notes");
const texts = (facts: readonly Fact[]) => facts.map(({ text }) => text);
const groups = (baseUrl: string, more: Partial<DeploymentSpec> = {}) => ({
  embedding: {
    attempts: 1,
    deployments: [{ model: "a", baseUrl, apiKey: "k", price: { input: 1, output: 0 }, ...more }],
  },
});

describe("facts", () => {
  test("reach another connection with source and age, and no other id or tenant", async () => {
    const [one, two] = [
      openMemory(await meshes.join(), Notes),
      openMemory(await meshes.join(), Notes),
    ];
    await one.about("ann", { tenant: "acme" }).remember("Likes tea", { source: "ticket 7" });
    const [found] = await two.about("ann", { tenant: "acme" }).recall("tea");
    expect(found).toMatchObject({ text: "Likes tea", source: "ticket 7", by: "words" });
    expect(found!.at + found!.ageMs).toBeLessThanOrEqual(Date.now());
    for (const other of [two.about("ann"), two.about("ann", { tenant: "b" }), two.about("*")]) {
      expect(await other.recall("tea")).toEqual([]);
      expect(await other.remove(found!.id)).toBe(false);
      await expect(other.correct(found!.id, "x")).rejects.toThrow("There is no fact");
    }
    for (const id of ["acme/ann", "", undefined]) expect(() => two.about(id!)).toThrow("an id");
    expect(() => two.about("ann", { tenant: undefined! })).toThrow("a tenant");
  });

  test("written at once are neither lost nor doubled, and no process copies the state", async () => {
    const all = await Promise.all(upTo(3).map(() => meshes.join()));
    const writers = all.map((mesh) => openMemory(mesh, Notes).about("ann"));
    await Promise.all(
      writers.flatMap((one, n) => [one.remember(n ? "Same." : "same"), one.remember(`Own ${n}`)]),
    );
    expect(await writers[0]!.list()).toHaveLength(4);
    for (const mesh of all) expect(await metric(mesh, "plexus_state_barriers_total")).toBe(0);
  });

  test("are corrected, replaced and removed, and a full memory refuses the next", async () => {
    const ann = openMemory(await meshes.join(), memory("few", { maxFacts: 2 })).about("ann");
    const { id } = await ann.remember("Lives in Bonn");
    await ann.remember("Plan S", { id: "plan" });
    await ann.remember("Plan L", { id: "plan" });
    await ann.correct(id, "Lives in Kiel");
    expect(await ann.recall("Bonn")).toEqual([]);
    await expect(ann.remember("Third")).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
    await ann.remember("plan l.");
    expect(texts(await ann.list())).toEqual(["plan l.", "Lives in Kiel"]);
    expect(await ann.remove(id)).toBe(true);
    await ann.remember("Third");
    expect(texts(await ann.list())).toEqual(["Third", "plan l."]);
    await expect(ann.remember("x".repeat(1_001))).rejects.toMatchObject({ code: "INVALID_INPUT" });
  });

  test("stay when maxFacts is lowered, and writers at once get no more than it allows", async () => {
    const mesh = await meshes.join();
    const withLimit = (maxFacts: number) =>
      openMemory(mesh, memory("few", { maxFacts })).about("bo");
    const tries = await Promise.allSettled(upTo(6).map((n) => withLimit(4).remember(`Fact ${n}`)));
    const kept = tries.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
    expect(texts(await withLimit(4).list()).toSorted()).toEqual(texts(kept));
    await withLimit(1).correct(kept[0]!.id, "Corrected");
    await expect(withLimit(1).remember("More")).rejects.toThrow("it has 4 facts");
    expect(await withLimit(1).list()).toHaveLength(4);
  });

  test("are reached by forget, and a late retry brings none back", async () => {
    const mesh = await meshes.join();
    const notes = openMemory(mesh, Notes);
    for (const id of ["ann", "bob"]) await notes.about(id).remember("Likes tea");
    expect((await mesh.forget("ann")).outcome).toBe("forgotten");
    expect(await notes.about("ann").recall("tea")).toEqual([]);
    await expect(notes.about("ann").remember("Likes tea")).rejects.toMatchObject({
      code: "FORGOTTEN",
    });
    expect(await notes.about("bob").list()).toHaveLength(1);
  });
});

describe("the search by meaning", () => {
  test("needs no common word, and embeds again, once, after a change of the model", async () => {
    const [mesh, server] = [await meshes.join(), await startEmbeddings()];
    const using = async (more: Partial<DeploymentSpec>) => {
      const llm = await models.open({ groups: groups(server.url, more) });
      return openMemory(mesh, Notes, { llm }).about("ann");
    };
    const first = await using({});
    for (const text of ["Has a puppy", "Got a refund"]) await first.remember(text);
    for (const ann of [await using({ model: "bb" }), await using({ provider: "google" })]) {
      server.texts.length = 0;
      expect(await ann.recall("dog")).toMatchObject([{ text: "Has a puppy", by: "meaning" }]);
      expect(await ann.recall("puppy")).toMatchObject([{ by: "both" }]);
      expect(server.texts).toEqual(["dog", "Got a refund", "Has a puppy", "puppy"]);
    }
  });

  test("leaves it to words while the model fails, says so once, and catches up", async () => {
    const warn = vi.fn<() => void>();
    const [mesh, server] = [await meshes.join(), await startEmbeddings()];
    const llm = await models.open({ groups: groups(server.url) });
    const site = { state: mesh.state.bind(mesh), log: { ...silent, warn } };
    const ann = openMemory(site, Notes, { llm }).about("ann");
    server.fault = { status: 200, body: { data: [] } };
    await ann.remember("Has a puppy");
    expect(await ann.recall("puppy")).toMatchObject([{ by: "words" }]);
    expect(warn).toHaveBeenCalledOnce();
    server.fault = undefined;
    expect(await ann.recall("dog")).toHaveLength(1);
  });

  test("works in the fullest memory, which fits one message", async () => {
    const [mesh, server] = [await meshes.join(), await startEmbeddings(768)];
    const Full = memory("full", { maxFacts: 1_000 });
    const facts = upTo(1_000).map((n) => ({
      id: `${n}`,
      text: `${n === 900 ? "puppy" : n} `.padEnd(195, "x"),
      source: "s",
      at: Date.now(),
    }));
    await mesh.state(Full).set("ann", { facts });
    const llm = await models.open({ groups: groups(server.url, { model: "m".repeat(200) }) });
    const ann = openMemory(mesh, Full, { llm }).about("ann");
    expect(await ann.briefing("my dog")).toMatch(/12 of 1000.*\n.*puppy/);
    await expect(ann.correct("5", "猫".repeat(1_000))).rejects.toThrow("bytes of text");
    expect(await ann.list()).toHaveLength(1_000);
    server.texts.length = 0;
    expect(await ann.recall("dog")).toMatchObject([{ id: "900" }]);
    expect(server.texts).toEqual(["dog"]);
  });
});

test("embeddings are charged, kept to budgets, and trip the breaker", async () => {
  const server = await startEmbeddings();
  const llm = await models.open({
    groups: groups(server.url, { breaker: { minimumCalls: 2 } }),
    budgets: { tenant: { tokens: 1 } },
  });
  const embed = (options = {}) => llm.embed("embedding", ["a", "b"], options);
  expect(await embed()).toMatchObject({ usage: { inputTokens: 20 }, costUsd: 0.000_02 });
  await expect(embed({ tenant: "acme" })).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
  server.fault = { status: 500, body: {} };
  for (const _ of upTo(2)) await embed().catch(() => undefined);
  await expect(embed()).rejects.toMatchObject({ code: "BREAKER_OPEN" });
});
