import { conversation } from "@plexus/assistant";
import { expect, it } from "vitest";
import { until, useAssistants } from "../support/assistants.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const context = { plan: "pro" };
const report = { kind: "reply", toolCalls: [{ id: "call-1", name: "report", input: {} }] } as const;

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("a turn keeps its context, model and tools, and stores a data part once, when its host is killed in a tool", async () => {
  await using first = await host("context-host", "hang");
  rig.provider.next(report);
  const chat = conversation(await rig.meshes.join(), "support", "c");
  const turn = chat.send("Report.", { context });
  await until(turn, ({ type }) => type === "progress");
  await first.kill("SIGKILL");
  await using _ = await host("context-host", "finish");
  await turn.result;
  const { events } = await chat.history();
  expect(events.find(({ type }) => type === "tool-result")).toMatchObject({
    output: "finish for pro",
    written: [{ type: "data-host", id: "call-1-1", data: "finish" }],
  });
  expect(rig.provider.calls.at(-1)!).toMatchObject({ model: "first", tools: ["report"] });
}, 90_000);
