import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { agent } from "@plexus/core";
import { openModels } from "@plexus/llm";
import { startModelServer, type ModelServer, type StubRequest } from "@plexus/testing";
import { END, START, StateGraph, graphTask, hostGraph } from "@plexus/workflow";
import { afterEach, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { z } from "zod";
import { plexus, type CliResult } from "../support/cli.ts";
import { deployment } from "../support/models.ts";
import { useMeshes } from "../support/mesh.ts";

const meshes = useMeshes();
let server: ModelServer;

beforeEach(async () => {
  server = await startModelServer({ keys: ["key"] });
});
afterEach(() => server[Symbol.asyncDispose]());

const run = (args: string[], env: Record<string, string> = {}): Promise<CliResult> =>
  plexus(["llm", ...args], {
    env: { PLEXUS_SERVERS: meshes.broker.url, PLEXUS_MESH: meshes.name, ...env },
    alone: false,
  });

const gateway = () => ({
  PLEXUS_LLM_BASE_URL: server.url,
  PLEXUS_LLM_MODEL: "stub-model",
  PLEXUS_LLM_API_KEY: "key",
});

async function json<T>(...args: string[]): Promise<T> {
  const { code, stdout, stderr } = await run([...args, "--json"]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  return JSON.parse(stdout) as T;
}

interface Report {
  readonly ok: boolean;
  readonly costUsd: number;
  readonly trials: readonly { what: string; model: string; status: string; said: string }[];
}

async function report(args: string[], env: Record<string, string> = gateway()) {
  const { code, stdout } = await run(["test", "--json", ...args], env);
  const all = JSON.parse(stdout) as Report;
  const statuses = Object.fromEntries(all.trials.map(({ what, status }) => [what, status]));
  return { code, stdout, statuses, ...all };
}

/** Answers as a model that can do everything, but only by what the request holds. */
function able({ messages, tools, body }: StubRequest) {
  const sent = JSON.stringify(body);
  const [tool] = tools;
  if (tool !== undefined && messages.length === 1) {
    const thoughts =
      "thinking" in body ? [{ type: "thinking", thinking: "Hm.", signature: "s" }] : [];
    const content = [
      ...thoughts,
      { type: "tool_use", id: "t1", name: tool, input: { a: 1, b: 2 } },
    ];
    const usage = { input_tokens: 9, output_tokens: 9 };
    return {
      kind: "exact",
      body: { type: "message", content, stop_reason: "tool_use", usage },
    } as const;
  }
  if (sent.includes("Stock list")) {
    const read = sent.includes("cache_control") && messages.length > 4 ? 5_000 : 0;
    const rawUsage = { input_tokens: 5_020 - read, cache_read_input_tokens: read };
    return { kind: "reply", text: "47", rawUsage } as const;
  }
  const seen = { iVBORw0KGgo: "Green, yellow", JVBERi0: "58214", 7391: "7391" };
  const text = Object.entries(seen).find(([sign]) => sent.includes(sign))?.[1];
  return text === undefined ? undefined : ({ kind: "reply", text } as const);
}

describe("plexus llm test", () => {
  it("confirms each feature that a model shows, and names those that it does not offer", async () => {
    server.always(able);
    const env = { PLEXUS_LLM_API_KEY: "key" };
    const at = ["--provider", "anthropic", "--base-url", server.url];
    const { code, statuses, costUsd } = await report(["claude-haiku-4-5", ...at], env);
    expect(statuses).toEqual({
      ...Object.fromEntries(
        "text stream object tool reasoning cache image pdf tool-image history usage price"
          .split(" ")
          .map((what) => [what, "ok"]),
      ),
      audio: "not offered",
      embeddings: "skipped",
    });
    expect(code).toBe(0);
    expect(costUsd).toBeGreaterThan(0);
  });

  it("tells a failure from a feature that is not offered or not shown, and hides the key", async () => {
    const secret = "sk-0123456789abcdef";
    await using open = await startModelServer();
    open.always(({ body }) => {
      const sent = JSON.stringify(body);
      if (sent.includes("input_audio")) {
        return { kind: "status", status: 500, message: "audio input is not supported" };
      }
      const message = `No lockers for ${secret}`;
      return sent.includes("locker") ? { kind: "status", status: 400, message } : undefined;
    });
    const env = { ...gateway(), PLEXUS_LLM_BASE_URL: open.url, PLEXUS_LLM_API_KEY: secret };
    const { code, statuses, stdout } = await report([], env);
    expect(statuses).toMatchObject({
      audio: "not offered",
      history: "failed",
      image: "unconfirmed",
      price: "unconfirmed",
    });
    expect(code).toBe(0); // the four that every agent needs work
    expect(stdout).toContain("No lockers for");
    expect(stdout).not.toContain(secret);
    const demanded = [
      await report(["--only", "audio"], env),
      await report(["--only", "text"], env),
    ];
    expect(demanded.map((one) => [one.code, one.trials.length])).toEqual([
      [1, 1],
      [0, 1],
    ]);
  });

  it("makes no call that could exceed its cap, in dollars or in tokens", async () => {
    let calls = 0;
    server.always(() => {
      calls++;
      return { kind: "reply", usage: { inputTokens: 10, outputTokens: 4_000 } };
    });
    const priced = await report(["--usd", "0.1"], { ...gateway(), PLEXUS_LLM_PRICE: "1,10" });
    expect(priced.statuses).toMatchObject({ text: "ok", stream: "ok", object: "skipped" });
    expect([calls, priced.code, priced.costUsd]).toEqual([2, 1, expect.closeTo(0.08)]);
    const unpriced = await report(["--tokens", "5000"]);
    expect(unpriced.trials[1]!.said).toContain("Raise --tokens");
    expect(calls).toBe(3);
    expect((await run(["test", "--usd", "1"], gateway())).code).toBe(2);
  });

  it("tries each deployment of a group by itself, and leaves one alone whose key is refused", async () => {
    const folder = mkdtempSync(join(tmpdir(), "plexus-llm-test-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const deployments = [deployment(server, { id: "old", apiKey: "old" }), deployment(server)];
    const file = join(folder, "mesh.mjs");
    const mesh = { agents: {}, gateway: { models: { groups: { fast: { deployments } } } } };
    writeFileSync(file, `export default ${JSON.stringify(mesh)};`);
    const args = ["--mesh-file", file, "--only", "text,stream", "--group"];
    const { trials } = await report([...args, "fast"], {});
    expect(trials.map(({ model, status }) => `${model} ${status}`)).toEqual([
      "old failed",
      "old skipped",
      "main ok",
      "main ok",
    ]);
    const misspelt = await run(["test", ...args, "fsat"]);
    expect([misspelt.code, misspelt.stderr]).toEqual([2, expect.stringContaining("fast")]);
  });

  it("tries a text, a stream, an object and a tool, and shows what a stub's answers are", async () => {
    server.always(({ tools, messages }) =>
      tools.length > 0 && messages.length === 1
        ? { kind: "reply", toolCalls: [{ name: "add", input: { a: 1234, b: 4321 } }] }
        : undefined,
    );
    const { code, stdout, stderr } = await run(["test"], gateway());
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout).toMatch(/^ok +text +\d+ ms +unknown +\[stub model\] You said: Say hello/m);
    expect(stdout).toMatch(/^ok +stream .*pieces/m);
    expect(stdout).toMatch(/^ok +object .*"city":"stub"/m);
    expect(stdout).toMatch(/^ok +tool .*2 steps/m);
  });

  it("says what went wrong, with exit code 1, and what is missing, with 2", async () => {
    const wrong = await run(["test", "--json"], { ...gateway(), PLEXUS_LLM_API_KEY: "wrong" });
    expect(wrong.code).toBe(1);
    const { ok, trials } = JSON.parse(wrong.stdout) as { ok: boolean; trials: { said: string }[] };
    expect(ok).toBe(false);
    expect(trials[0]!.said).toMatch(/^UNAUTHORIZED: .*401/);
    expect(wrong.stdout).not.toContain('"wrong"');
    const missing = await run(["test"]);
    expect(missing.code).toBe(2);
    expect(missing.stderr).toContain("PLEXUS_LLM_MODEL");
  });
});

describe("plexus llm usage, budget and breakers", () => {
  it("show a tenant's month, with all that its task, children, calls and runs have asked", async () => {
    const mesh = await meshes.join();
    server.always({ kind: "reply", text: "x", usage: { inputTokens: 90, outputTokens: 10 } });
    await using llm = await openModels({
      fleet: mesh,
      groups: { default: { deployments: [deployment(server)] } },
      budgets: { tenant: { tokens: 50_000, per: "month", timeZone: "Pacific/Auckland" } },
    });
    const ask = async () => (await llm.generate("clerk", "Hello", { confirm: true })).text;
    const graph = new StateGraph({ said: z.string() }, { name: "review" })
      .addNode("ask", async () => ({ said: await ask() }))
      .addEdge(START, "ask")
      .addEdge("ask", END)
      .compile();
    const job = { input: z.object({}), output: z.unknown(), durable: true } as const;
    const Shop = agent("shop", { capabilities: { order: job, pack: job, review: job } });
    await hostGraph(mesh, graph);
    await mesh.host(Shop, {
      pack: ask,
      review: graphTask(mesh, graph),
      async order() {
        await ask();
        await mesh.get(Shop).pack({});
        await (await mesh.submit(Shop, "pack", {})).result();
        await (await mesh.submit(Shop, "review", {})).result();
      },
    });
    await (await mesh.submit(Shop, "order", {}, { tenant: "acme" })).result();
    await (await mesh.submit(Shop, "pack", {}, { tenant: "globex" })).result();
    await (await mesh.submit(Shop, "pack", {})).result();
    const listed = await json<object[]>("budget", "ls");
    const period = { per: "month", timeZone: "Pacific/Auckland" };
    expect(listed).toMatchObject([
      { budget: "month:tenant:acme", spent: { tokens: 400 }, period },
      { budget: "month:tenant:globex", spent: { tokens: 100 }, period },
    ]);
    expect((await run(["budget", "set", "month:tenant:acme", "--tokens", "800"])).stdout).toMatch(
      /^month:tenant:acme .* 50\.0 % .*\d{4}-\d\d Pacific\/Auckland$/m,
    );
  });

  it("show the lock after a refused key, and lift it", async () => {
    server.always({ kind: "status", status: 401, message: "Incorrect API key provided" });
    const groups = { default: { deployments: [deployment(server)] } };
    await using llm = await openModels({ fleet: await meshes.join(), groups });
    const ask = () =>
      llm.generate("clerk", "Hello").then(
        ({ text }) => text,
        () => "refused",
      );
    await ask();
    server.always({ kind: "reply", text: "Hi" });
    await expect
      .poll(async () => (await run(["breakers"])).stdout, { timeout: 30_000 })
      .toMatch(/^main +[0-9a-f]{12} +locked: the provider refuses the API key/m);
    expect(await ask()).toBe("refused");

    expect(await json("breakers", "--close", "main")).toEqual([]);
    await expect.poll(ask, { timeout: 20_000 }).toBe("Hi");
  });

  it("show what a provider's cache of prompts has saved", async () => {
    const rawUsage = { prompt_tokens_details: { cached_tokens: 8_000 } };
    server.next({ kind: "reply", usage: { inputTokens: 9_000, outputTokens: 500 }, rawUsage });
    const deployments = [deployment(server, { price: { input: 1, output: 2, cached: 0.5 } })];
    const llm = await openModels({
      fleet: await meshes.join(),
      groups: { default: { deployments } },
    });
    await llm.generate("analyst", "Hello");
    await llm[Symbol.asyncDispose]();
    expect((await run(["usage"])).stdout).toMatch(
      /COST +CACHED +SAVED\n.* \$0\.006000 +8,000 +\$0\.004000$/m,
    );
    expect(await json("usage")).toMatchObject([{ cachedTokens: 8_000, cacheSavedUsd: 0.004 }]);
  });

  it("show what the processes of the mesh have used, may use and are kept from", async () => {
    expect((await run(["usage"])).stdout).toBe(`No calls of models in mesh ${meshes.name}.\n`);
    expect((await run(["budget", "ls"])).stdout).toBe(`No budgets in mesh ${meshes.name}.\n`);
    expect((await run(["breakers"])).stdout).toBe(`Nothing has tripped in mesh ${meshes.name}.\n`);
    const mesh = await meshes.join();
    server.always({ kind: "reply", text: "x", usage: { inputTokens: 1_000, outputTokens: 500 } });
    const spec = deployment(server, { breaker: { reset: "1m" } });
    const llm = await openModels({
      fleet: mesh,
      groups: { default: { deployments: [spec], attempts: 1 } },
      budgets: { mesh: { usd: 1 }, agent: { tokens: 100_000 } },
    });
    await llm.generate("analyst", "Hello");
    await llm.generate("trader", "Hello", { tenant: "acme" });
    server.next({ kind: "status", status: 429, retryAfter: "60" });
    await llm.generate("trader", "Hello").catch(() => undefined);
    await llm[Symbol.asyncDispose]();

    const usage = (await run(["usage"])).stdout;
    expect(usage).toMatch(/^AGENT +MODEL +CALLS +FAILED +TOKENS IN +TOKENS OUT +COST$/m);
    expect(usage).toMatch(/^analyst +main +1 +0 +1,000 +500 +\$0\.002000$/m);
    expect(usage).toMatch(/^trader +main +2 +1 +1,000 +500 +\$0\.002000$/m);
    expect(await json("usage", "--day", "2000-01-01")).toEqual([]);
    expect(await json<object[]>("usage")).toHaveLength(2);

    const budgets = (await run(["budget", "ls"])).stdout;
    expect(budgets).toMatch(/^agent:analyst +1,500 tokens +0 tokens +100,000 tokens +1\.5 % +0$/m);
    expect(budgets).toMatch(/^mesh +\$0\.004000 +\$0\.000000 +\$1\.000000 +0\.4 % +0$/m);
    expect(await json("budget", "set", "mesh", "--usd", "0.005")).toEqual({
      budget: "mesh",
      limit: { usd: 0.005 },
      spent: { usd: 0.004, tokens: 3_000 },
      held: { usd: 0, tokens: 0 },
      processes: 0,
    });
    expect((await run(["budget", "release", "mesh"])).stdout).toMatch(
      /^mesh +\$0\.004000 .* 80\.0 %/m,
    );
    expect((await run(["budget", "release", "run:none"])).code).toBe(1);
    expect((await run(["budget", "set", "agent:dsek", "--usd", "1"])).stderr).toContain("is new");
    expect((await run(["budget", "set", "mesh"])).code).toBe(2);
    expect((await run(["budget", "set", "nonsense", "--usd", "1"])).code).toBe(2);

    expect((await run(["breakers"])).stdout).toMatch(
      /^main +[0-9a-f]{12} +closed +60000 ms when told$/m,
    );
    expect(await json("breakers")).toMatchObject([
      { model: "main", breaker: "closed", coolingMs: 60_000 },
    ]);
  });
});
