import { assistant, conversation, type ConversationEvent } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../support/assistants.ts";
import { startHost } from "./support/processes.ts";

const rig = useAssistants();
const calling = (name: string, input: unknown) =>
  ({ kind: "reply", toolCalls: [{ id: `call-${name}`, name, input }] }) as const;
const ask = calling("ask_support", { message: "Read it." });
const showing = (text: string) => (event: ConversationEvent) =>
  event.type === "progress" && JSON.stringify(event.value).includes(text);

const host = (program: string, ...args: string[]) =>
  startHost(rig.meshes, program, rig.provider.url, ...args);

it("a colleague's progress goes on after the caller's host is killed, and its tool runs once", async () => {
  const [killed, finish] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let runs = 0;
  const read = tool("read", {
    description: "Reads",
    input: z.object({}),
    timeout: "2m",
    show: true,
    async *run() {
      runs++;
      yield "first page";
      await killed.promise;
      yield "second page";
      await finish.promise;
    },
  });
  const { mesh } = await rig.host(assistant("support", { tools: [read] }));
  await using first = await host("lead-host");
  rig.provider.next(ask, calling("read", {}));
  const turn = conversation(mesh, "lead", "c").send("Ask support.");
  await until(turn, showing("first page"));
  await first.kill("SIGKILL");
  killed.resolve();
  await using _ = await host("lead-host");
  const events = await until(turn, showing("second page"));
  expect(events.at(-1)).toMatchObject({ from: ["support"], value: { tool: "read" } });
  finish.resolve();
  expect([(await turn.result).status, runs]).toEqual(["completed", 1]);
}, 90_000);
