import { execFileSync } from "node:child_process";
import { assistant } from "@plexus/assistant";
import { testChat } from "@plexus/assistant/testing";
import { openModels, tool } from "@plexus/llm";
import { scriptedModel } from "@plexus/testing";
import { expect, test } from "vitest";
import { z } from "zod";

test("a test chat runs the assistant's tools and approvals on a script", async () => {
  const booked: unknown[] = [];
  const input = z.object({ room: z.number() });
  const free = tool("free", { description: "Is it free?", input, run: ({ room }) => room < 10 });
  const book = tool("book", {
    description: "Books a room",
    input,
    approve: true,
    run: ({ room }, { conversation }) => booked.push([room, conversation?.user]),
  });
  const hotel = assistant("hotel", {
    model: "no-such-provider/model",
    instructions: ({ user }) => `You serve ${user}.`,
    tools: [free, book],
  });
  const calls = [
    { name: "free", input: { room: 4 } },
    { name: "book", input: { room: 4 } },
    { name: "book", input: { room: 5 } },
  ];
  await using chat = await testChat(hotel, {
    user: "ada",
    script: [{ toolCalls: calls }, "I have asked.", "Booked.", ({ last }) => last],
  });

  const asked = await chat.send("Rooms 4 and 5, please.");
  expect(asked).toMatchObject({ text: "I have asked.", calls, costUsd: 0 });
  expect(asked.unpriced).toBeUndefined();
  expect(asked.results).toEqual([{ name: "free", output: true }]);
  expect(chat.model.requests[0]).toMatchObject({
    system: expect.stringContaining("You serve ada."),
    last: "Rooms 4 and 5, please.",
    tools: ["free", "book"],
  });
  await expect(chat.approve("book")).rejects.toThrow("Waiting for approval: book, book.");
  await expect(chat.approve("free")).rejects.toMatchObject({ code: "NO_QUESTION" });

  const five = asked.questions.find(({ call }) => input.parse(call.input).room === 5)!;
  expect((await chat.approve(five)).results).toEqual([{ name: "book", output: 1 }]);
  expect((await chat.refuse("book", "it is painted")).text).toContain("it is painted");
  expect(booked).toEqual([[5, "ada"]]);

  await expect(chat.send("And 6?")).rejects.toThrow(/script has run out.*request 5.*And 6\?/);
  chat.model.add(() => expect.unreachable("not this one"), "Still here.");
  await expect(chat.send("Hello?")).rejects.toThrow("not this one");
  expect((await chat.send("Hello!")).text).toBe("Still here.");
  expect([chat.model.requests.length, chat.model.remaining]).toEqual([7, 0]);
});

test("a scripted model streams word by word, answers JSON, and costs its price", async () => {
  const usage = { inputTokens: 1_000_000, outputTokens: 500_000 };
  const script = ["One two three.", { json: { stars: 4 }, usage }];
  const model = scriptedModel(script, { price: { input: 1, output: 4 } });
  await using llm = await openModels({ model });

  const pieces = await Array.fromAsync(llm.stream("default", { prompt: "Count." }));
  const answer = await llm.generate("default", { prompt: "Rate." });

  expect(pieces).toEqual(["One ", "two ", "three."]);
  expect(answer).toMatchObject({ text: '{"stars":4}', costUsd: 3 });
  expect(model.requests.map(({ last }) => last)).toEqual(["Count.", "Rate."]);
});

test("a malformed script or option is refused at once", async () => {
  for (const script of ["Hi", [null], [{}], [{ tool: "a" }], [{ toolCalls: ["a"] }]]) {
    expect(() => scriptedModel(script as never)).toThrow(/script is a/);
  }
  const misspelled = testChat(assistant("a"), { scripts: [] } as never);
  await expect(misspelled).rejects.toThrow("Did you mean script?");
});

test("plexus/testing loads neither the mesh, apart from a handler's context, nor the models", () => {
  const entry = new URL("../../../packages/bundle/src/testing.ts", import.meta.url).href;
  const program = `
    import { registerHooks } from "node:module";
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) });
    await import(${JSON.stringify(entry)});`;
  const args = ["--conditions=plexus-source", "--input-type=module", "-e", program];
  const loaded = execFileSync(process.execPath, args, { encoding: "utf8" });
  expect(loaded).toContain("test-chat.ts");
  expect(loaded).not.toMatch(/packages\/(?:llm|workflow)\//);
  expect(
    loaded.match(/(?<=packages\/mesh\/src\/)(?:index\.ts|mesh\.ts|durable\/|data\/).*/g),
  ).toEqual(["durable/entities/command-context.ts"]);
});

test("a test chat spends no step of its script on a title", async () => {
  const chat = await testChat(assistant("hotel", { title: true }), { script: ["Hello.", "Bye."] });
  {
    await using closed = chat;
    await closed.send("Hello.");
  } // a drain waits for titles
  expect(chat.model.remaining).toBe(1);
});
