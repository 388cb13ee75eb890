import { isDeepStrictEqual } from "node:util";
import { createAnthropic } from "@ai-sdk/anthropic";
import { createGoogle } from "@ai-sdk/google";
import { createOpenAI } from "@ai-sdk/openai";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { assistant, conversation, serve } from "@plexus/assistant";
import { openModels } from "@plexus/llm";
import { jsonSchema, tool, type LanguageModel, type ToolSet } from "ai";
import { expect, test } from "vitest";
import { useAssistants } from "../../support/assistants.ts";
import { deployment } from "../../support/models.ts";
import { statesOfAnswer } from "../../support/stored-messages.ts";
import { comparable, pageOf, partsOfStreamText, type Part } from "../../support/ui-parts.ts";
import { contentsOf } from "./contents.ts";
import { DATA_FOLDER, recordedAnswers, seatOf, type RecordedAnswer } from "./data.ts";

const rig = useAssistants();

/** The AI SDK's model for a recording, with the provider's tools that the recordings use. */
function sdkOf({ api, host, model }: RecordedAnswer, baseURL: string): [LanguageModel, object] {
  const settings = { baseURL, apiKey: "key" };
  if (api === "messages") {
    const provider = createAnthropic(settings);
    const { tools } = provider;
    const web = { web_search: tools.webSearch_20250305(), web_fetch: tools.webFetch_20250910() };
    return [
      provider.languageModel(model),
      { ...web, code_execution: tools.codeExecution_20250825() },
    ];
  }
  if (api === "gemini") {
    const provider = createGoogle(settings);
    const { tools } = provider;
    return [provider.languageModel(model), { code_execution: tools.codeExecution({}) }];
  }
  if (api === "responses") {
    const provider = createOpenAI(settings);
    const { tools } = provider;
    const all = {
      web_search: tools.webSearch(),
      file_search: tools.fileSearch({ vectorStoreIds: ["store"] }),
      code_interpreter: tools.codeInterpreter(),
      image_generation: tools.imageGeneration(),
    };
    return [provider.responses(model), all];
  }
  if (host === "api.openai.com") return [createOpenAI(settings).chat(model), {}];
  return [createOpenAICompatible({ name: "other", ...settings })(model), {}];
}

/** The libraries make up the ids of sources and of Gemini's calls, and the stand-in numbers its own answers. */
function withoutRandomIds(parts: Part[], { api }: RecordedAnswer): unknown {
  const isRandom = (key: string) =>
    key === "sourceId" || (key === "toolCallId" && api === "gemini");
  return JSON.parse(
    JSON.stringify(comparable(parts), (key, value: unknown) => {
      if (key === "source") return { ...(value as object), id: undefined };
      return isRandom(key) ? undefined : value;
    }),
  );
}

const EMPTY = { id: "a", role: "assistant", parts: [] };

/** The recordings for which the parts differ. */
const DIFFERENT = [
  "test_groq/test_tool_use_failed_error_streaming_with_text#0", // a garbled tool call: streamText fails, an assistant asks again
  "test_openrouter/test_openrouter_web_search_annotations_stream#0", // streamText has no sources
  "test_snowflake/test_snowflake_model_streaming#0", // no finish reason: streamText fails
  "test_snowflake/test_snowflake_thinking_streaming#0",
];

test.skipIf(!DATA_FOLDER)(
  "a page gets the same parts from streamText, from an assistant and from an import, for streams that real providers have sent",
  async () => {
    const { provider } = rig;
    const streams = recordedAnswers().filter(({ stream }) => stream);
    const sdks = streams.map((one) => {
      const [model, tools] = sdkOf(one, provider.url) as [LanguageModel, ToolSet];
      for (const { name } of contentsOf(one).calls)
        tools[name] = tool({ inputSchema: jsonSchema({ type: "object" }), execute: () => "ok" });
      return { model, tools };
    });
    const groups = streams.map((one, index) => {
      const spec = { ...seatOf(one), model: one.model, id: `model${index}` };
      return [spec.id, { deployments: [deployment(provider, spec)], attempts: 1 }] as const;
    });
    await using llm = await openModels({ groups: Object.fromEntries(groups) });
    const recorded = assistant("recorded", {
      model: ({ id }) => `model${id}`,
      tools: ({ id }) => sdks[Number(id)]!.tools,
      show: { outputs: true, reasoning: true, exceptions: true },
    });
    const mesh = await rig.meshes.join();
    await using _ = await serve(mesh, recorded, { llm });
    const different: string[] = [];
    for (const [index, one] of streams.entries()) {
      const replay = (read: () => Promise<Part[]>) => {
        let step = 0;
        const first = { kind: "exact", status: one.status, events: [one.body] } as const;
        provider.always(() => (step++ === 0 ? first : { kind: "reply", text: "Done." }));
        return read().then(
          (parts) => withoutRandomIds(parts, one),
          () => "fails",
        );
      };
      const { model, tools } = sdks[index]!;
      const expected = await replay(() => partsOfStreamText(model, tools));
      const page = pageOf(mesh, "recorded", String(index));
      const live = await replay(() => page.send().done);
      if (!isDeepStrictEqual(live, expected)) different.push(one.source);
      const shownAfterImport = async (id: string, answer: unknown) => {
        const messages = [{ id: "u", role: "user", parts: [{ type: "text", text: "Hi" }] }, answer];
        const chat = conversation(mesh, "recorded", id, { user: "ada" });
        await chat.import(messages);
        expect.soft(await chat.export(), one.source).toEqual(messages);
        return pageOf(mesh, "recorded", id).reload();
      };
      const imported = await replay(async () =>
        shownAfterImport(`sdk${index}`, (await statesOfAnswer(model, tools)).at(-1) ?? EMPTY),
      );
      expect.soft(imported, one.source).not.toBe("fails");
      expect.soft(expected === "fails" ? expected : imported, one.source).toEqual(expected);
      if (live === "fails") continue;
      const own = await conversation(mesh, "recorded", String(index), { user: "ada" }).export();
      const copied = await shownAfterImport(`own${index}`, own[1] ?? EMPTY);
      expect.soft(withoutRandomIds(copied, one), one.source).toEqual(live);
      expect.soft(withoutRandomIds(await page.reload(), one), one.source).toEqual(live);
    }
    expect(different).toEqual(DIFFERENT.map((name) => expect.stringContaining(name) as string));
  },
  600_000,
);
