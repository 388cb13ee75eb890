import {
  assistant,
  conversation,
  listAllConversations,
  type ListAllOptions,
} from "@plexus/assistant";
import { assistantContract } from "@plexus/core";
import { tool } from "@plexus/llm";
import { expect, it, vi } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { plexus } from "../../support/cli.ts";

const rig = useAssistants();
const refund = tool("refund", {
  description: "Pays",
  input: z.object({}),
  approve: true,
  run() {},
});

it.each([false, true])(
  "staff filter by time, tenant, outcome and feedback without reading a conversation (forgettable: %s)",
  async (forgettable) => {
    const support = assistant("support", { tools: [refund], forgettable });
    const { mesh } = await rig.host(support);
    const chat = (id: string, tenant?: string) =>
      conversation(mesh, support, id, { user: "ada", tenant });
    const { turn } = await chat("liked", "acme").send("Hi").result;
    await chat("liked", "acme").feedback({ turn, rating: "up" });
    await chat("liked", "acme").rename("Greeting");
    await chat("liked", "acme").setMetadata({ order: 7 });
    rig.provider.next({ kind: "status", status: 422 });
    const [failed] = (
      await until(chat("failed").send("Hi"), ({ type }) => type === "turn-end")
    ).slice(-1);
    await chat("failed").feedback({ turn: (failed as { turn: string }).turn, rating: "down" });
    await chat("failed").regenerate().result;
    rig.provider.next({ kind: "reply", toolCalls: [{ name: "refund", input: {} }] });
    await chat("waiting", "globex").send("Refund").result;
    await chat("gone").send("Hi").result;
    await chat("gone").delete();
    rig.provider.next({ kind: "stall", afterChunks: 2 });
    await until(chat("running").send("Hi"), ({ type }) => type === "text");

    const staff = await rig.meshes.join();
    const store = staff.threads(assistantContract("support"));
    const read = vi.spyOn(Object.getPrototypeOf(store) as typeof store, "read");
    const ids = async (options: ListAllOptions) =>
      (await listAllConversations(staff, "support", options)).conversations.map(({ id }) => id);
    const { conversations: all } = await listAllConversations(staff, "support");
    expect(all.map(({ id }) => id)).toEqual(["running", "waiting", "failed", "liked"]);
    expect(all.at(-1)).toEqual({
      id: "liked",
      user: "ada",
      tenant: "acme",
      title: "Greeting",
      metadata: { order: 7 },
      updatedAt: expect.any(Number) as number,
      busy: false,
      questions: 0,
      outcomes: { completed: 1 },
      feedback: { up: 1, down: 0 },
    });
    const at = all[1]!.updatedAt;
    const selections: [ListAllOptions, string[]][] = [
      [{ tenant: "acme" }, ["liked"]],
      [{ outcome: "failed" }, ["failed"]],
      [{ outcome: "waiting" }, ["waiting"]],
      [{ outcome: "running" }, ["running"]],
      [{ outcome: "stopped" }, []],
      [{ feedback: "down" }, ["failed"]],
      [{ feedback: "any" }, ["failed", "liked"]],
      [{ feedback: "none", outcome: "completed" }, ["waiting"]],
      [{ since: at }, ["running", "waiting"]],
      [{ until: at }, ["failed", "liked"]],
    ];
    for (const [options, expected] of selections) expect(await ids(options)).toEqual(expected);
    expect(read).not.toHaveBeenCalled();
    read.mockRestore();
    await chat("running").stop();
    await expect.poll(() => ids({ outcome: "stopped" })).toEqual(["running"]);
  },
);

it("each conversation comes once, even if it is used between two pages", async () => {
  const { mesh } = await rig.host(assistant("support"));
  const say = (id: string) => conversation(mesh, "support", id).send("Hi").result;
  for (const id of ["a", "b", "c", "d", "e"]) await say(id);
  const page = (cursor?: string) => listAllConversations(mesh, "support", { limit: 2, cursor });
  const first = await page();
  for (const id of ["a", "a", "e", "new"]) await say(id);
  const second = await page(first.next);
  const third = await page(second.next);
  const ids = [first, second, third].map(({ conversations }) => conversations.map(({ id }) => id));
  expect([ids, third.next]).toEqual([[["e", "d"], ["c", "b"], ["a"]], undefined]);
});

it("an unknown or malformed filter is refused, and an assistant without conversations has none", async () => {
  const mesh = await rig.meshes.join();
  const list = (options: object) => listAllConversations(mesh, "support", options);
  for (const bad of [
    { user: "ada" },
    { outcome: "sad" },
    { since: new Date(NaN) },
    { limit: 101 },
    { cursor: "x" },
  ])
    await expect(list(bad)).rejects.toMatchObject({ code: "INVALID_INPUT" });
  expect(await list({})).toEqual({ conversations: [] });
});

it("plexus conversations shows titles, filters, and names the next page", async () => {
  const { mesh } = await rig.host(assistant("support"));
  for (const id of ["a", "b", "c"]) {
    const chat = conversation(mesh, "support", id, { tenant: "acme" });
    const { turn } = await chat.send(`About ${id}\u001B[2J`).result;
    if (id !== "c") await chat.feedback({ turn, rating: "down" });
  }
  const where = ["--server", rig.meshes.broker.url, "--mesh", mesh.mesh];
  const args = ["conversations", "support", "--feedback", "down", "--since", "1h", "-n", "1"];
  const { stdout, stderr } = await plexus([...args, ...where]);
  expect(stdout).toMatch(/b +- +acme .* 1 completed +1 down +About b/);
  expect(stdout).not.toContain("\u001B");
  const cursor = /--cursor (\S+)/.exec(stderr)![1]!;
  const rest = await plexus([...args, ...where, "--cursor", cursor, "--json"]);
  expect(JSON.parse(rest.stdout)).toEqual({
    conversations: [expect.objectContaining({ id: "a" })],
  });
});
