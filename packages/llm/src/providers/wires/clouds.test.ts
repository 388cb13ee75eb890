import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import type { ModelServer, StubBehaviour } from "@plexus/testing";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { useModels } from "../../../../../test/support/models.ts";
import { tool, type DeploymentSpec } from "../../index.ts";

const models = useModels();
const MINUTE = 60_000;
const SONNET = "eu.anthropic.claude-sonnet-4-5-20250929-v1:0";
let server: ModelServer;
let folder: string;

beforeEach(async () => {
  server = await models.server();
  folder = mkdtempSync(join(tmpdir(), "plexus-clouds-"));
  // No chain may find the machine's own credentials, or ask a metadata service.
  for (const name of Object.keys(process.env))
    if (/^(?:AWS|GOOGLE|GCE|GCLOUD|CLOUDSDK)_|_proxy$/i.test(name)) vi.stubEnv(name, undefined);
  vi.stubEnv("HOME", folder);
  vi.stubEnv("AWS_EC2_METADATA_DISABLED", "true");
  vi.stubEnv("METADATA_SERVER_DETECTION", "none");
  vi.stubEnv("AWS_CONFIG_FILE", join(folder, "config"));
  vi.stubEnv("AWS_SHARED_CREDENTIALS_FILE", join(folder, "credentials"));
  vi.stubEnv("AWS_REGION", "eu-central-1");
  vi.stubEnv("GOOGLE_CLOUD_PROJECT", "shop");
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true });
});

const open = (spec: Pick<DeploymentSpec, "provider" | "model" | "apiKey">) =>
  models.open({
    groups: { default: { deployments: [{ ...spec, baseUrl: server.url }], attempts: 1 } },
  });
const keys = () => server.calls.map(({ key }) => key);
const aws = (status: number, type: string, message: string): StubBehaviour => ({
  kind: "status",
  status,
  headers: { "x-amzn-errortype": `${type}:http://internal.amazon.com/coral/com.amazon.bedrock/` },
  body: { message },
});

/** Stands in for a cloud's token service: each answer has the next number, and lasts an hour. */
async function issuer(answer: (serial: number) => object) {
  const state = { issued: 0, status: 200, url: "" };
  const http = createServer((request, response) => {
    request.resume();
    const body = state.status === 200 ? answer(++state.issued) : { error: "invalid_grant" };
    response
      .writeHead(state.status, { "content-type": "application/json" })
      .end(JSON.stringify(body));
  }).listen(0, "127.0.0.1");
  await once(http, "listening");
  onTestFinished(() => http.close().closeAllConnections());
  state.url = `http://127.0.0.1:${(http.address() as AddressInfo).port}/token`;
  return state;
}

async function containerRole() {
  const role = await issuer((serial) => ({
    AccessKeyId: `KEY${serial}`,
    SecretAccessKey: `secret/${serial}`,
    Token: `opaque/session+${serial}`,
    Expiration: new Date(Date.now() + 60 * MINUTE).toISOString(),
  }));
  vi.stubEnv("AWS_CONTAINER_CREDENTIALS_FULL_URI", role.url);
  return role;
}

async function workloadIdentity() {
  const sts = await issuer((serial) => ({
    access_token: `opaque/session+${serial}`,
    expires_in: 3_600,
  }));
  writeFileSync(join(folder, "subject"), "the-subject-token");
  const account = {
    type: "external_account",
    audience:
      "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/q",
    subject_token_type: "urn:ietf:params:oauth:token-type:jwt",
    token_url: sts.url,
    credential_source: { file: join(folder, "subject") },
  };
  writeFileSync(join(folder, "account.json"), JSON.stringify(account));
  vi.stubEnv("GOOGLE_APPLICATION_CREDENTIALS", join(folder, "account.json"));
  return sts;
}

const EXPIRED = aws(
  403,
  "ExpiredTokenException",
  "The security token included in the request is expired",
);
const UNAUTHENTICATED: StubBehaviour = { kind: "status", status: 401 };

