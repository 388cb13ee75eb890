import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import Anthropic from "@anthropic-ai/sdk";
import { Octokit } from "@octokit/core";
import { fromWireError, isUnclear, outageOf, toMeshError, withRootCause } from "@plexus/core";
import { generateText } from "ai";
import OpenAI from "openai";
import { Stripe } from "stripe";
import { describe, expect, test } from "vitest";

type Client = (url: string) => Promise<unknown>;

const messages = [{ role: "user" as const, content: "Hello" }];
const aiSdk = (maxRetries: number) => (baseURL: string) =>
  generateText({
    model: createOpenAICompatible({ name: "p", baseURL })("m"),
    messages,
    maxRetries,
  });
const CLIENTS = {
  OpenAI: (baseURL) =>
    new OpenAI({ baseURL, apiKey: "k", maxRetries: 0 }).chat.completions.create({
      model: "m",
      messages,
    }),
  Anthropic: (baseURL) =>
    new Anthropic({ baseURL, apiKey: "k", maxRetries: 0 }).messages.create({
      model: "m",
      max_tokens: 5,
      messages,
    }),
  "AI SDK": aiSdk(0),
  Octokit: (baseUrl) => new Octokit({ baseUrl }).request("GET /user"),
  Stripe(url) {
    const { hostname: host, port } = new URL(url);
    return new Stripe("k", { host, port, protocol: "http", maxNetworkRetries: 0 }).refunds.create({
      charge: "c",
    });
  },
  async fetch(url) {
    throw new Error("The shop has refused.", { cause: await fetch(`${url}/?key=secret`) });
  },
} satisfies Record<string, Client>;

/** Returns the error of a handler whose client meets this answer. */
async function errorOf(client: Client, status: number | "closed" | "reset", headers = {}) {
  const server = createServer((request, response) => {
    if (typeof status !== "number") {
      request.socket.resetAndDestroy();
      return;
    }
    response.writeHead(status, { "content-type": "application/json", ...headers });
    response.end(JSON.stringify({ error: { message: "Not now." } }));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  if (status === "closed") await once(server.close(), "close");
  const error = await client(url).then(() => expect.unreachable(), toMeshError);
  server.close().closeAllConnections();
  return error;
}

describe.each(Object.entries<Client>(CLIENTS))("an error of %s", (_, client) => {
  test.each([429, 502, 503, 521, 522, 523, 529, 530])(
    "states HTTP %i and its pause, also in another process",
    async (status) => {
      const error = await errorOf(client, status, { "Retry-After": "7" });
      const outage = { kind: status === 429 ? "rate-limit" : "down", afterMs: 7_000 };
      expect(outageOf(error)).toMatchObject(outage);
      expect(outageOf(fromWireError(error.toJSON()))).toMatchObject(outage);
      expect(withRootCause(error)).toContain(`HTTP ${status}`);
      expect(JSON.stringify(error)).not.toContain("secret");
    },
  );

  test("states a refused connection", async () => {
    expect(outageOf(await errorOf(client, "closed"))).toMatchObject({ text: "ECONNREFUSED" });
  });

  test.each([400, 403, 500, 504, "reset"] as const)("is no outage for %s", async (status) => {
    const error = await errorOf(client, status);
    expect(outageOf(error)).toBeUndefined();
    const mayBeStray = status !== 400 && status !== 403;
    expect(isUnclear(error)).toBe(mayBeStray);
    expect(isUnclear(fromWireError(error.toJSON()))).toBe(mayBeStray);
  });
});

test("the AI SDK states the outage after its own retries", async () => {
  const error = await errorOf(aiSdk(2), 503, { "retry-after-ms": "5" });
  expect(error.cause).toMatchObject({ name: "AI_RetryError" });
  expect(outageOf(error)).toMatchObject({ afterMs: 5 });
});

test("GitHub's 403 is a rate limit if its headers say so", async () => {
  const error = await errorOf(CLIENTS.Octokit, 403, {
    date: new Date(1_800_000_000_000).toUTCString(),
    "x-ratelimit-remaining": "0",
    "x-ratelimit-reset": "1800000090",
  });
  expect(outageOf(error)).toMatchObject({ kind: "rate-limit", afterMs: 90_000 });
});
