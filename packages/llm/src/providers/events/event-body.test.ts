import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { deployment, useModels } from "../../../../../test/support/models.ts";
import type { Models } from "../../models-api.ts";
import { BUSY_FROM, pauseMs } from "./pace.ts";

const models = useModels();
const WORDS = Array.from({ length: 100 }, (_, at) => `wörd${at}😀`);
const TEXT = WORDS.join(" ");

async function open(settings: object = {}) {
  const server = await models.server({ chunkMs: 5 });
  const deployments = [deployment(server, { timeout: "60s", ...settings })];
  return { server, llm: await models.open({ groups: { default: { deployments, attempts: 1 } } }) };
}

/** Makes this process a busy one, with answers that have begun and go no further. */
async function crowd(): Promise<AsyncDisposable> {
  const { server, llm } = await open();
  server.always({ kind: "stall", afterChunks: 3 });
  const begin = async (_: unknown, at: number) => {
    const pieces = llm.stream("default", `${at} ${TEXT}`)[Symbol.asyncIterator]();
    while ((await pieces.next()).value === "");
    return pieces;
  };
  const streams = await Promise.all(Array.from({ length: 3 * BUSY_FROM }, begin));
  return {
    async [Symbol.asyncDispose]() {
      await Promise.all(streams.map(async (pieces) => pieces.return?.()));
      await expect.poll(() => [pauseMs(), server.open.now]).toEqual([0, 0]);
    },
  };
}

async function read(llm: Models, prompt: string, afterPiece?: (count: number) => unknown) {
  const stream = llm.stream("default", prompt);
  const pieces: string[] = [];
  for await (const piece of stream) {
    if (piece !== "") pieces.push(piece);
    await afterPiece?.(pieces.length);
  }
  const { text, toolCalls, usage } = await stream.answer;
  const calls = toolCalls.map(({ name, input }) => ({ name, input }));
  return { count: pieces.length, said: { read: pieces.join(""), text, calls, usage } };
}

test.each([{}, { provider: "anthropic" }, { provider: "openai", api: "responses" }])(
  "a busy process gets in fewer pieces what an idle one gets: %j",
  async (settings) => {
    const { server, llm } = await open(settings);
    const toolCalls = [{ name: "look", input: { id: 7 } }];
    const usage = { inputTokens: 10, outputTokens: 100 };
    server.always({ kind: "reply", text: TEXT, reasoning: "Let me see.", toolCalls, usage });
    const idle = await read(llm, "idle");
    await using _ = await crowd();

    const [busy, halting] = await Promise.all([
      read(llm, "busy"),
      read(llm, "halting", (count) => count % 3 === 0 && sleep(70)),
    ]);

    expect(idle).toMatchObject({ count: WORDS.length, said: { read: TEXT, calls: toolCalls } });
    expect([busy.said, halting.said]).toEqual([idle.said, idle.said]);
    expect(busy.count).toBeLessThan(idle.count);
  },
);

test.each(["streamError", "reset", "cutShort"] as const)(
  "a gathered stream that ends with %s fails, and is counted no longer",
  async (kind) => {
    const { server, llm } = await open();
    server.always({ kind, afterChunks: 60 });
    await using _ = await crowd();
    const before = pauseMs();

    await expect(read(llm, TEXT)).rejects.toMatchObject({ code: "MODEL_FAILED", retryable: true });

    await expect.poll(pauseMs).toBe(before);
  },
);

test("a gathered stream that its reader leaves is closed at the provider", async () => {
  const { server, llm } = await open();
  server.always({ kind: "stall", afterChunks: 60 });
  await using _ = await crowd();

  let text = "";
  for await (const piece of llm.stream("default", TEXT))
    if ((text += piece).includes(WORDS[40]!)) break;

  await expect.poll(() => server.open.now).toBe(0);
});
