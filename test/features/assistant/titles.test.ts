import { assistant, conversation, serve, type AssistantOptions } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import type { StubBehaviour } from "@plexus/testing";
import { expect, it } from "vitest";
import { lastOf, until, useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();

/** Serves an assistant whose titles come from the model `cheap`, which behaves as `titling` says. */
async function titled(titling: StubBehaviour, options: AssistantOptions = {}) {
  const mesh = await rig.meshes.join();
  const of = (model: string) => ({
    model,
    baseUrl: rig.provider.url,
    price: { input: 1, output: 1 },
  });
  const llm = await openModels({ fleet: mesh, groups: { main: of("main"), cheap: of("cheap") } });
  const support = assistant("support", { model: "main", title: { model: "cheap" }, ...options });
  const served = await serve(mesh, support, { llm });
  rig.provider.always(({ model }) =>
    model === "cheap" ? titling : { kind: "reply", text: "Soon." },
  );
  return {
    chat: conversation(mesh, support, "c", { user: "ada" }),
    asked: () => rig.provider.calls.filter(({ model }) => model === "cheap"),
    /** Resolves when every title that was begun is stored or dropped. */
    drain: () => served.drain(),
    async [Symbol.asyncDispose]() {
      await served.drain();
      await llm[Symbol.asyncDispose]();
    },
  };
}

it("a model writes the title once, and an open reader learns of it", async () => {
  await using host = await titled({ kind: "reply", text: '"A late parcel"\nI hope that helps.' });
  await host.chat.send("Where is my parcel?").result;
  const events = await until(host.chat.follow(), ({ type }) => type === "title");
  expect(events.at(-1)).toMatchObject({ title: "A late parcel", generated: true });
  await host.chat.send("Thanks.").result;
  await host.drain();
  expect(host.asked().map(lastOf)).toEqual(["user: Where is my parcel?\n\nassistant: Soon."]);
});

it("turns do not wait for the title, and a deletion ends its call", async () => {
  await using host = await titled({ kind: "stall" });
  await host.chat.send("Hi").result;
  await expect.poll(() => host.asked().length).toBe(1);
  await host.chat.send("More").result;
  await host.chat.delete();
  await expect.poll(() => rig.provider.abandoned).toBe(1);
});

it("a title never replaces a rename", async () => {
  await using host = await titled({ kind: "reply", text: "The model's", latencyMs: 300 });
  await host.chat.send("Hi").result;
  await host.chat.rename("Mine");
  await host.drain();
  expect([host.asked().length, (await host.chat.details()).title]).toEqual([1, "Mine"]);
});

it("a failed title fails nothing, and is not asked for again", async () => {
  await using host = await titled({ kind: "status", status: 400 });
  await host.chat.send("Hi").result;
  await expect.poll(() => host.asked().length).toBe(1);
  expect(await host.chat.send("More").result).toMatchObject({ status: "completed" });
  await host.drain();
  expect([host.asked().length, (await host.chat.details()).title]).toEqual([1, "Hi"]);
});

it("the model for titles reads only what the checks have let pass", async () => {
  await using host = await titled(
    { kind: "reply", text: "Cards" },
    {
      checks: {
        before: ({ text }) => (text === "Forbidden" ? { block: "No." } : { rewrite: "My card" }),
        after: () => ({ rewrite: "Checked." }),
      },
    },
  );
  await host.chat.send("Forbidden").result;
  await host.chat.send("My card is 4111").result;
  await host.drain();
  expect(host.asked().map(lastOf)).toEqual(["user: My card\n\nassistant: Checked."]);
});

const budget = () => ({ tokens: 500, per: "conversation" }) as const;

it("a title is not asked for if the conversation's budget does not cover it", async () => {
  await using host = await titled({ kind: "reply", text: "Paid" }, { budget, maxTokens: 20 });
  expect(await host.chat.send("Hi").result).toMatchObject({ status: "completed" });
  await host.drain();
  expect(host.asked()).toEqual([]);
});

it("a malformed option is refused", () => {
  for (const options of [
    { title: "anthropic/claude-haiku-4-5" },
    { title: { modle: "cheap" } },
    { title: true, model: () => "main" },
  ])
    expect(() => assistant("support", options as never)).toThrow(/title/);
});
