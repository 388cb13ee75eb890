import { role } from "@plexus/core";
import { memory, openMemory } from "@plexus/llm";
import { startModelServer, type ModelServer } from "@plexus/testing";
import { hostGraph, modelAgent, remoteGraph, sequential } from "@plexus/workflow";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { plexus } from "../support/cli.ts";
import { silent, upTo, useMeshes } from "../support/mesh.ts";
import { deployment, useModels } from "../support/models.ts";
import { startSecured } from "../support/secured.ts";

const models = useModels();
let server: ModelServer;

beforeAll(async () => {
  server = await startModelServer();
  server.always(({ messages, schema }) => {
    const { text } = messages.at(-1)!;
    if (schema) {
      const decisions = text.includes("table 9") ? [{ text: "Takes the ninth", replaces: 0 }] : [];
      return { kind: "reply", json: { summary: "Small talk.", decisions } };
    }
    if (!text.startsWith("I am allergic")) return { kind: "reply", text: "Noted." };
    const input = { text: "Is allergic to peanuts." };
    return { kind: "reply", toolCalls: [{ name: "remember", input }] };
  });
});
afterAll(() => server[Symbol.asyncDispose]());

const open = () => models.open({ groups: { default: { deployments: [deployment(server)] } } });
const lastPrompt = () => JSON.stringify(server.calls.at(-1)!.messages);

describe("on a mesh", () => {
  const meshes = useMeshes();

  test("an agent knows its user in the next thread, and a new host continues from the summary", async () => {
    const [mesh, llm] = [await meshes.join(), await open()];
    const guests = openMemory(mesh, memory("guests"));
    const host = modelAgent(llm, "host", {
      memory: (_, { thread }) => guests.about(thread.split(":")[0]!),
      summary: { maxTokens: 300 },
    });
    const chat = sequential({ agents: { host } }).compile();
    const remote = remoteGraph(mesh, chat);
    const say = (thread: string, text: string) =>
      remote.invoke({ messages: [{ role: "user", text }] }, { thread });
    {
      await using _ = await hostGraph(await meshes.join(), chat);
      await say("ann:1", "I am allergic. I take table 9.");
      await say("bob:1", "Hello");
      expect(lastPrompt()).not.toContain("peanuts");
      await say("ann:2", "Hello");
      expect(lastPrompt()).toMatch(/peanuts.*host, thread ann:1.*under 1 h/);
      for (const n of upTo(6)) await say("ann:1", `${n} `.padEnd(500, "z"));
    }
    await using _ = await hostGraph(await meshes.join(), chat);
    const { output } = await say("ann:1", "Where do I sit?");
    expect(lastPrompt()).toContain("Takes the ninth");
    expect(lastPrompt()).not.toContain("table 9");
    expect(output.messages).toHaveLength(18);
    const asked = server.calls.flatMap(({ schema, messages }) => (schema ? messages[1]!.text : []));
    expect(asked.length).toBeGreaterThan(1);
    expect(asked.filter((text) => text.includes("table 9"))).toHaveLength(1);
  });

  test("a tool loop recalls, corrects and deletes facts, unless it may only read", async () => {
    const [guests, llm] = [
      openMemory(await meshes.join(), memory("guests", { maxFacts: 1 })),
      await open(),
    ];
    const ann = guests.about("ann");
    await ann.remember("Lives in Bonn", { id: "home" });
    const call = async (name: string, input: object, readOnly = false) => {
      server.next({ kind: "reply", toolCalls: [{ name, input }] });
      await llm.run(
        "host",
        { prompt: "Hi", tools: [] },
        { memory: guests.about("ann", { readOnly }) },
      );
      return server.calls.at(-1)!.messages.at(-1)!.text;
    };
    expect(await call("remember", { text: "Has a cat" })).toContain("The memory is full");
    await call("correct_fact", { id: "home", text: "Lives in Kiel" });
    expect(await call("delete_fact", { id: "home" }, true)).toContain("no tool");
    expect(await call("recall", { query: "living" }, true)).toContain("Kiel");
    await call("delete_fact", { id: "home" });
    expect(await ann.list()).toEqual([]);
  });
});

test("under roles, a confidential memory is written, read, refused, and mended by an operator", async () => {
  const Guests = memory("guests", { protection: "confidential" });
  const roles = [
    role("host", { writes: [Guests] }),
    role("reader", { reads: [Guests] }),
    role("operator", { writes: [Guests], operates: ["inspect"] }),
  ];
  await using site = await startSecured(roles, { log: silent });
  const as = async (name: string) =>
    openMemory(await site.join(name, name), Guests).about("ann", { tenant: "acme" });
  const [host, reader] = [await as("host"), await as("reader")];
  const [tea, home] = [await host.remember("Likes tea"), await host.remember("Lives in Bonn")];
  expect(await reader.recall("tea")).toHaveLength(1);
  await expect(reader.remember("More")).rejects.toMatchObject({ code: "UNAUTHORIZED" });

  const env = { PLEXUS_SERVERS: site.url, PLEXUS_CREDS: await site.issue("op", "operator") };
  const run = (...args: string[]) => plexus(["memory", ...args], { env });
  const [listed, misspelt] = await Promise.all([
    run("ls", "guests"),
    run("show", "guest", "ann"),
    run("rm", "guests", "acme/ann", tea.id),
    run("correct", "guests", "acme/ann", home.id, "Lives in Kiel\u001b[2J"),
  ]);
  expect(listed).toMatchObject({ code: 0, stdout: "acme/ann\n" });
  expect(misspelt.stderr).toContain("Did you mean");
  const { stdout } = await run("show", "guests", "acme/ann");
  expect(stdout).toMatch(/operator +Lives in Kiel/);
  expect(stdout).not.toContain("\u001b");
  expect(await reader.list()).toHaveLength(1);
  await site.admin.forget("acme/ann");
  await expect.poll(() => reader.list()).toEqual([]);
});
