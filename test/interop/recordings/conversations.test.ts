import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { conversation } from "@plexus/assistant";
import { spawnNode, type StubBehaviour, type StubRequest } from "@plexus/testing";
import { expect, onTestFinished, test } from "vitest";
import { shown, useAssistants } from "../../support/assistants.ts";
import { sized } from "../../support/size.ts";
import { DATA_FOLDER, recordedConversations, type RecordedMessage } from "./data.ts";

const rig = useAssistants();
const program = join(import.meta.dirname, "..", "..", "e2e", "fixtures", "airline-host.ts");
const [CONVERSATIONS, KILLS, AT_ONCE] = [sized(10, Infinity), sized(1, 4), sized(4, 16)];

async function startHost() {
  const { broker, name } = rig.meshes;
  const host = spawnNode(program, { args: [broker.url, name, rig.provider.url] });
  onTestFinished(() => host[Symbol.asyncDispose]());
  await host.waitForLine(/serving/, 60_000);
  return host;
}

/** The calls of the message at this index. Each input also says where the tool finds its recorded result. */
function callsOf({ tool_calls: calls }: RecordedMessage, at: number) {
  return (calls ?? []).map(({ id, function: called }, i) => {
    const input = { ...(JSON.parse(called.arguments) as object), resultAt: at + 1 + i };
    return { id, name: called.name, input };
  });
}

/** A message without the ids of its calls: GPT-4o has repeated some, and Plexus replaces those. */
function comparable(message: RecordedMessage, at: number): unknown {
  const { role, content } = message;
  const calls = callsOf(message, at).map(({ name, input }) => [name, input]);
  return [role, content || (role === "tool" ? "(empty)" : ""), calls];
}

/** Gives the recorded reply to the recorded prompt, and refuses any other. */
function answer(recorded: RecordedMessage[][], { body }: StubRequest): StubBehaviour {
  const sent = body["messages"] as RecordedMessage[];
  const messages = recorded[Number.parseInt(sent[0]!.content!)]!;
  const at = sent.findIndex(
    (one, i) => i > 0 && !isDeepStrictEqual(comparable(one, i), comparable(messages[i]!, i)),
  );
  const next = messages[sent.length];
  if (at < 0 && next?.role === "assistant")
    return { kind: "reply", text: next.content ?? "", toolCalls: callsOf(next, sent.length) };
  const message = `Not recorded: ${JSON.stringify(sent.at(at)).slice(0, 200)}`;
  return { kind: "status", status: 400, message };
}

test.skipIf(!DATA_FOLDER)(
  "recorded conversations of GPT-4o pass through an assistant unchanged while its hosts are killed",
  async () => {
    const recorded = recordedConversations().slice(0, CONVERSATIONS);
    const refused: unknown[] = [];
    rig.provider.always((request) => {
      const behavior = answer(recorded, request);
      if (behavior.kind === "status") refused.push(behavior.message);
      return behavior;
    });
    const hosts = await Promise.all([startHost(), startHost()]);
    const mesh = await rig.meshes.join();

    async function talk(id: number): Promise<void> {
      const chat = conversation(mesh, "airline", String(id), { user: `user-${id}` });
      const events = [];
      for (const { role, content } of recorded[id]!)
        if (role === "user") events.push(...(await Array.fromAsync(chat.send(content!))));
      const replies = recorded[id]!.flatMap(
        (one) => (one.role === "assistant" && one.content) || [],
      );
      expect(refused).toEqual([]);
      expect(shown(events), `the streams of conversation ${id}`).toEqual(replies);
      const stored = (await chat.history({ turns: 100 })).events;
      expect(stored.flatMap((one) => (one.type === "reply" && one.text) || [])).toEqual(replies);
    }
    let begun = 0;
    const customers = Array.from({ length: AT_ONCE }, async () => {
      while (begun < recorded.length) await talk(begun++);
    });
    async function kill(): Promise<void> {
      for (let kills = 0; kills < KILLS; kills++) {
        const due = (recorded.length * (kills + 1)) / (KILLS + 1);
        await expect.poll(() => begun, { timeout: 600_000 }).toBeGreaterThanOrEqual(due);
        await hosts[kills]!.kill("SIGKILL");
        hosts.push(await startHost());
      }
    }
    await Promise.all([...customers, kill()]);

    await Promise.all(hosts.slice(KILLS).map((host) => host.kill("SIGKILL")));
    const lines = await Promise.all(hosts.map((host) => Array.fromAsync(host.lines())));
    const runs = lines.flat().filter((line) => line.startsWith("ran "));
    const count = (role: string) => recorded.flat().filter((one) => one.role === role).length;
    // A repeated execution has the key of the first. A kill repeats at most the one step that each customer is waiting for.
    expect(new Set(runs).size).toBe(count("tool"));
    const repeats = runs.length - count("tool") + rig.provider.count - count("assistant");
    expect(repeats).toBeLessThanOrEqual(KILLS * AT_ONCE);
  },
  900_000,
);
