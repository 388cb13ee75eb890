import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { expect, test } from "vitest";
import { z } from "zod";
import { deployment, useModels } from "../../../../../test/support/models.ts";
import { tool } from "../../tools/tool.ts";
import { wellFormed } from "./well-formed.ts";

const models = useModels();
const [HEAD, TAIL] = ["ok 🚀".slice(0, -1), "🚀 ok".slice(1)];

test("only the halves change, and a request without any is not copied", () => {
  const whole = { text: "🚀", data: new Uint8Array(1), url: new URL("https://a.example") };
  expect(wellFormed(whole)).toBe(whole);
  const mended = wellFormed({ [TAIL]: [HEAD, 1, null], whole });
  expect(Object.entries(mended)).toEqual([
    ["\uFFFD ok", ["ok \uFFFD", 1, null]],
    ["whole", whole],
  ]);
});

test.each(["openai", "anthropic", "google", "model object"] as const)(
  "%s gets no half of an emoji in a prompt, a description or a tool's result",
  async (provider) => {
    const server = await models.server();
    const sdkModel = createOpenAICompatible({ name: "own", baseURL: server.url })("m");
    const model =
      provider === "model object" ? { model: "m", sdkModel } : deployment(server, { provider });
    const llm = await models.open({ model });
    const read = tool("read", { description: HEAD, input: z.object({}), run: () => TAIL });
    server.next({ kind: "reply", toolCalls: [{ name: "read", input: {} }] }, { kind: "reply" });
    await llm.run("a", { system: TAIL, prompt: HEAD, tools: [read] });
    await llm.stream("a", HEAD).answer;
    const sent = server.calls.map(({ body }) => JSON.stringify(body));
    expect(sent.map((body) => body.match(/\uFFFD/g)?.length)).toEqual([3, 4, 1]);
  },
);
