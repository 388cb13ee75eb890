import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Agent } from "@openai/agents";
import { MeshError, agent } from "@plexus/core";
import { hostRecorded, languageModel, withRecording } from "@plexus/frameworks";
import { hostAgent as hostAiSdk, recorded } from "@plexus/frameworks/ai-sdk";
import { hostAgent as hostMastra } from "@plexus/frameworks/mastra";
import { openModels, type Ask } from "@plexus/llm";
import { Output, generateText, streamText } from "ai";
import { z } from "zod";
import { hostAgent } from "@plexus/frameworks/openai-agents";
import type { Mesh } from "@plexus/mesh";
import { spawnNode, startModelServer, type ModelServer } from "@plexus/testing";
import { diffLines } from "diff";
import {
  afterAll,
  afterEach,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
  vi,
} from "vitest";
import { useMeshes } from "../../support/mesh.ts";
import { KINDS, ofAiSdk, ofOpenAi, runnerAt } from "./kinds.ts";
import { PROGRAMS } from "./programs.ts";
import { resultsIn, steps } from "./steps.ts";

/** What default clients ask. Some read their address when they are loaded, so it is there before. */
const usual = await vi.hoisted(async () => {
  const started = await (await import("@plexus/testing")).startModelServer();
  process.env["OPENAI_BASE_URL"] = started.url;
  process.env["OPENAI_API_KEY"] = "none";
  process.env["OPENAI_AGENTS_DISABLE_TRACING"] = "1";
  process.env["MASTRA_TELEMETRY_DISABLED"] = "1";
  return started;
});
afterAll(() => usual[Symbol.asyncDispose]());

const meshes = useMeshes();
let server: ModelServer;
let ran: string[];

beforeEach(async () => {
  server = await startModelServer();
  ran = [];
});
afterEach(() => server[Symbol.asyncDispose]());

const call = (name: string, order: string, id = `${name}-${order}`) => ({
  name,
  id,
  input: { order },
});
const noting = (name: string) => ({
  run: ({ order }: { order: string }) => (ran.push(`${name} ${order}`), `${name} did ${order}`),
});
const failing = (message: string) => ({
  run: () => Promise.reject(Object.assign(new Error(message), { headers: { key: "heron" } })),
});

const orderOf = ({ body }: { body: object }) => /order (\w\d)\?/.exec(JSON.stringify(body))![1]!;
const linesOf = (order: string) => ["done", "lost", "refunded"].map((end) => `${order} is ${end}`);
const deployment = (model: string, provider: "openai" | "anthropic" = "openai") => ({
  provider,
  model,
  apiKey: "none",
  baseUrl: server.url,
});

async function nextQuestion(mesh: Mesh) {
  const open = async () => (await mesh.questions.list({ state: "open" })).questions;
  await expect.poll(open, { timeout: 90_000, interval: 300 }).toHaveLength(1); // a first call loads much
  return (await open())[0]!;
}

