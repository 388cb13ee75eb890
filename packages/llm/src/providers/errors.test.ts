import { inspect } from "node:util";
import type { MeshError } from "@plexus/core";
import { type ModelServer } from "@plexus/testing";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { freePort } from "../../../../test/support/free-port.ts";
import { deployment, useModels } from "../../../../test/support/models.ts";
import type { DeploymentSpec } from "./families/deployment-spec.ts";

const models = useModels();
let main: ModelServer;

beforeEach(async () => {
  main = await models.server();
});

async function failure(spec: Partial<DeploymentSpec> = {}): Promise<MeshError> {
  const llm = await models.open({
    groups: { desk: { deployments: [deployment(main, { timeout: "10s", ...spec })], attempts: 1 } },
  });
  return (await llm
    .generate("desk", "My secret plan")
    .catch((error: unknown) => error)) as MeshError;
}

describe("what a caller is told of a failure", () => {
  test("holds no key, wherever the provider has put one", async () => {
    const apiKey = "my-own-Key-0123456789";
    const foreign = "sk-proj-abcdefghijklmnopqrstuvwx";
    main.always({
      kind: "status",
      status: 401,
      body: {
        error: {
          message: `Incorrect API key provided: ${apiKey}; upstream said {"api_key": "${foreign}"}`,
          code: "invalid_api_key",
        },
      },
    });
    const error = await failure({
      apiKey,
      baseUrl: `http://user:pass-word-1@127.0.0.1:${main.port}/v1?key=${apiKey}`.replace(
        "user:pass-word-1@",
        "",
      ),
      headers: { "x-gateway-token": "gateway-token-42" },
    });
    expect(error.message).toContain("Incorrect API key provided");
    const all = inspect(error, { depth: 10 }) + JSON.stringify(error);
    for (const secret of [apiKey, foreign, "gateway-token-42"]) expect(all).not.toContain(secret);
    expect(all).not.toContain("My secret plan");
  });

  test("is bounded, however much the provider says", async () => {
    main.always({ kind: "status", status: 500, message: "x".repeat(100_000) });
    const error = await failure();
    expect(error.message.length).toBeLessThan(700);
    expect(inspect(error, { depth: 10 }).length).toBeLessThan(10_000);
  });

  test("is one line without control characters", async () => {
    main.always({ kind: "status", status: 400, message: "Bad\n\u001B[2Jrequest" });
    expect((await failure()).message).toBe("Model main: HTTP 400: Bad [2Jrequest");
  });

  test("names what lies under a connection that failed", async () => {
    const error = await failure({ baseUrl: `http://127.0.0.1:${await freePort()}/v1` });
    expect(error).toMatchObject({
      code: "MODEL_FAILED",
      message: expect.stringContaining("ECONNREFUSED"),
    });
    expect(inspect(error, { depth: 10 })).toMatch(/\[cause\].*ECONNREFUSED/s);
  });

  test("names the title of a page that came in place of an answer", async () => {
    main.always({ kind: "html" });
    const error = await failure();
    expect(error.message).toContain("Bad gateway");
    const groups = { desk: { deployments: [deployment(main)], attempts: 1 } };
    const llm = await models.open({ groups });
    const read = Array.fromAsync(llm.stream("desk", "Hello"));
    await expect(read).rejects.toThrow("Bad gateway");
  });

  test("has what every deployment said, and first what can be tried again", async () => {
    const other = await models.server();
    main.always({ kind: "status", status: 503, message: "Overloaded" });
    other.always({ kind: "status", status: 402, message: "Insufficient Balance" });
    const log = { info: vi.fn<() => void>(), warn: vi.fn<() => void>() };
    const llm = await models.open({
      log,
      groups: {
        desk: { deployments: [deployment(main, { timeout: "10s" })], attempts: 1, fallback: ["b"] },
        b: { deployments: [deployment(other, { id: "other", timeout: "10s" })] },
      },
    });
    const asked = llm.generate("desk", "Hello", { wait: 0 });
    await expect(asked).rejects.toMatchObject({
      code: "MODEL_FAILED",
      retryable: true,
      message: expect.stringMatching(/main: HTTP 503: Overloaded.*other: HTTP 402: Insufficient/),
      details: { model: "main", others: [{ model: "other", kind: "credit" }] },
    });
    expect(log.warn).toHaveBeenCalledWith(
      { model: "other", status: 402, reason: "HTTP 402: Insufficient Balance" },
      "the provider's account has no credit",
    );
  });

  test("stays known while the deployment is left alone", async () => {
    main.always({ kind: "status", status: 402, message: "Insufficient Balance" });
    const llm = await models.open({ groups: { desk: { deployments: [deployment(main)] } } });
    await llm.generate("desk", "Hello").catch(() => undefined);
    await expect(llm.generate("desk", "Hello")).rejects.toMatchObject({
      code: "MODEL_FAILED",
      retryable: false,
      message: expect.stringContaining("Insufficient Balance"),
    });
    expect(main.count).toBe(1);
  });
});

describe("an answer that takes longer than fetch's own limits", () => {
  const GLOBAL = Symbol.for("undici.globalDispatcher.2");
  const globals = globalThis as unknown as Record<
    symbol,
    { constructor: new (o: object) => object }
  >;

  /** Five minutes are the default; a program's own dispatcher with half a second stands for them here. */
  async function impatiently(run: () => Promise<void>): Promise<void> {
    void globalThis.Response;
    const before = globals[GLOBAL]!;
    const limits = { headersTimeout: 500, bodyTimeout: 500 };
    globals[GLOBAL] = new before.constructor(limits) as typeof before;
    try {
      const bare = fetch(main.url.replace("/v1", "/v1/chat/completions"), {
        method: "POST",
        body: "{}",
      });
      await expect(bare.then((response) => response.text())).rejects.toThrow(
        /terminated|fetch failed/,
      );
      await run();
    } finally {
      globals[GLOBAL] = before;
    }
  }

  test("is waited for as long as `timeout` says", async () => {
    main.always({ kind: "reply", text: "At last", latencyMs: 2_000 });
    await impatiently(async () => {
      const llm = await models.open({
        groups: { desk: { deployments: [deployment(main, { timeout: "20s" })], attempts: 1 } },
      });
      expect((await llm.generate("desk", "Hello")).text).toBe("At last");
    });
  });

  test("and its body, too", async () => {
    const message = { role: "assistant", content: "At last" };
    const body = { choices: [{ message, finish_reason: "stop" }] };
    main.always({ kind: "exact", body, pauseMs: 2_000 });
    await impatiently(async () => {
      const llm = await models.open({
        groups: { desk: { deployments: [deployment(main, { timeout: "20s" })], attempts: 1 } },
      });
      expect((await llm.generate("desk", "Hello")).text).toBe("At last");
    });
  });
});

test("a model that reasons aloud is at work: its stream is not cut", async () => {
  const slow = await models.server({ chunkMs: 100 });
  slow.always({
    kind: "reply",
    reasoning: "one two three four five six seven eight nine ten".repeat(3),
    text: "Ten",
  });
  const llm = await models.open({
    groups: { desk: { deployments: [deployment(slow, { timeout: "1500ms" })], attempts: 1 } },
  });
  let text = "";
  for await (const piece of llm.stream("desk", "Count")) text += piece;
  expect(text).toBe("Ten");
});
