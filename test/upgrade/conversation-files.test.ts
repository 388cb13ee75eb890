import { assistant, conversation, listConversations } from "@plexus/assistant";
import { assistantContract } from "@plexus/core";
import { expect, test } from "vitest";
import { lastOf, useAssistants } from "../support/assistants.ts";
import { carries } from "../support/photos.ts";
import { openStore } from "./support/fixtures.ts";

const rig = useAssistants();
/** Their bytes repeat, so that the fixture is small. */
const files = ["a", "b"].map((name) => ({
  mediaType: "image/jpeg",
  name: `${name}.jpg`,
  data: Buffer.alloc(700_000, `\xFF\xD8\xFF${name}`, "latin1").toString("base64"),
}));

test("files leave a snapshot of 0.3.0 with the next message, and stay readable", async () => {
  rig.provider.always((request) =>
    lastOf(request) === "camera"
      ? { kind: "reply", toolCalls: [{ name: "camera", input: {} }] }
      : { kind: "reply", text: "I see." },
  );
  await openStore(rig.meshes, "0.3.0", "files", async (old) => {
    const host = await old.host("chat-host", rig.provider.url);
    const chat = old.assistant.conversation(await old.join(), "support", "c");
    for (const file of files) await chat.send("Look.", { attachments: [file] }).result;
    await chat.send("camera").result;
    await host.kill("SIGTERM");
  });
  const mesh = await rig.meshes.join();
  const store = mesh.threads(assistantContract("support"));
  const snapshot = async () => Buffer.concat((await store.read("c")).snapshot?.parts ?? []);
  expect((await snapshot()).length).toBeGreaterThan(1_500_000);
  const { conversations } = await listConversations(mesh, "support");
  expect(conversations).toMatchObject([{ title: "Look." }]);

  for (const text of ["Again.", "And again."]) {
    const host = await rig.host(assistant("support", { summary: { maxTokens: 1_000_000 } }));
    await conversation(mesh, "support", "c").send(text).result;
    await host.drain();

    const call = rig.provider.calls.at(-1)!;
    expect(files.every((file) => carries(call, file))).toBe(true);
    expect(JSON.stringify(call.body).match(/data:image\/jpeg/g)).toHaveLength(3);
    expect((await snapshot()).length).toBeLessThan(10_000);
  }
});
