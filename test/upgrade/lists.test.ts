import { assistant, listAllConversations } from "@plexus/assistant";
import type { Mesh } from "@plexus/mesh";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { copyConversation, untilIndexed } from "../support/copied-conversations.ts";
import { upTo } from "../support/mesh.ts";
import { openStore } from "./support/fixtures.ts";

const rig = useAssistants();

it.each(["0.3.0", "0.4.0"] as const)(
  "lists and the inbox have what a host of %s has written, before and after it is indexed",
  async (release) => {
    await openStore(rig.meshes, release, "conversations", async (old) => {
      const host = await old.host("tools-host", rig.provider.url);
      const [mesh, { conversation }] = [await old.join(), old.assistant];
      await conversation(mesh, "support", "plain").send("Hi").result;
      rig.provider.next({
        kind: "reply",
        toolCalls: [{ name: "guarded", input: { text: "a", times: 1 } }],
      });
      await conversation(mesh, "support", "asks", { tenant: "acme" }).send("Hi").result;
      await host.kill("SIGTERM");
    });
    const [mesh, nats] = [await rig.meshes.join(), await rig.meshes.nats()];
    const ids = async (options: object) =>
      (await listAllConversations(mesh, "support", options)).conversations.map(({ id }) => id);
    async function expectListed(completed: number, inbox: Mesh) {
      expect(await ids({ tenant: "acme" })).toEqual(["asks"]);
      expect(await ids({ outcome: "waiting" })).toEqual(["asks"]);
      expect(await ids({ outcome: "completed", limit: 100 })).toHaveLength(completed);
      expect((await inbox.questions.list()).questions).toHaveLength(1);
    }
    await expectListed(2, mesh);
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
