import { assistant, conversation, listConversations } from "@plexus/assistant";
import { assistantContract, sleep } from "@plexus/core";
import { tool } from "@plexus/llm";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { lastOf, useAssistants } from "../support/assistants.ts";
import { gate } from "../support/mesh.ts";
import { carries, photo } from "../support/photos.ts";
import { start } from "./processes.ts";
import { THIRD_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();
const NOTE = "cannot be shown to you now: ";
const summary = { maxTokens: 1_000_000 };
const lastCall = () => rig.provider.calls.at(-1)!;
const lastPrompt = () => JSON.stringify(lastCall().messages);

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

/** A host of today whose tool `camera` returns its picture only once the host drains, so that the next host continues the turn. */
async function hostUntilPicture(checks = {}) {
  const [shot, called, leaving] = [photo(60_000, "shot.jpg"), gate(), gate()];
  const run = () => (called.open(), leaving.opened.then(() => shot));
  const tools = [tool("camera", { description: "Takes a picture", input: z.object({}), run })];
  const support = assistant("support", { tools, summary, checks });
  const host = await rig.host(support);
  const drain = () => Promise.all([host.drain(), sleep(300).then(() => leaving.open())]);
  return { support, called, drain };
}

describe.skipIf(!hasRelease)("the files of a conversation", { timeout: 120_000 }, () => {
  beforeEach(() => {
    rig.provider.always((request) =>
      lastOf(request) === "camera"
        ? { kind: "reply", toolCalls: [{ name: "camera", input: {} }] }
        : { kind: "reply", text: "I see." },
    );
  });

  test("reach no model if a released host has checked only their stand-ins", async () => {
    const { chat } = await open();
    const { support, called, drain } = await hostUntilPicture({ before: () => true });
    const file = photo();
    await chat.send("camera").accepted;
    await called.opened;
    const turn = chat.send("Look.", { attachments: [file] });
    await turn.accepted;
    await drain();
    await onRelease(() => turn.result, "checks");

    await rig.host(support);
    await chat.send("Again.").result;

    expect(carries(lastCall(), file)).toBe(false);
    expect(lastPrompt()).toContain(`${NOTE}photo.jpg`);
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
