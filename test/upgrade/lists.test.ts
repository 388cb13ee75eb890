import { assistant, conversation, listAllConversations } from "@plexus/assistant";
import type { Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { copyConversation, untilIndexed } from "../support/copied-conversations.ts";
import { upTo } from "../support/mesh.ts";
import { start } from "./processes.ts";
import { FOURTH_RELEASE, THIRD_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();

it.runIf(hasRelease).each([THIRD_RELEASE, FOURTH_RELEASE] as const)(
  "lists and the inbox have what a host of %s has written, before and after it is indexed",
  async (release) => {
    const [mesh, nats] = [await rig.meshes.join(), await rig.meshes.nats()];
    await using old = start(rig.meshes, release, "tools-host", rig.provider.url);
    await old.waitForLine("ready", 60_000);
    await conversation(mesh, "support", "plain").send("Hi").result;
    rig.provider.next({
      kind: "reply",
      toolCalls: [{ name: "guarded", input: { text: "a", times: 1 } }],
    });
    await conversation(mesh, "support", "asks", { tenant: "acme" }).send("Hi").result;
    const ids = async (options: object) =>
      (await listAllConversations(mesh, "support", options)).conversations.map(({ id }) => id);
    async function expectListed(completed: number, inbox: Mesh) {
      expect(await ids({ tenant: "acme" })).toEqual(["asks"]);
      expect(await ids({ outcome: "waiting" })).toEqual(["asks"]);
      expect(await ids({ outcome: "completed", limit: 100 })).toHaveLength(completed);
      expect((await inbox.questions.list()).questions).toHaveLength(1);
    }
    await expectListed(2, mesh);
    await old.kill("SIGTERM");
    await old.exited;
    const sequence = await copyConversation(
      mesh,
      nats,
      "plain",
      upTo(70).map((n) => ({ id: `c${n}` })),
    );
    await rig.host(assistant("support"));
    await untilIndexed(mesh, nats, sequence);
    await expectListed(72, await rig.meshes.join());
  },
  300_000,
);
