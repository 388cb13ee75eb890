import { assistant, conversation } from "@plexus/assistant";
import { assistantContract } from "@plexus/core";
import { expect, it } from "vitest";
import { useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const support = assistant("support", { summary: { maxTokens: 1_000_000 } });
const LONG = "A long story. ".repeat(1_000);
const FIRST = `The very first message. ${LONG}`;

/** The beginnings of the user's messages that the model has last been given. */
const heard = (): string[] =>
  rig.provider.calls
    .at(-1)!
    .messages.filter(({ role }) => role === "user")
    .map(({ text }) => text.split(".")[0]!);

async function begin(definition = support) {
  rig.provider.always({ kind: "reply", text: "I see." });
  const host = await rig.host(definition);
  const mesh = await rig.meshes.join();
  const chat = conversation(mesh, "support", "c");
  await chat.send(FIRST).result;
  return { host, mesh, chat };
}

it.each([
  ["keeps a long conversation for its next turn", support, false],
  ["reads a forgettable one for each turn", assistant("support", { forgettable: true }), true],
])("a host %s", async (_, definition, reads) => {
  const { chat } = await begin(definition);
  await chat.send("Second.").result;
  const nats = await rig.meshes.nats();
  let largest = 0;
  nats.subscribe("_INBOX.>", {
    callback: (_error, { data }) => void (largest = Math.max(largest, data.length)),
  });
  await nats.flush();

  for (const text of ["Third.", "Fourth."]) await chat.send(text).result;

  await nats.flush();
  expect(largest > LONG.length).toBe(reads);
  expect(heard()).toEqual(["The very first message", "Second", "Third", "Fourth"]);
});

it("a kept conversation stores snapshots from which another host continues", async () => {
  const { host, chat } = await begin();
  const sent = Array.from({ length: 24 }, (_, at) => `Part ${at}`);
  for (const text of sent) await chat.send(`${text}. ${LONG}`).result;
  const { snapshot } = await host.mesh.threads(assistantContract("support")).read("c");
  await host.drain();
  await rig.host(support);

  await chat.send("Last.").result;

  expect(snapshot).toBeDefined();
  expect(heard()).toEqual(["The very first message", ...sent, "Last"]);
});

it("a host that gets a conversation back knows the turns of the host in between", async () => {
  const { chat } = await begin();
  const other = await rig.host(support, { weight: 100 }, { name: "other" });
  const sent = ["The very first message"];
  const nats = await rig.meshes.nats();
  let moved = false;
  nats.subscribe(`${rig.meshes.name}.evt.>`, {
    callback: (_, message) => void (moved ||= message.string().includes("other-")),
  });
  await expect
    .poll(async () => {
      await chat.send(sent[sent.push(`Meanwhile ${sent.length}`) - 1]!).result;
      return moved;
    })
    .toBe(true);
  await other.drain();

  await chat.send("Last.").result;

  expect(heard()).toEqual([...sent, "Last"]);
});

it("nothing of a deleted conversation reaches the model", async () => {
  const { chat } = await begin();
  await chat.delete();

  await chat.send("Anew.").result;

  expect(heard()).toEqual(["Anew"]);
});

it("nothing of a pruned conversation reaches the model", async () => {
  const { mesh, chat } = await begin();
  const stored = () => mesh.threads(assistantContract("support")).summary("c");
  expect(await stored()).toBeDefined();
  await expect
    .poll(() => mesh.prune({ conversations: "0s" }).then(stored), { interval: 200 })
    .toBeUndefined();

  await chat.send("Anew.").result;

  expect(heard()).toEqual(["Anew"]);
});