describe("the programs of the guide", () => {
  test("differ in five lines from those without Plexus", () => {
    expect(PROGRAMS).toHaveLength(3);
    for (const { plain, hosted } of PROGRAMS) {
      const changes = diffLines(plain, hosted);
      const count = (kind: "added" | "removed") =>
        changes.reduce((sum, one) => sum + (one[kind] ? one.count : 0), 0);
      expect([count("added"), count("removed")]).toEqual([5, 1]);
      expect(plain).not.toMatch(/plexus|mesh/);
    }
  });

  test("survive kill -9 during the third model call with four requests and each tool once, and a budget of 10 tokens stops them", async () => {
    const folder = mkdtempSync(join(import.meta.dirname, "..", "..", ".page-"));
    const printed = vi
      .spyOn(console, "log")
      .mockImplementation((line: string) => void ran.push(line));
    onTestFinished(() => {
      printed.mockRestore();
      vi.unstubAllEnvs();
      rmSync(folder, { recursive: true });
    });
    const env = {
      PLEXUS_SERVERS: meshes.broker.url,
      PLEXUS_MESH: meshes.name,
      PLEXUS_LOG_LEVEL: "silent",
      OPENAI_BASE_URL: usual.url,
      OPENAI_API_KEY: "none",
    };
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    const write = (name: string, text: string) => (
      writeFileSync(join(folder, name), text),
      join(folder, name)
    );
    const start = (name: string, text: string): Promise<unknown> =>
      import(write(`${name}.ts`, text));
    const requests = () =>
      PROGRAMS.map(({ order }) => usual.calls.filter((one) => orderOf(one) === order).length);
    let stalls = true;
    usual.always((request) => {
      const order = orderOf(request);
      if (stalls && order !== "Z0" && resultsIn(request).length === 2) return { kind: "stall" };
      return steps(request, [[call("lookup", order)], [call("refund", order)]], `${order} is done`);
    });

    // Frameworks block their process while they load, even at their first call. So in both processes, something else runs before the runs that count.
    for (const { order, hosted } of PROGRAMS) {
      const poor = hosted.replace(/key: "\w+"/, "budget: { tokens: 10 }");
      await expect(start(`poor-${order}`, poor)).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    }
    expect([usual.count, ran]).toEqual([0, []]);

    const loading = (name: string, text: string) =>
      `import(${JSON.stringify(write(`${name}.ts`, text))})`;
    const plain = PROGRAMS.map((one) =>
      loading(`plain-${one.order}`, one.plain.replace(one.order, "Z0")),
    );
    const hosted = PROGRAMS.map((one) => loading(one.order, one.hosted));
    const program = `await Promise.all([${plain.join()}]); await Promise.all([${hosted.join()}]);`;
    await using host = spawnNode(write("all.ts", `import "plexus/frameworks"; ${program}`), {
      env,
    });
    const before = Array.fromAsync(host.lines());
    await expect.poll(requests, { timeout: 200_000, interval: 100 }).toEqual([3, 3, 3]);
    process.kill(host.pid, "SIGKILL");
    await host.exited;
    stalls = false;
    await Promise.all(PROGRAMS.map((one) => start(one.order, one.hosted)));
    expect(requests()).toEqual([4, 4, 4]);
    const orders = [...PROGRAMS.map(({ order }) => order), "Z0", "Z0", "Z0"];
    expect([...(await before), ...ran].toSorted()).toEqual(orders.flatMap(linesOf).toSorted());
  }, 400_000);
});

