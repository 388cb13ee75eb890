import type {
  LanguageModelV4Content,
  LanguageModelV4StreamPart as StreamPart,
} from "@ai-sdk/provider";
import {
  assistant,
  conversation,
  customerConversation,
  type AssistantOptions,
} from "@plexus/assistant";
import { dynamicTool, tool } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { expect, it } from "vitest";
import { z } from "zod";
import { until, useAssistants } from "../../support/assistants.ts";
import { gate } from "../../support/mesh.ts";
import { comparable, pageOf, partsOfStreamText, type Part } from "../../support/ui-parts.ts";

const rig = useAssistants();
const WAIT = { timeout: 20_000 };
const ADA = { user: "ada" };
const show = { reasoning: true };
const providerMetadata = { test: { signature: "SIGNATURE" } };

/** A promise in a script holds the stream back until it resolves. */
type Script = (StreamPart | Promise<unknown>)[];

const text = (id: string, delta: string): Script => [
  { type: "text-start", id },
  { type: "text-delta", id, delta },
  { type: "text-end", id },
];
const thought = (delta: string): Script => [
  { type: "reasoning-start", id: "r" },
  { type: "reasoning-delta", id: "r", delta },
  { type: "reasoning-end", id: "r", providerMetadata },
];
const begins = (id: string, toolName: string): Script => [
  { type: "tool-input-start", id, toolName },
  { type: "tool-input-delta", id, delta: '{"city":"Ro' },
];
const ends = (id: string, toolName: string): Script => [
  { type: "tool-input-delta", id, delta: 'me"}' },
  { type: "tool-call", toolCallId: id, toolName, input: '{"city":"Rome"}', providerMetadata },
];
const source: StreamPart = {
  type: "source",
  sourceType: "url",
  id: "s",
  url: "https://news.example/",
  title: "News",
};

const END = {
  finishReason: { unified: "stop", raw: "stop" },
  usage: {
    inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
    outputTokens: { total: 1, text: 1, reasoning: 0 },
  },
} as const;

function scripted(...scripts: Script[]) {
  async function* play(script: Script): AsyncGenerator<StreamPart> {
    for (const item of script) {
      if (item instanceof Promise) await item;
      else yield item;
    }
    yield { type: "finish", ...END };
  }
  return new MockLanguageModelV4({
    doStream: async () => ({
      stream: ReadableStream.from<StreamPart>(play(scripts.shift()!)),
    }),
  });
}

const inputSchema = z.object({ city: z.string() });
const tools = {
  weather: tool({ title: "Weather", metadata: { icon: "sun" }, inputSchema, execute: () => "dry" }),
  map: dynamicTool({ inputSchema, execute: () => ({ zoom: 3 }) }),
  search: {
    type: "provider",
    id: "test.search",
    args: {},
    isProviderExecuted: true,
    inputSchema,
    outputSchema: z.unknown(),
  } as const,
};

async function open(options: AssistantOptions) {
  const { mesh } = await rig.host(
    assistant("shop", { tools, ...options, show: { outputs: true, ...options.show } }),
  );
  return { mesh, page: pageOf(mesh, "shop"), chat: conversation(mesh, "shop", "c", ADA) };
}

const outline = (parts: Part[]) => parts.map((one) => one["text"] ?? one["type"]);

const everyKind = (pause: Promise<unknown>): Script[] => [
  [
    ...thought("Rome, then."),
    ...text("a", "I will search."),
    {
      type: "tool-call",
      toolCallId: "p",
      toolName: "search",
      input: '{"city":"Rome"}',
      providerExecuted: true,
    },
    { type: "tool-result", toolCallId: "p", toolName: "search", result: ["news"] },
    { type: "text-start", id: "b" },
    source,
    { type: "text-delta", id: "b", delta: "It is warm 🌞." },
    { type: "text-end", id: "b", citations: [{ source, startIndex: 0, endIndex: 2 }] },
    { type: "file", mediaType: "image/png", data: { type: "data", data: new Uint8Array(60_000) } },
    ...begins("w", "weather"),
    pause,
    ...begins("m", "map"),
    ...ends("m", "map"),
    ...ends("w", "weather"),
  ],
  [
    { type: "reasoning-file", mediaType: "image/png", data: { type: "data", data: "AAAA" } },
    { type: "source", sourceType: "document", id: "d", mediaType: "text/plain", title: "Notes" },
    ...text("a", "Dry."),
    ...thought("Done."),
    ...text("b", "Enjoy."),
  ],
];

