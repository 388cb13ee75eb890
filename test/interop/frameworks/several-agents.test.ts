import type { EffectKey } from "@plexus/core";
import { hostRecorded, languageModel, type AgentFunction } from "@plexus/frameworks";
import * as aiSdk from "@plexus/frameworks/ai-sdk";
import * as mastra from "@plexus/frameworks/mastra";
import { recordedRun } from "@plexus/frameworks/openai-agents";
import { openModels } from "@plexus/llm";
import type { ModelServer } from "@plexus/testing";
import { generateText } from "ai";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { useModels } from "../../support/models.ts";
import { KINDS, ofAiSdk, ofMastra, ofOpenAi, runnerAt } from "./kinds.ts";
import { resultsIn, steps } from "./steps.ts";

/* How a replay tells the agents of one function apart. */

const meshes = useMeshes();
const models = useModels();
let server: ModelServer;

beforeEach(async () => {
  vi.stubEnv("MASTRA_TELEMETRY_DISABLED", "1");
  server = await models.server();
  server.always(({ body }) => ({
    kind: "reply",
    text: /Order (\w+)/.exec(JSON.stringify(body))![1]!,
  }));
});

/** Runs a function whose first attempt fails at its end, and returns what each attempt has got. */
async function twice(work: AgentFunction<boolean, unknown>): Promise<unknown[]> {
  const results: unknown[] = [];
  const invoke: AgentFunction<string, string> = async (_, run) => {
    if (results.push(await work(results.length > 0, run)) === 1) throw new Error("Not yet.");
    return "";
  };
  const retry = { attempts: 2, first: 1, max: 1 };
  await using hosted = await hostRecorded(await meshes.join(), "desk", invoke, { retry });
  await hosted.run("");
  return results;
}

const plan = () => ({ url: server.url, tools: {} });
const STARTS: Record<string, (prompt: string, key?: EffectKey) => Promise<unknown>> = {
  "an agent of the AI SDK": async (prompt, key) =>
    (await aiSdk.recorded(ofAiSdk(plan()), { key }).generate({ prompt })).text,
  generateText: async (prompt, key) => {
    const { model } = ofAiSdk(plan()).settings;
    return (await generateText(aiSdk.recorded({ model, prompt }, { key }))).text;
  },
  "an agent of OpenAI's SDK": (prompt, key) =>
    recordedRun(ofOpenAi(plan()), prompt, { runner: runnerAt(server.url), key }),
  "an agent of Mastra": async (prompt, key) =>
    (await mastra.recorded(ofMastra(plan()), { key }).generate(prompt)).text,
};

describe.each(Object.entries(STARTS))("%s", (_, ask) => {
  test("runs twice in a row without a key", async () => {
    const results = await twice(async () => [await ask("Order a"), await ask("Order b")]);
    expect([results.join(" "), server.count]).toEqual(["a,b a,b", 2]);
  });

  test("fails in the first attempt if two of its runs overlap without keys", async () => {
    const running = twice(() => Promise.all([ask("Order a"), ask("Order b")]));
    await expect(running).rejects.toThrow(/overlap.*key: \["review", item\.id\]/);
    expect(server.count).toBeLessThan(2);
  });

  test("gets its own records by its key, in whichever order parallel runs begin", async () => {
    const results = await twice((isReplay) =>
      Promise.all(
        (isReplay ? ["b", "a"] : ["a", "b"]).map((id) => ask(`Order ${id}`, ["order", id])),
      ),
    );
    expect([results.join(" "), server.count]).toEqual(["a,b b,a", 2]);
  });
});

test.each(KINDS)("$name runs one sub-agent in parallel tools without keys", async (kind) => {
  const [field] = Object.keys(kind.delegate.input);
  const calls = ["a", "b"].map((id) => ({
    name: kind.delegate.name,
    id,
    input: { [field!]: `Sub ${id}` },
  }));
  server.always((request) => {
    const sent = JSON.stringify(request.body);
    const results = resultsIn(request).map((one) => /Done \w/.exec(one)?.[0]);
    if (sent.includes(`"${kind.delegate.name}"`)) return steps(request, [calls], results.join());
    return { kind: "reply", text: `Done ${sent.match(/(?<=Sub )\w/g)!.at(-1)}` };
  });
  await using hosted = await kind.host(await meshes.join(), { ...plan(), helper: {} });
  expect([await hosted.run("Go."), server.count]).toEqual(["Done a,Done b", 4]);
});

test("identical requests to a group each get a record, even in parallel", async () => {
  server.always(() => ({ kind: "reply", text: `Line ${server.count}` }));
  const deployments = [{ model: "m", baseUrl: server.url }];
  await using llm = await openModels({ groups: { fast: { deployments } } });
  const write = async () =>
    (await generateText({ model: languageModel(llm, "fast"), prompt: "Rain" })).text;
  const [first, second] = await twice(() => Promise.all([write(), write()]));
  expect([second, new Set(first as string[]).size, server.count]).toEqual([first, 2, 2]);
});