describe.each(KINDS)("an agent of $name", ({ host, delegate }) => {
  test.each([false, true])(
    "asks in the inbox, and another host continues without repeating parallel or failed tools (streamed: %s)",
    async (streamed) => {
      const script = [
        [call("lookup", "a1", "c0"), call("broken", "a1", "c1"), call("refund", "small", "c2")],
        [call("refund", "a1")],
        [call("refund", "a2")],
      ];
      server.always((request) => steps(request, script, "One of two is refunded."));
      const broken = {
        run() {
          ran.push("broken");
          throw new Error("The scale is broken.");
        },
      };
      const refund = {
        ...noting("refund"),
        asks: ({ order }: { order: string }) => order.startsWith("A"),
      };
      const plan = { url: server.url, tools: { lookup: noting("lookup"), broken, refund } };
      const texts: string[] = [];
      const options = streamed ? { onText: (text: string) => void texts.push(text) } : {};
      const mesh = await meshes.join();
      const first = await host(await meshes.join(), plan, options);
      const task = await mesh.submit(first.contract, "run", "Refund both.");
      const asked = await nextQuestion(mesh);
      expect(asked).toMatchObject({
        kind: "tool",
        from: "clerk",
        task: task.id,
        value: { tool: "refund" },
      });
      expect(asked.text).toMatch(/"order":"a1"/i);
      await expect
        .poll(async () => (await task.status()).state, { interval: 100 })
        .toBe("input_required");
      await first[Symbol.asyncDispose]();

      await using second = await host(mesh, plan, options);
      expect(second.contract.name).toBe(first.contract.name);
      await mesh.questions.answer(asked.id, "yes");
      await mesh.questions.answer((await nextQuestion(mesh)).id, {
        approved: false,
        reason: "Too dear.",
      });
      expect(await task.result()).toBe("One of two is refunded.");
      expect(ran.toSorted()).toEqual(["broken", "lookup A1", "refund A1", "refund SMALL"]);
      expect(server.calls.map((one) => one.stream)).toEqual(
        Array.from({ length: 4 }, () => streamed),
      );
      const shown = resultsIn(server.calls[3]!).join();
      expect(shown).toMatch(/lookup did A1.*refund did SMALL.*refund did A1.*Too dear/);
      expect(shown).toMatch(/scale is broken|error occurred/);
      expect(texts.join("")).toBe(streamed ? "One of two is refunded." : "");
      expect(texts.length > 1).toBe(streamed);
    },
  );

  test("keeps two runs at once apart, and goes on behind its records after the provider has failed", async () => {
    const failed = new Set<string>();
    server.always((request) => {
      const order = /Order (\w+)/.exec(JSON.stringify(request.body))![1]!;
      if (resultsIn(request).length === 2 && !failed.has(order) && failed.add(order))
        return { kind: "status", status: 400 };
      const script = [[call("lookup", order, "same")], [call("refund", order, "other")]];
      return steps(request, script, resultsIn(request).join());
    });
    const mesh = await meshes.join();
    const tools = { lookup: noting("lookup"), refund: noting("refund") };
    await using clerk = await host(mesh, { url: server.url, tools });
    const tasks = await Promise.all(
      ["X", "Y"].map((one) => mesh.submit(clerk.contract, "run", `Order ${one}`)),
    );
    for (const task of tasks) {
      await expect(task.result()).rejects.toMatchObject({ code: "INVALID_INPUT" });
      await mesh.tasks.deadLetters.retry(task.id);
    }
    expect(await Promise.all(tasks.map(({ id }) => mesh.tasks.get(id).result()))).toEqual([
      expect.stringMatching(/lookup did X.*refund did X/),
      expect.stringMatching(/lookup did Y.*refund did Y/),
    ]);
    expect([ran.length, server.count]).toEqual([4, 8]);
  });

  test("has a sub-agent that asks and is recorded, and whose spent budget ends the run", async () => {
    let usage = { inputTokens: 10, outputTokens: 10 };
    server.always((request) =>
      request.tools.includes("refund")
        ? { ...steps(request, [[call("lookup", "s")], [call("refund", "s")]], "Helped."), usage }
        : steps(request, [[delegate]], "Done."),
    );
    const mesh = await meshes.join();
    const helper = {
      lookup: noting("lookup"),
      refund: { ...noting("refund"), asks: true as const },
    };
    await using clerk = await host(mesh, { url: server.url, tools: {}, helper });
    const answer = clerk.run("Go.");
    await mesh.questions.answer((await nextQuestion(mesh)).id, true);
    expect([await answer, ran, server.count]).toEqual(["Done.", ["lookup S", "refund S"], 5]);
    expect(resultsIn(server.calls[4]!).join()).toContain("Helped.");

    usage = { inputTokens: 99_000, outputTokens: 10 };
    const poor = clerk.run("Go.", { budget: { tokens: 100_000 } });
    await expect(poor).rejects.toMatchObject({ code: "BUDGET_EXCEEDED" });
    expect(server.count).toBe(7);
  });

  test("stops with its task: the tool's signal fires, and the model is asked no more", async () => {
    server.always((request) => steps(request, [[call("slow", "s")]], "Done."));
    const slow = {
      async run(_: unknown, signal: AbortSignal | undefined) {
        ran.push("began");
        await once(signal!, "abort");
        ran.push("aborted");
        throw new Error("Given up.");
      },
    };
    const mesh = await meshes.join();
    const clerk = await host(mesh, { url: server.url, tools: { slow } });
    const task = await mesh.submit(clerk.contract, "run", "Go.");
    await expect.poll(() => ran).toEqual(["began"]);
    await task.cancel();
    await expect.poll(() => ran).toEqual(["began", "aborted"]);
    await clerk[Symbol.asyncDispose]();
    expect(server.count).toBe(1);
  });

  test("keeps the password and the request in a tool's error from the model", async () => {
    const tools = { a: failing("mysql://app:heron@db is down"), b: failing("Refused.") };
    server.always((request) => steps(request, [[call("a", "x"), call("b", "x")]], "Done."));
    await using clerk = await host(await meshes.join(), { url: server.url, tools });
    expect([await clerk.run("Go."), server.count]).toEqual(["Done.", 2]);
    expect(JSON.stringify(server.calls.at(-1)!.body)).not.toContain("heron");
  });

  test("answers with an object, also after its stream has broken off", async () => {
    server.next({ kind: "reset", afterChunks: 5 });
    server.always({ kind: "reply", text: '{"refunds":4}' });
    const output = z.object({ refunds: z.number() });
    const options = { output: output as never, onText: () => undefined };
    await using clerk = await host(
      await meshes.join(),
      { url: server.url, tools: {}, output },
      options,
    );
    expect([await clerk.run("How many?"), server.count]).toEqual([{ refunds: 4 }, 2]);
  });

  test("keeps to the rate limit of its own model", async () => {
    server.always({ kind: "reply", text: "Done." });
    const mesh = await meshes.join();
    const options = { limits: { rpm: 1 } };
    await using clerk = await host(mesh, { url: server.url, tools: {} }, options);
    expect(await clerk.run("Go.")).toBe("Done.");
    const second = await mesh.submit(clerk.contract, "run", "Go.");
    await expect(second.result({ timeout: "1s" })).rejects.toMatchObject({ code: "TIMEOUT" });
    await second.cancel();
    expect(server.count).toBe(1);
  });

  test("leaves its own model alone once the breaker is open", async () => {
    server.always({ kind: "status", status: 500 });
    const mesh = await meshes.join();
    await using llm = await openModels({ fleet: mesh, groups: {} });
    const asked = vi.spyOn(llm, "generate").mock;
    const limits = { breaker: { minimumCalls: 1, reset: "1h" } } as const;
    await using clerk = await host(mesh, { url: server.url, tools: {} }, { llm, limits });
    const postponed: object = { details: { retryAfterMs: expect.any(Number) } };
    const requestsUntilRefused = async (prompt: string, error = postponed) => {
      const task = await mesh.submit(clerk.contract, "run", prompt);
      const outcomes = () =>
        asked.settledResults.filter((_, at) =>
          JSON.stringify((asked.calls[at]![1] as Ask).messages).includes(prompt),
        );
      await expect.poll(() => outcomes().at(-1)?.value).toMatchObject(error);
      await task.cancel();
      return server.count;
    };
    // It takes two requests that differ to open it for all.
    await requestsUntilRefused("Order one.");
    const open = await requestsUntilRefused("Order two.");
    const later = await requestsUntilRefused("Order three.", { code: "BREAKER_OPEN" });
    expect([open > 0, later]).toEqual([true, open]);
  });
});

