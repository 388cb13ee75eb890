import { conversation } from "@plexus/assistant";
import { expect, it } from "vitest";
import { useAssistants } from "../support/assistants.ts";
import { start, type Build } from "./processes.ts";

const rig = useAssistants();
const pick = { kind: "reply", toolCalls: [{ name: "pick", input: {} }] } as const;

async function host(build: Build, program: string, ...args: string[]) {
  const process = start(rig.meshes, build, program, rig.provider.url, ...args);
  await process.waitForLine("ready", 60_000);
  return process;
}

it("a value becomes the result of its call when the host is killed after taking it", async () => {
  await using first = await host("current", "user-tools-host", "hang");
  rig.provider.next(pick);
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const { questions } = await chat.send("Book.").result;
  const turn = chat.answer(questions[0]!.id, { output: "12A" });
  await turn.accepted;
  await first.kill("SIGKILL");
  await using _ = await host("current", "user-tools-host");
  await turn.result;
  expect(rig.provider.calls).toHaveLength(2);
  expect(rig.provider.calls[1]!.messages.slice(2)).toMatchObject([
    { role: "tool", text: "seat 12A" },
  ]);
}, 90_000);
