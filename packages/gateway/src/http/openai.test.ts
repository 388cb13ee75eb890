import Anthropic from "@anthropic-ai/sdk";
import { agent } from "@plexus/core";
import OpenAI, { AuthenticationError, NotFoundError } from "openai";
import { expect, test } from "vitest";
import { z } from "zod";
import { testKey, useGateways } from "../../../../test/support/gateway.ts";

const t = useGateways();
const Parrot = agent("parrot", {
  capabilities: {
    chat: {
      input: z.object({ messages: z.array(z.object({ role: z.string(), content: z.string() })) }),
      stream: z.string(),
      output: z.null(),
    },
    ask: {
      input: z.object({ question: z.string() }),
      output: z.object({ answer: z.string(), cents: z.number() }),
    },
    count: { input: z.string(), output: z.number() },
  },
});
const said = (...texts: string[]) => texts.map((content) => ({ role: "user" as const, content }));

async function start() {
  const runs: unknown[] = [];
  await (
    await t.join()
  ).host(Parrot, {
    async *chat({ messages }) {
      runs.push(messages);
      for (const { role, content } of messages) {
        if (content === "fail") throw new Error("lost for words");
        yield `${role}: ${content};`;
      }
      return null;
    },
    ask: ({ question }) => ({ answer: `${question}!`, cents: 1 }),
    count: ({ length }) => length,
  });
  const { key, entry } = testKey("chat");
  const { url } = await t.gateway({ callers: { keys: [entry] } });
  return {
    runs,
    client: new OpenAI({ baseURL: `${url}/v1`, apiKey: key }),
    claude: new Anthropic({ baseURL: url, apiKey: key }).messages,
  };
}

test("OpenAI's client lists the agents that talk, and gets the same answer with and without a stream", async () => {
  const { models, chat } = (await start()).client;
  expect((await models.list()).data.map(({ id }) => id)).toEqual(["parrot", "parrot.ask"]);
  expect((await models.retrieve("parrot.chat")).id).toBe("parrot");
  const messages: OpenAI.ChatCompletionMessageParam[] = [
    { role: "developer", content: [{ type: "text", text: "a" }] },
    ...said("b"),
  ];
  for (const [model, pieces] of Object.entries({
    parrot: ["system: a;", "user: b;"],
    "parrot.ask": ["b!"],
  })) {
    const whole = {
      choices: [
        { message: { role: "assistant", content: pieces.join("") }, finish_reason: "stop" },
      ],
    };
    expect(await chat.completions.create({ model, messages, temperature: 0 })).toMatchObject(whole);
    const heard: string[] = [];
    const stream = chat.completions
      .stream({ model, messages })
      .on("content", (piece) => void heard.push(piece));
    expect(await stream.finalChatCompletion()).toMatchObject(whole);
    expect(heard).toEqual(pieces);
  }
});

test("it understands the errors, and does not repeat a call that has failed", async () => {
  const { client, runs } = await start();
  const { completions } = client.chat;
  const failing = { model: "parrot", messages: said("a", "fail") };
  await expect(completions.create(failing)).rejects.toMatchObject({
    status: 500,
    code: "AGENT_FAILED",
  });
  expect(runs).toHaveLength(1);
  await expect(
    Array.fromAsync(await completions.create({ ...failing, stream: true })),
  ).rejects.toThrow("The handler threw an error of its own");
  await expect(
    completions.create({ ...failing, model: "parrot.count", stream: true }),
  ).rejects.toThrow(NotFoundError);
  await expect(completions.create({ ...failing, n: 2 })).rejects.toThrow(
    "400 body.n: an agent gives one answer",
  );
  await expect(client.withOptions({ apiKey: "wrong" }).models.list()).rejects.toThrow(
    AuthenticationError,
  );
});

test("an agent answers the Responses API and Anthropic's messages, and refuses what it cannot obey", async () => {
  const { client, claude } = await start();
  const { responses } = client;
  const input = { model: "parrot", instructions: "a", input: "b", temperature: 0 };
  const asked = { model: "parrot", system: "a", messages: said("b"), max_tokens: 9 };
  const text = "system: a;user: b;";
  expect((await responses.create(input)).output_text).toBe(text);
  expect((await responses.stream(input).finalResponse()).output_text).toBe(text);
  expect((await claude.create(asked)).content).toEqual([{ type: "text", text }]);
  expect(await claude.stream(asked).finalText()).toBe(text);
  await expect(claude.stream({ ...asked, messages: said("a", "fail") }).done()).rejects.toThrow(
    "The handler threw an error of its own",
  );
  await expect(
    responses.create({ ...input, text: { format: { type: "json_object" } } }),
  ).rejects.toMatchObject({ status: 400, param: "text.format" });
  const image = { type: "image", source: { type: "url", url: "https://files.invalid/a" } } as const;
  await expect(
    claude.create({ ...asked, messages: [{ role: "user", content: [image] }] }),
  ).rejects.toThrow("agents take only text");
});