it.each(["its own assistant", "an assistant that it was handed to"])(
  "a page gets every kind of part from %s as from streamText: live, when it comes late, and after a reload",
  async (who) => {
    const expected = comparable(
      await partsOfStreamText(scripted(...everyKind(Promise.resolve())), tools),
    );
    const pause = gate();
    const own = {
      model: scripted(...everyKind(pause.opened)),
      tools,
      show: { ...show, outputs: true },
    };
    const isHanded = who.includes("handed");
    if (isHanded) await rig.host(assistant("travel", own));
    rig.provider.next({
      kind: "reply",
      text: "",
      toolCalls: [{ name: "transfer_to_travel", input: {} }],
    });
    const { page, chat } = await open(
      isHanded ? { handoffs: [{ assistant: "travel" }], show } : own,
    );
    const mine = (parts: Part[]) => comparable(parts).slice(isHanded ? 2 : 0);
    const writing = {
      type: "tool-weather",
      title: "Weather",
      state: "input-streaming",
      input: { city: "Ro" },
    };
    const soFar = [...expected.slice(0, 7), expect.objectContaining(writing)];

    const live = page.send();
    await expect.poll(() => mine(live.parts), WAIT).toEqual(soFar);
    const late = page.resume();
    await expect.poll(() => mine(late.parts), WAIT).toEqual(soFar);
    const plain = until(chat.follow(), ({ type }) => type === "turn-end");
    pause.open();
    for (const parts of [await live.done, await late.done, await page.reload()])
      expect(mine(parts)).toEqual(expected);
    expect(JSON.stringify([live.chunks, await page.reload()])).not.toMatch(/reset-step|SIGNATURE/);
    expect((await plain).filter(({ type }) => type === "part" || type === "retract")).toEqual([]);
  },
);

it("shows customers no reasoning by default, and no sources if the assistant hides them", async () => {
  const pause = gate();
  const { mesh, page } = await open({
    model: scripted(...everyKind(pause.opened)),
    show: { sources: false },
  });
  const live = page.send();
  await expect.poll(() => outline(live.parts), WAIT).toContain("tool-weather");
  pause.open();
  await live.done;
  const { events } = await customerConversation(mesh, "shop", "c", ADA).history();
  const seen = JSON.stringify([live.chunks, await page.reload(), events]);
  expect(seen).toContain("Enjoy.");
  expect(seen).not.toMatch(/Rome, then|reasoning|SIGNATURE|news\.example|Notes|reset-step/);
});

it("takes back the parts of an attempt that breaks off, also from a reader that resumes", async () => {
  const pause = gate();
  const broken: Script = [
    ...thought("First."),
    ...begins("w", "weather"),
    pause.opened,
    { type: "error", error: { message: "overloaded", type: "overloaded_error" } },
  ];
  const { page, chat } = await open({
    model: scripted(broken, [...thought("Second."), ...text("a", "Dry.")]),
    show,
  });
  const live = page.send();
  await expect
    .poll(() => outline(live.parts), WAIT)
    .toEqual(["step-start", "First.", "tool-weather"]);
  const seen = await until(chat.withParts().follow(), ({ type }) => type === "part");
  pause.open();
  expect(outline(await live.done)).toEqual(["step-start", "Second.", "Dry."]);
  const rest = await Array.fromAsync(
    chat.withParts().follow({ after: seen.at(-1)!.position, untilIdle: true }),
  );
  expect(rest.map(({ type }) => type)).toEqual(["retract", "reply", "turn-end"]);
});

it("keeps the reasoning and the sources of a stopped reply, and drops its unfinished call", async () => {
  const script = [...thought("Hm."), source, ...begins("w", "weather"), gate().opened];
  const { page, chat } = await open({ model: scripted(script), show });
  const live = page.send();
  await expect.poll(() => outline(live.parts), WAIT).toContain("tool-weather");
  await chat.stop();
  expect(outline(await live.done)).toEqual(["step-start", "Hm.", "source-url"]);
  expect(comparable(await page.reload())).toEqual(comparable(live.parts));
});

it("resets no step for a call that was not streamed, since older pages cannot", async () => {
  const pause = gate();
  const first = [
    ...begins("u", "unknown"),
    ...ends("u", "unknown"),
    ...text("a", "So."),
    pause.opened,
  ];
  const { page } = await open({ model: scripted(first, text("a", "Sorry.")) });
  const live = page.send();
  await expect.poll(() => outline(live.parts), WAIT).toContain("So.");
  pause.open();
  expect(outline(await live.done)).toContain("tool-unknown");
  expect(live.chunks).not.toContainEqual({ type: "reset-step" });
});

const after = ({ text: said }: { text: string }) => ({ rewrite: said.replace("warm", "mild") });

it("gives readers only the text that `after` checks have read", async () => {
  const content = [
    { type: "reasoning", text: "Is it warm?" },
    { type: "text", text: "It is " },
    source,
    { type: "file", mediaType: "image/png", data: { type: "data", data: "AAAA" } },
    { type: "text", text: "warm." },
  ] as LanguageModelV4Content[];
  const model = new MockLanguageModelV4({ doGenerate: { content, ...END, warnings: [] } });
  const { page, chat } = await open({ model, show, checks: { after } });
  expect(outline(await page.send().done)).toEqual(["step-start", "It is mild."]);
  expect(JSON.stringify(await chat.history())).not.toMatch(/warm|news|image\/png/);
});

it("takes a generated file for an answer, and removes it when the answer is regenerated", async () => {
  const file: StreamPart = {
    type: "file",
    mediaType: "image/png",
    data: { type: "data", data: "AAAA" },
  };
  const { page, chat } = await open({ model: scripted([file], text("a", "No picture.")) });
  expect((await page.send().done)[1]).toEqual({
    type: "file",
    mediaType: "image/png",
    url: "data:image/png;base64,AAAA",
  });
  await chat.regenerate().result;
  expect(JSON.stringify(await page.messages())).not.toContain("AAAA");
});
