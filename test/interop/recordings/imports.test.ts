import { assistant, conversation } from "@plexus/assistant";
import { expect, test } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import { sized } from "../../support/size.ts";
import { DATA_FOLDER, recordedConversations } from "./data.ts";

const rig = useAssistants();

test.skipIf(!DATA_FOLDER)(
  "recorded conversations of GPT-4o are exported as they were imported, also through UIMessages",
  async () => {
    const { mesh } = await rig.host(assistant("airline", {}));
    const recorded = recordedConversations().slice(0, sized(10, Infinity));
    for (const [id, messages] of recorded.entries()) {
      const [chat, copy] = ["a", "b"].map((one) => conversation(mesh, "airline", one + id));
      await chat!.import(messages);
      expect(await chat!.export({ format: "openai" })).toEqual(messages);
      const ui = await chat!.export();
      await copy!.import(ui);
      expect(await copy!.export()).toEqual(ui);
      const anyText = expect.any(String) as string;
      const again = await copy!.export({ format: "openai" });
      expect(again.map(({ role, content }) => [role, content || ""])).toEqual(
        messages.map(({ role, content }) => [role, content || (role === "tool" ? anyText : "")]),
      );
    }
  },
  600_000,
);