describe.each([
  { provider: "bedrock", model: SONNET, source: containerRole, key: "KEY", refusal: EXPIRED },
  {
    provider: "vertex",
    model: "gemini-2.5-pro",
    source: workloadIdentity,
    key: "opaque/session+",
    refusal: UNAUTHENTICATED,
  },
  {
    provider: "vertex",
    model: "claude-sonnet-4-5@20250929",
    source: workloadIdentity,
    key: "opaque/session+",
    refusal: UNAUTHENTICATED,
  },
] as const)(
  "the credentials of $model at $provider",
  ({ provider, model, source, key, refusal }) => {
    test("are fetched once for many calls, and renewed when their time is over", async () => {
      const tokens = await source();
      const llm = await open({ provider, model });
      expect(tokens.issued).toBe(0);
      const [answer] = await Promise.all(["a", "b", "c"].map((one) => llm.generate("a", one)));
      vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 61 * MINUTE });
      await llm.stream("a", "Later").answer;
      expect(keys()).toEqual([1, 1, 1, 2].map((serial) => key + serial));
      expect([answer!.costUsd > 0, answer!.unpriced]).toEqual([true, undefined]);
    });

    test("are renewed when the provider refuses them early, once, and no error shows them", async () => {
      await source();
      const llm = await open({ provider, model });
      server.next(refusal);
      expect((await llm.generate("a", "Hi")).attempts).toBe(1);
      server.always({
        ...refusal,
        kind: "status",
        status: 401,
        body: { message: "Bad: opaque/session+3" },
      });
      const error: unknown = await llm.generate("a", "Hi").catch((thrown: unknown) => thrown);
      expect(error).toMatchObject({ code: "UNAUTHORIZED" });
      expect(inspect(error, { depth: 9 })).not.toContain("opaque/session");
      expect(keys()).toEqual([1, 2, 2, 3].map((serial) => key + serial));
    });

    test("say what to set if there are none", async () => {
      await expect((await open({ provider, model })).generate("a", "Hi")).rejects.toMatchObject({
        code: "UNAUTHORIZED",
        message: expect.stringMatching(/AWS_PROFILE|GOOGLE_APPLICATION_CREDENTIALS/) as string,
      });
      expect(server.count).toBe(0);
    });
  },
);

test("a token service that is down for a moment does not lock the deployment", async () => {
  const sts = await workloadIdentity();
  const llm = await open({ provider: "vertex", model: "gemini-2.5-pro" });
  sts.status = 503;
  const error: unknown = await llm.generate("a", "Hi").catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ retryable: true, details: { kind: "network" } });
  expect(inspect(error, { depth: 9 })).not.toContain("the-subject-token");
  sts.status = 200;
  expect((await llm.generate("a", "Hi")).text).toContain("Hi");
});

const write = (id: string) =>
  writeFileSync(
    join(folder, "credentials"),
    `[default]\naws_access_key_id=${id}\naws_secret_access_key=s\n`,
  );

const event = (name: string, message: string): StubBehaviour => ({
  kind: "exact",
  events: [{ [name]: { message } }],
});

