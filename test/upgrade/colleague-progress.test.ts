import { assistant, conversation, type ConversationEvent } from "@plexus/assistant";
import { tool } from "@plexus/llm";
import { expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../support/assistants.ts";
import { start, type Build } from "./processes.ts";
import { FIFTH_RELEASE, hasRelease } from "./released-build.ts";

const rig = useAssistants();
const calling = (name: string, input: unknown) =>
  ({ kind: "reply", toolCalls: [{ id: `call-${name}`, name, input }] }) as const;
const ask = calling("ask_support", { message: "Read it." });
const showing = (text: string) => (event: ConversationEvent) =>
  event.type === "progress" && JSON.stringify(event.value).includes(text);

async function host(build: Build, program: string) {
  const process = start(rig.meshes, build, program, rig.provider.url);
  await process.waitForLine("ready", 60_000);
  return process;
}

it("a colleague's progress goes on after the caller's host is killed, and its tool runs once", async () => {
  const [killed, finish] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  let runs = 0;
  const read = tool("read", {
    description: "Reads",
    input: z.object({}),
    timeout: "2m",
    async *run() {
      runs++;
      yield "first page";
      await killed.promise;
      yield "second page";
      await finish.promise;
    },
  });
  const { mesh } = await rig.host(assistant("support", { tools: [read] }));
  await using first = await host("current", "lead-host");
  rig.provider.next(ask, calling("read", {}));
  const turn = conversation(mesh, "lead", "c").send("Ask support.");
  await until(turn, showing("first page"));
  await first.kill("SIGKILL");
  killed.resolve();
  await using _ = await host("current", "lead-host");
  const events = await until(turn, showing("second page"));
  expect(events.at(-1)).toMatchObject({ from: ["support"], value: { tool: "read" } });
  finish.resolve();
  expect([(await turn.result).status, runs]).toEqual(["completed", 1]);
}, 90_000);

it.runIf(hasRelease)(
  "a colleague on a host of the last release has progress too",
  async () => {
    await using hosts = new AsyncDisposableStack();
    hosts.use(await host(FIFTH_RELEASE, "tools-host"));
    hosts.use(await host("current", "lead-host"));
    // The colleague's second reply stalls, so its text stays the newest progress.
    rig.provider.next(ask, calling("free", { text: "a", times: 1 }), {
      kind: "stall",
      afterChunks: 2,
    });
    const chat = conversation(await rig.meshes.join(), "lead", "c");
    const events = await until(chat.send("Ask support."), showing('"text"'));
    expect(events.at(-1)).toMatchObject({ call: "call-ask_support", from: ["support"] });
    await chat.stop();
  },
  300_000,
);
