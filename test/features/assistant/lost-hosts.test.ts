import { join } from "node:path";
import { conversation, type ConversationEvent } from "@plexus/assistant";
import { spawnNode } from "@plexus/testing";
import { expect, it } from "vitest";
import { shown, useAssistants } from "../../support/assistants.ts";

const rig = useAssistants();
const program = join(import.meta.dirname, "..", "..", "e2e", "fixtures", "assistant-host.ts");

async function startHost() {
  const { broker, name } = rig.meshes;
  const host = spawnNode(program, { args: [broker.url, name, rig.provider.url] });
  await host.waitForLine(/serving/);
  return host;
}

/** The events of a stream so far, and its end. */
function reading(events: AsyncIterable<ConversationEvent>) {
  const read: ConversationEvent[] = [];
  const done = (async () => {
    for await (const event of events) read.push(event);
  })();
  return { read, done };
}

it("continues an answer whose host is killed: no piece twice, no tool twice, no message lost", async () => {
  await using first = await startHost();
  const payment = { kind: "reply", text: "", toolCalls: [{ name: "pay", input: {} }] } as const;
  rig.provider.next(payment, { kind: "stall", afterChunks: 3 }, { kind: "stall", afterChunks: 3 });
  const mesh = await rig.meshes.join();
  const [same, other] = [conversation(mesh, "support", "a"), conversation(mesh, "support", "b")];
  const continued = reading(same.send("Pay."));
  await expect.poll(() => shown(continued.read), { timeout: 60_000 }).toHaveLength(1);
  const retracted = reading(other.send("Differ."));
  await expect.poll(() => shown(retracted.read)).toHaveLength(1);
  const waiting = other.send("And then?");
  await waiting.accepted;

  await first.kill("SIGKILL");
  rig.provider.always(({ messages }) =>
    messages[0]!.text === "Pay." ? undefined : { kind: "reply", text: "Something else." },
  );
  await using second = await startHost();
  await Promise.all([continued.done, retracted.done]);

  expect(continued.read.map(({ type }) => type)).not.toContain("retract");
  expect(shown(continued.read)).toEqual([
    continued.read.findLast((one) => one.type === "turn-end")!.text,
  ]);
  expect(retracted.read.map(({ type }) => type)).toContain("retract");
  expect(shown(retracted.read)).toEqual(["Something else."]);
  expect((await waiting.result).status).toBe("completed");
  // The call of the tool, two answers that were cut off and made again, and the answer that waited.
  expect(rig.provider.count).toBe(6);
  await second.kill("SIGTERM");
  const lines = await Promise.all([first, second].map((host) => Array.fromAsync(host.lines())));
  expect(lines.map((all) => all.filter((line) => line === "paying").length)).toEqual([1, 0]);
});
