import { anthropic } from "@ai-sdk/anthropic";
import { google } from "@ai-sdk/google";
import { openai } from "@ai-sdk/openai";
import { assistant, conversation, serve, type AssistantOptions } from "@plexus/assistant";
import { openModels, type DeploymentSpec } from "@plexus/llm";
import { tool } from "ai";
import { expect, it, onTestFinished, vi } from "vitest";
import { z } from "zod";
import { useAssistants } from "../../support/assistants.ts";
import { calls, claude, found, says, searches, thinking } from "../../support/claude-search.ts";
import { pageOf } from "../../support/ui-parts.ts";

const rig = useAssistants();
const web_search = anthropic.tools.webSearch_20250305({ maxUses: 2 });
const clock = tool({ inputSchema: z.object({}), execute: () => "noon" });
const CLAUDE = { provider: "anthropic", model: "claude-haiku-4-5" } as const;

/** Serves an assistant whose model falls back to one that speaks chat completions. */
async function open(options: AssistantOptions, first: Partial<DeploymentSpec> = CLAUDE) {
  const mesh = await rig.meshes.join();
  const at = { baseUrl: rig.provider.url, apiKey: "key", model: "other" };
  const main = { deployments: [{ ...at, ...first }], attempts: 1, fallback: ["spare"] };
  const spare = { deployments: [{ ...at, price: { input: 1, output: 1 } }] };
  const llm = await openModels({ fleet: mesh, groups: { main, spare } });
  onTestFinished(() => llm[Symbol.asyncDispose]());
  await serve(mesh, assistant("news", { model: "main", promptCache: false, ...options }), { llm });
  return { mesh, chat: conversation(mesh, "news", "c", { user: "ada" }) };
}

interface Body {
  readonly tools: object[];
  readonly messages: { role: string; content: { type: string }[] }[];
}
const sent = () => rig.provider.calls.at(-1)!.body as unknown as Body;
const blocks = () =>
  sent().messages.map(({ content }) => content.map(({ type }) => type).join(" "));

it("continues a paused search, gives Claude its work back in later steps and turns, and counts the fee", async () => {
  const { mesh, chat } = await open({ tools: { web_search, clock } });
  rig.provider.next(
    claude("pause_turn", thinking("Hm."), searches),
    claude("tool_use", found, says("It rains."), calls("clock")),
    claude("end_turn", says("At noon.")),
  );
  const parts = await pageOf(mesh, "news").send().done;
  expect(parts[1]).toMatchObject({
    type: "tool-web_search",
    state: "output-available",
    input: { query: "rain" },
  });
  const paused = rig.provider.calls[1]!.body as unknown as Body;
  expect(paused.messages.at(-1)!.content).toMatchObject([
    { signature: "SIGNATURE" },
    { id: "srvtoolu_1" },
  ]);
  const { events } = await chat.history();
  expect(events.at(-1)).toMatchObject({
    text: "At noon.",
    costUsd: expect.closeTo(0.01, 3) as number,
  });
  expect(JSON.stringify(events)).not.toContain("SIGNATURE");

  await chat.send("And tomorrow?").result;
  expect(sent().tools[0]).toEqual({ type: "web_search_20250305", name: "web_search", max_uses: 2 });
  const work = "thinking server_tool_use web_search_tool_result text tool_use";
  expect(blocks()).toEqual(["text", work, "tool_result", "text", "text"]);
});

it.each([false, true])(
  "gives a page the results of a search only if shown: %s",
  async (isShown) => {
    const show = { sources: false, outputs: isShown ? ["web_search"] : [] };
    const { mesh } = await open({ tools: { web_search }, show });
    rig.provider.next(claude("end_turn", searches, found, says("It rains.")));
    const page = pageOf(mesh, "news");
    const live = page.send();
    await live.done;
    const got: object[] = [...live.chunks, ...(await page.reload())];
    expect(got.flatMap((one) => ("output" in one ? one.output !== null : []))).toEqual([
      isShown,
      isShown,
    ]);
  },
);

it("leaves out a search that was never finished, and thinking that Claude refuses", async () => {
  const { chat } = await open({ tools: { web_search }, maxSteps: 1 });
  rig.provider.next(claude("pause_turn", says("Wait."), searches));
  await expect(chat.send("Rain?").result).rejects.toMatchObject({ code: "STEP_LIMIT" });
  rig.provider.next(claude("end_turn", thinking("Hm."), searches, found, says("Yes.")));
  await chat.send("Well?").result;
  expect(blocks()).toEqual(["text", "text", "text"]);
  const error = {
    type: "invalid_request_error",
    message: "Invalid `signature` in `thinking` block",
  };
  rig.provider.next({ kind: "exact", status: 400, body: { type: "error", error } });
  await chat.send("Sure?").result;
  expect(blocks()[3]).toBe("server_tool_use web_search_tool_result text");
});

it("gives a fallback of another provider the text, and a provider's local tool as a function", async () => {
  const bash = anthropic.tools.bash_20250124({ execute: async ({ command }) => `ran ${command}` });
  const { mesh, chat } = await open({ tools: { web_search, bash } });
  const warn = vi.spyOn(mesh.log, "warn");
  rig.provider.next(claude("end_turn", searches, found, says("It rains.")));
  await chat.send("Rain?").result;
  expect(sent().tools[1]).toEqual({ type: "bash_20250124", name: "bash" });
  rig.provider.always(({ model, messages }) => {
    if (model !== "other") return { kind: "exact", status: 500, body: {} };
    const toolCalls =
      messages.at(-1)!.role === "user" ? [{ name: "bash", input: { command: "date" } }] : [];
    return { kind: "reply", text: "So.", toolCalls };
  });
  await chat.send("When?").result;
  expect(rig.provider.calls.at(-1)!.tools).toEqual(["bash"]);
  expect(JSON.stringify(sent())).toMatch(/It rains.*ran date/);
  expect(JSON.stringify(sent())).not.toMatch(/srvtoolu|PAGE/);
  const warnings = warn.mock.calls.filter((one) =>
    JSON.stringify(one.at(-1)).includes("the tool web_search"),
  );
  expect(warnings).toHaveLength(1);
});

it.each([
  ["openai", "gpt-4.1", openai.tools.webSearch(), { type: "web_search" }],
  ["google", "gemini-2.5-flash", google.tools.googleSearch({}), { googleSearch: {} }],
] as const)("offers %s its own search", async (provider, model, search, offered) => {
  const { chat } = await open({ tools: { search } }, { provider, model });
  await chat.send("Rain?").result;
  expect(sent().tools).toEqual([offered]);
});

it("passes on a function tool's strict, inputExamples and providerOptions", async () => {
  const providerOptions = { anthropic: { deferLoading: true } };
  const exact = { ...clock, strict: true, inputExamples: [{ input: {} }], providerOptions };
  const { chat } = await open({ tools: { exact } });
  await chat.send("When?").result;
  expect(sent().tools).toMatchObject([{ strict: true, input_examples: [{}], defer_loading: true }]);
});

it.each([
  ["deferLoading", { ...clock, deferLoading: true }],
  ["needsApproval", { ...web_search, needsApproval: true }],
  [
    "requireApproval",
    openai.tools.mcp({
      serverLabel: "a",
      serverUrl: "https://mcp.example",
      requireApproval: "always",
    }),
  ],
])("refuses a tool with %s by that name", (option, one) => {
  expect(() => assistant("news", { tools: { one } })).toThrow(`with ${option}`);
});