describe("Bedrock", () => {
  test("is asked by a model's name, signed for the region, with a credentials file that is replaced", async () => {
    vi.stubEnv("AWS_ENDPOINT_URL_BEDROCK_RUNTIME", server.url);
    write("OLD");
    const llm = await models.open({ model: `bedrock/${SONNET}` });
    await llm.generate("a", "Hi");
    write("NEW");
    server.next(EXPIRED);
    await llm.generate("a", "Hi");
    expect(keys()).toEqual(["OLD", "OLD", "NEW"]);
    expect(server.calls[0]!.headers["authorization"]).toContain(
      "/eu-central-1/bedrock/aws4_request",
    );
  });

  test("gets Claude's signed reasoning back, after a whole answer and after a stream", async () => {
    const llm = await open({ provider: "bedrock", model: SONNET, apiKey: "key" });
    const stock = tool("stock", { description: "Counts", input: z.object({}), run: () => 7 });
    const call = {
      kind: "reply",
      reasoning: "hm",
      toolCalls: [{ name: "stock", input: {} }],
    } as const;
    server.next(call);
    await llm.run("a", { prompt: "How many?", tools: [stock] });
    server.next(call);
    const tools = [{ name: "stock", description: "Counts", input: { type: "object" } }];
    const { toolCalls } = await llm.stream("a", { prompt: "How many?", tools }).answer;
    const results = [{ id: toolCalls[0]!.id, name: "stock", output: 7 }];
    await llm.generate("a", {
      tools,
      messages: [
        { role: "user", text: "How many?" },
        { role: "assistant", text: "", toolCalls },
        { role: "tool", results },
      ],
    });
    for (const at of [1, 3]) {
      const [, turn] = server.calls[at]!.body["messages"] as { content: unknown[] }[];
      const reasoningText = { text: "hm", signature: `signature_${at}` };
      expect(turn!.content[0]).toEqual({ reasoningContent: { reasoningText } });
    }
  });

  const text = { contentBlockDelta: { contentBlockIndex: 0, delta: { text: "So" } } };
  test.each<[string, StubBehaviour]>([
    [
      "rateLimit",
      aws(429, "ThrottlingException", "Too many tokens, please wait before trying again."),
    ],
    [
      "rateLimit",
      aws(400, "ServiceQuotaExceededException", "Your request exceeds the service quota."),
    ],
    [
      "rateLimit",
      event("throttlingException", "Too many tokens, please wait before trying again."),
    ],
    ["tooLong", aws(400, "ValidationException", "Input is too long for requested model.")],
    [
      "tooLong",
      event("validationException", "The model returned the following errors: prompt is too long"),
    ],
    ["tooLong", { kind: "reply", text: "", rawFinish: "model_context_window_exceeded" }],
    ["missing", aws(400, "ValidationException", "The provided model identifier is invalid.")],
    [
      "missing",
      aws(
        400,
        "ValidationException",
        "Invocation of model ID x with on-demand throughput isn’t supported.",
      ),
    ],
    [
      "auth",
      aws(
        403,
        "AccessDeniedException",
        "You don't have access to the model with the specified model ID.",
      ),
    ],
    ["request", aws(400, "ValidationException", "A conversation is malformed.")],
    [
      "unusable",
      aws(424, "ModelErrorException", "Model produced invalid sequence as part of ToolUse."),
    ],
    ["unusable", { kind: "reply", rawFinish: "malformed_tool_use" }],
    ["refused", { kind: "reply", finishReason: "content-filter" }],
    ["server", event("serviceUnavailableException", "Bedrock is unable to process your request.")],
    ["stream", { kind: "exact", events: [text, { internalServerException: { message: "Oh" } }] }],
  ])("fails as %s (%#)", async (kind, behaviour) => {
    server.always(behaviour);
    const llm = await open({ provider: "bedrock", model: SONNET, apiKey: "key" });
    const stream = llm.stream("a", "Hi", { wait: 0 });
    const read = async () => {
      for await (const _ of stream);
    };
    await expect(read()).rejects.toMatchObject({ details: { kind } });
  });

  test("is asked for no longer an answer than it says that a model allows", async () => {
    const words =
      "The maximum tokens you requested exceeds the model limit of 10000. Try again with a maximum tokens value that is lower than 10000.";
    server.always(({ maxTokens = 0 }) =>
      maxTokens > 10_000 ? aws(400, "ValidationException", words) : undefined,
    );
    const model = {
      provider: "bedrock",
      model: "eu.amazon.nova-pro-v1:0",
      baseUrl: server.url,
      apiKey: "key",
    } as const;
    const llm = await models.open({ model, budgets: { mesh: { usd: 100 } } });
    for (const prompt of ["One", "Two"]) await llm.generate("a", prompt);
    expect(server.calls.slice(1).map(({ maxTokens }) => maxTokens)).toEqual([10_000, 10_000]);
  });

  test.for([
    ["eu.amazon.nova-2-lite-v1:0", "none", undefined],
    ["eu.amazon.nova-2-lite-v1:0", "medium", { type: "enabled", maxReasoningEffort: "medium" }],
    ["eu.amazon.nova-micro-v1:0", "none", undefined],
    ["eu.anthropic.claude-3-haiku-20240307-v1:0", "none", undefined],
  ] as const)("asks %s for the exact effort %s", async ([model, reasoningEffort, config]) => {
    const llm = await open({ provider: "bedrock", model, apiKey: "key" });
    await llm.generate("a", { prompt: "Hi", reasoningEffort, exact: true });
    const fields = server.calls[0]!.body["additionalModelRequestFields"];
    expect(fields).toEqual(config && { reasoningConfig: config });
  });

  test.for([
    ["eu.amazon.nova-micro-v1:0", "low"],
    ["us.deepseek.r1-v1:0", "none"],
  ] as const)("refuses to ask %s for the exact effort %s", async ([model, reasoningEffort]) => {
    const llm = await open({ provider: "bedrock", model, apiKey: "key" });
    const asked = llm.generate("a", { prompt: "Hi", reasoningEffort, exact: true });
    await expect(asked).rejects.toThrow("does not take reasoning_effort");
    expect(server.count).toBe(0);
  });

  test("refuses exact settings that Converse does not have, before it is paid", async () => {
    const llm = await open({ provider: "bedrock", model: SONNET, apiKey: "key" });
    await llm.generate("a", { prompt: "Hi", temperature: 0.2, stop: ["x"], exact: true });
    await expect(llm.generate("a", { prompt: "Hi", seed: 1, exact: true })).rejects.toThrow("seed");
    expect(server.count).toBe(1);
  });
});
