import { openModels, type Answer } from "@plexus/llm";
import type { ModelServer } from "@plexus/testing";
import { expect, test } from "vitest";
import { deployment, useModels } from "../../support/models.ts";
import { sized } from "../../support/size.ts";
import { contentsOf } from "./contents.ts";
import { DATA_FOLDER, recordedAnswers, seatOf, type RecordedAnswer } from "./data.ts";

const models = useModels();

/** Asks a model layer of its own, since a recorded error may lock the deployment. */
async function replay(server: ModelServer, one: RecordedAnswer): Promise<Answer> {
  const { status, body, model } = one;
  server.always({
    kind: "exact",
    status,
    ...(one.stream ? { events: [body] } : { body: JSON.parse(body) }),
  });
  const deployments = [deployment(server, { ...seatOf(one), model, apiKey: "key-of-the-test" })];
  await using llm = await openModels({ groups: { default: { deployments, attempts: 1 } } });
  if (!one.stream) return await llm.generate("a", "Hello", { wait: 0 });
  const stream = llm.stream("a", "Hello", { wait: 0 });
  const pieces = await Array.fromAsync(stream);
  const answer = await stream.answer;
  expect.soft(pieces.join(""), one.source).toBe(answer.text);
  return answer;
}

/** An answer without text or calls must fail, as an error does. */
function expected(one: RecordedAnswer): object {
  const { text, calls, outputTokens, error } = contentsOf(one);
  const failure = { error: expect.stringContaining(error?.slice(0, 30) ?? "") };
  if (error !== undefined || (text.trim() === "" && calls.length === 0)) return failure;
  const toolCalls = calls.map(({ name, input }) =>
    input === undefined ? { name } : { name, input: JSON.parse(input || "{}") as unknown },
  );
  // Some providers count reasoning apart, and Plexus adds it.
  const counted = expect.toSatisfy((tokens: number) => tokens >= outputTokens);
  return { text, toolCalls, usage: { outputTokens: counted } };
}

test.skipIf(!DATA_FOLDER)(
  "answers that real providers have given arrive with their text, calls, tokens and errors",
  async () => {
    const server = await models.server();
    const all = recordedAnswers().filter(({ stream }, at) => stream || at % sized(10, 1) === 0);
    expect(all).not.toEqual([]);
    for (const one of all) {
      const got = await replay(server, one).catch((error: Error) => ({ error: error.message }));
      expect.soft(got, one.source).toMatchObject(expected(one));
    }
  },
  300_000,
);