test("an agent of OpenAI's SDK is recorded behind a hand-off, and keeps its listeners", async () => {
  server.always((request) =>
    request.tools.includes("refund")
      ? steps(
          request,
          [[call("unused", "")], [call("lookup", "h")], [call("refund", "h")]],
          "Done.",
        )
      : { kind: "reply", toolCalls: [{ name: "transfer_to_billing", input: {} }] },
  );
  const tools = { lookup: noting("lookup"), refund: { ...noting("refund"), asks: true as const } };
  const billing = ofOpenAi({ url: server.url, tools }, "billing");
  const triage = new Agent({ name: "triage", model: "gpt-4.1-mini", handoffs: [billing] });
  billing.handoffs.push(triage);
  billing.on("agent_end", (_, text) => void ran.push(text));
  const mesh = await meshes.join();
  await using desk = await hostAgent(mesh, "desk", triage, { runner: runnerAt(server.url) });
  const answer = desk.run("Go.");
  await mesh.questions.answer((await nextQuestion(mesh)).id, true);
  expect([await answer, ran, server.count]).toEqual([
    "Done.",
    ["lookup H", "refund H", "Done."],
    4,
  ]);
});

test("an adapter refuses the agent of another framework, and says what it takes", async () => {
  const mesh = await meshes.join();
  const plan = { url: server.url, tools: {} };
  await expect(hostAiSdk(mesh, "a", ofOpenAi(plan) as never)).rejects.toThrow("a ToolLoopAgent");
  await expect(hostMastra(mesh, "a", ofAiSdk(plan) as never)).rejects.toThrow("an Agent of Mastra");
  await expect(hostAgent(mesh, "a", undefined as never)).rejects.toThrow("of @openai/agents");
});

