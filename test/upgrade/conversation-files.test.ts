import { assistant, conversation, listConversations } from "@plexus/assistant";
import { assistantContract } from "@plexus/core";
import { beforeEach, describe, expect, test } from "vitest";
import { lastOf, useAssistants } from "../support/assistants.ts";
import { carries, photo } from "../support/photos.ts";
import { start } from "./processes.ts";
import { THIRD_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();
const summary = { maxTokens: 1_000_000 };
const lastCall = () => rig.provider.calls.at(-1)!;

/** Runs `work` while a host of the release serves the assistant. */
async function onRelease(work: () => Promise<unknown>, ...args: string[]): Promise<void> {
  await using old = start(rig.meshes, THIRD_RELEASE, "chat-host", rig.provider.url, ...args);
  await old.waitForLine("ready", 60_000);
  await work();
  process.kill(old.pid, "SIGTERM");
  await old.exited;
}

async function open() {
  const mesh = await rig.meshes.join();
  const store = mesh.threads(assistantContract("support"));
  const snapshot = async () => Buffer.concat((await store.read("c")).snapshot?.parts ?? []);
  return { mesh, chat: conversation(mesh, "support", "c"), snapshot };
}

describe.skipIf(!hasRelease)("the files of a conversation", { timeout: 120_000 }, () => {
  beforeEach(() => {
    rig.provider.always((request) =>
      lastOf(request) === "camera"
        ? { kind: "reply", toolCalls: [{ name: "camera", input: {} }] }
        : { kind: "reply", text: "I see." },
    );
  });

  test("leave the snapshot of a released host with the next message, and stay readable", async () => {
    const { mesh, chat, snapshot } = await open();
    // A larger message would be announced first, which a host of 0.3.0 refuses.
    const files = ["a", "b"].map((name) => photo(700_000, `${name}.jpg`));
    await onRelease(async () => {
      for (const file of files) await chat.send("Look.", { attachments: [file] }).result;
      await chat.send("camera").result;
    });
    expect((await snapshot()).length).toBeGreaterThan(1_500_000);
    expect((await listConversations(mesh, "support")).conversations).toMatchObject([
      { title: "Look." },
    ]);

    for (const text of ["Again.", "And again."]) {
      const host = await rig.host(assistant("support", { summary }));
      await chat.send(text).result;
      await host.drain();

      expect(files.every((file) => carries(lastCall(), file))).toBe(true);
      expect(JSON.stringify(lastCall().body).match(/data:image\/jpeg/g)).toHaveLength(3);
      expect((await snapshot()).length).toBeLessThan(10_000);
    }
  });
});
