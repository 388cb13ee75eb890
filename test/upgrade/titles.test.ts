import { conversation, listAllConversations } from "@plexus/assistant";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { start, type Build } from "./processes.ts";
import { FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();
const titlings = () => rig.provider.calls.filter(({ model }) => model === "cheap").length;

async function host(build: Build, program: string) {
  const process = start(rig.meshes, build, program, rig.provider.url);
  await process.waitForLine("ready", 60_000);
  return process;
}

it("metadata and feedback outlast a killed host, and its title is not asked for again", async () => {
  await using first = await host("current", "titles-host");
  rig.provider.always(({ model }) => (model === "cheap" ? { kind: "stall" } : undefined));
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const { turn } = await chat.send("Hi").result;
  await chat.setMetadata({ order: 7 });
  await chat.feedback({ turn, rating: "up" });
  await expect.poll(titlings).toBe(1);
  await first.kill("SIGKILL");
  await using second = await host("current", "titles-host");
  await chat.send("More").result;
  await chat.rename("Mine");
  await second.kill("SIGTERM");
  await second.exited;
  expect(titlings()).toBe(1);
  expect(await chat.details()).toEqual({
    title: "Mine",
    metadata: { order: 7 },
    feedback: [{ turn, rating: "up" }],
  });
}, 90_000);

it.runIf(hasRelease)(
  "a host of 0.5.0 continues, renames and deletes conversations with details",
  async () => {
    const mesh = await rig.meshes.join();
    const chatOf = (id: string) => conversation(mesh, "support", id);
    await using current = await host("current", "titles-host");
    for (const id of ["kept", "deleted"]) {
      const { turn } = await chatOf(id).send("Hi").result;
      await chatOf(id).rename("Mine");
      await chatOf(id).setMetadata({ order: 7 });
      await chatOf(id).feedback({ turn, rating: "down" });
      // The long message makes the host store a snapshot with the details.
      await chatOf(id).send("x".repeat(140_000)).result;
    }
    await using _ = await host(FIFTH_RELEASE, "tools-host");
    await current.kill("SIGTERM");
    await current.exited;
    await chatOf("kept").send("More").result;
    await chatOf("kept").rename("Other");
    await chatOf("deleted").delete();
    await chatOf("deleted").send("Anew").result;
    const { conversations } = await listAllConversations(mesh, "support");
    expect(
      conversations.map(({ title, metadata, feedback }) => [title, metadata, feedback.down]),
    ).toEqual([
      ["Anew", undefined, 0],
      ["Other", { order: 7 }, 1],
    ]);
  },
  300_000,
);