describe("a group as a model of the AI SDK", () => {
  test("falls back to another provider, streams, answers with objects, and reports its charges", async () => {
    const groups = {
      fast: { deployments: [deployment("down")], fallback: ["spare"] },
      spare: { deployments: [deployment("claude-haiku-4-5", "anthropic")] },
    };
    await using llm = await openModels({ groups });
    const usage = { inputTokens: 7, outputTokens: 3 };
    let text = "It rains in Bergen.";
    server.always(({ model }) =>
      model === "down" ? { kind: "status", status: 401 } : { kind: "reply", text, usage },
    );
    const onCharge = vi.fn<() => void>();
    const model = languageModel(llm, "fast", { onCharge });
    const whole = await generateText({ model, instructions: "Be brief.", prompt: "Weather?" });
    expect(whole).toMatchObject({ text, usage });
    expect(JSON.stringify(server.calls.at(-1)!.body)).toMatch(/Be brief.*Weather/);
    const pieces = await Array.fromAsync(streamText({ model, prompt: "Weather?" }).textStream);
    expect([pieces.join(""), pieces.length > 1]).toEqual([text, true]);
    expect(onCharge).toHaveBeenCalledTimes(2);

    text = '{"mm":12}';
    const output = Output.object({ schema: z.object({ mm: z.number() }) });
    expect((await generateText({ model, output, prompt: "Rain?" })).output).toEqual({ mm: 12 });
    await expect(generateText({ model: languageModel(llm, "none"), prompt: "?" })).rejects.toThrow(
      "none",
    );
  });

  test.each([KINDS[0]!, KINDS[2]!])(
    "is recorded and charged once in an agent of $name",
    async ({ host }) => {
      const usage = { inputTokens: 7, outputTokens: 3 };
      server.always((request) => ({ ...steps(request, [[call("refund", "g")]], "Done."), usage }));
      const mesh = await meshes.join();
      await using llm = await openModels({
        fleet: mesh,
        groups: { fast: { deployments: [deployment("m")] } },
      });
      const generate = vi.spyOn(llm, "generate");
      const tools = { refund: { ...noting("refund"), asks: true as const } };
      const plan = { url: server.url, tools, model: languageModel(llm, "fast") };
      await using clerk = await host(mesh, plan, { llm });
      const answer = clerk.run("Go.");
      await mesh.questions.answer((await nextQuestion(mesh)).id, true);
      expect([await answer, ran, server.count]).toEqual(["Done.", ["refund G"], 2]);
      expect(generate.mock.calls.map(([role]) => role)).toEqual(["fast", "fast"]);
      await expect(clerk.run("Go.", { budget: { tokens: 10 } })).rejects.toMatchObject({
        code: "BUDGET_EXCEEDED",
      });
    },
  );

  test("is an effect of a task, and of a hosted function, which their next attempts replay", async () => {
    server.always(() => ({ kind: "reply", text: `Line ${server.count}.` }));
    const mesh = await meshes.join();
    await using llm = await openModels({
      fleet: mesh,
      groups: { fast: { deployments: [deployment("m")] } },
    });
    const attempts: string[] = [];
    const failingOnce = (text: string): string => {
      if (attempts.push(text) % 2 === 1)
        throw new MeshError("AGENT_FAILED", "Not yet.", { retryable: true });
      return text;
    };
    const write = { input: z.string(), output: z.string(), durable: true } as const;
    const Writer = agent("writer", { capabilities: { write } });
    await mesh.host(Writer, {
      async write(prompt, context) {
        const model = languageModel(llm, "fast", { effects: context });
        const first = await generateText({ model, prompt });
        const second = await withRecording(context, { llm, agent: "writer" }, () =>
          recorded(ofAiSdk({ url: server.url, tools: {} })).generate({ prompt }),
        );
        return failingOnce(first.text + second.text);
      },
    });
    await (await mesh.submit(Writer, "write", "Rain")).result();

    const model = languageModel(llm, "fast");
    const rhyme = async (about: string) =>
      failingOnce(
        await streamText(recorded({ model, prompt: `${about} ${attempts.length}` })).text,
      );
    await using poet = await hostRecorded(mesh, "poet", rhyme, { llm });
    await poet.run("Snow");
    expect(attempts).toEqual(["Line 0.Line 1.", "Line 0.Line 1.", "Line 2.", "Line 2."]);
  });
});
