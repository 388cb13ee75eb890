import { conversation } from "@plexus/assistant";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const pick = { kind: "reply", toolCalls: [{ name: "pick", input: {} }] } as const;

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("a value becomes the result of its call when the host is killed after taking it", async () => {
  await using first = await host("user-tools-host", "hang");
  rig.provider.next(pick);
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const { questions } = await chat.send("Book.").result;
  const turn = chat.answer(questions[0]!.id, { output: "12A" });
  await turn.accepted;
  await first.kill("SIGKILL");
  await using _ = await host("user-tools-host");
  await turn.result;
  expect(rig.provider.calls).toHaveLength(2);
  expect(rig.provider.calls[1]!.messages.slice(2)).toMatchObject([
    { role: "tool", text: "seat 12A" },
  ]);
}, 90_000);
