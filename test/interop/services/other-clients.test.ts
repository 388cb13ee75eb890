import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import { createServer as createTcpServer, type AddressInfo, type Server } from "node:net";
import Anthropic from "@anthropic-ai/sdk";
import * as grpc from "@grpc/grpc-js";
import { Octokit } from "@octokit/core";
import { fromWireError, isBadRequest, outageOf, toMeshError } from "@plexus/core";
import { OAuth2Client } from "google-auth-library";
import { Client as Postgres } from "pg";
import { expect, onTestFinished, test } from "vitest";

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function urlOf(listener: RequestListener): Promise<string> {
  return `http://127.0.0.1:${await listen(createServer(listener))}`;
}

const answering = (status: number, body: unknown) =>
  urlOf((_, response) => {
    response.writeHead(status, { "content-type": "application/json", connection: "close" });
    response.end(JSON.stringify(body));
  });

/** Returns the outage that a call's error states, which must also reach another process. */
async function outageAfter(call: Promise<unknown>) {
  const error = await call.then(() => expect.unreachable(), toMeshError);
  const outage = outageOf(error);
  expect(outageOf(fromWireError(error.toJSON()))?.kind).toBe(outage?.kind);
  return outage;
}

test.each([
  ["overloaded_error", "down"],
  ["rate_limit_error", "rate-limit"],
  ["invalid_request_error", undefined],
])("Anthropic's %s inside a stream is %s", async (type, kind) => {
  const baseURL = await urlOf((_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream", connection: "close" });
    response.end(`event: error\ndata: ${JSON.stringify({ type: "error", error: { type } })}\n\n`);
  });
  const request = { model: "m", max_tokens: 5, messages: [], stream: true as const };
  const stream = await new Anthropic({ baseURL, apiKey: "k" }).messages.create(request);
  expect((await outageAfter(Array.fromAsync(stream)))?.kind).toBe(kind);
});

test.each([
  ["rateLimitExceeded", "rate-limit"],
  ["userRateLimitExceeded", "rate-limit"],
  ["insufficientFilePermissions", undefined],
])("Google's 403 with the reason %s is %s", async (reason, kind) => {
  const url = await answering(403, { error: { code: 403, message: "No.", errors: [{ reason }] } });
  const call = new OAuth2Client().transporter.request({ url, noProxy: [url] });
  expect((await outageAfter(call))?.kind).toBe(kind);
});

test("GitHub's secondary rate limit and that of GraphQL need no header", async () => {
  const page = "https://docs.github.com/rest/rate-limits#about-secondary-rate-limits";
  const rest = new Octokit({ baseUrl: await answering(403, { documentation_url: page }) });
  expect(await outageAfter(rest.request("GET /user"))).toMatchObject({ kind: "rate-limit" });
  const errors = [{ type: "RATE_LIMITED", message: "No." }];
  const { graphql } = new Octokit({ baseUrl: await answering(200, { errors }) });
  expect(await outageAfter(graphql("{ viewer { id } }"))).toMatchObject({ kind: "rate-limit" });
});

const same = (buffer: Buffer) => buffer;

test.each([
  [grpc.status.UNAVAILABLE, 1, { kind: "down", text: "gRPC 14" }],
  [grpc.status.RESOURCE_EXHAUSTED, 1, { kind: "rate-limit", text: "gRPC 8" }],
  [grpc.status.UNAVAILABLE, 200, undefined], // the server refuses the message for its size first
  [grpc.status.NOT_FOUND, 1, undefined],
])("gRPC's status %i for a message of %i bytes is %o", async (code, bytes, outage) => {
  const server = new grpc.Server({ "grpc.max_receive_message_length": 100 });
  const refuse: grpc.handleUnaryCall<Buffer, Buffer> = (_, reply) => reply({ code });
  server.register("/shop/order", refuse, same, same, "unary");
  const port = await new Promise((bound) => {
    server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (_, at) => bound(at));
  });
  const options = { "grpc.enable_http_proxy": 0 };
  const client = new grpc.Client(
    `127.0.0.1:${String(port)}`,
    grpc.credentials.createInsecure(),
    options,
  );
  onTestFinished(() => (client.close(), server.forceShutdown()));
  const call = new Promise((_, reject) => {
    client.makeUnaryRequest("/shop/order", same, same, Buffer.alloc(bytes), reject);
  });
  expect(await outageAfter(call)).toEqual(outage);
});

test.each([
  ["57P03", { kind: "down", text: "57P03" }],
  ["53300", { kind: "down", text: "53300" }],
  ["28P01", undefined],
])("PostgreSQL's refusal of a connection with %s is %o", async (code, outage) => {
  const fields = Buffer.from(`SFATAL\0C${code}\0MNo.\0\0`);
  const refusal = Buffer.concat([Buffer.from([69, 0, 0, 0, fields.length + 4]), fields]);
  const port = await listen(createTcpServer((one) => one.once("data", () => one.end(refusal))));
  const client = new Postgres({ host: "127.0.0.1", port, user: "shop" });
  expect(await outageAfter(client.connect())).toEqual(outage);
});

// These clients are large, so the errors are synthetic, with the fields that the clients set.
const aws = (name: string, httpStatusCode: number) => ({ name, $metadata: { httpStatusCode } });
const slack = (kind: string, more: object) => ({ code: `slack_webapi_${kind}_error`, ...more });

test.each<[object, object | undefined]>([
  [aws("InternalFailure", 503), { kind: "down", text: "HTTP 503" }],
  [aws("ThrottlingException", 400), { kind: "rate-limit", text: "ThrottlingException" }],
  [aws("RequestLimitExceeded", 400), { kind: "rate-limit", text: "RequestLimitExceeded" }],
  [aws("ValidationException", 400), undefined],
  [
    { ...aws("SlowDown", 503), $response: { headers: { "retry-after": "3" } } },
    { kind: "down", text: "HTTP 503", afterMs: 3_000 },
  ],
  [
    slack("rate_limited", { retryAfter: 30 }),
    { kind: "rate-limit", text: "slack_webapi_rate_limited_error", afterMs: 30_000 },
  ],
  [slack("request", { original: { code: "ENOTFOUND" } }), { kind: "down", text: "ENOTFOUND" }],
  [slack("platform", { data: { error: "channel_not_found" } }), undefined],
  [{ code: "ER_CON_COUNT_ERROR" }, { kind: "down", text: "ER_CON_COUNT_ERROR" }],
  [{ code: 14 }, undefined],
  [{ name: "ThrottleSettingsInvalid" }, undefined],
])("an error with the fields %j is %j", async (fields, outage) => {
  expect(await outageAfter(Promise.reject(Object.assign(new Error("No."), fields)))).toEqual(
    outage,
  );
});

test("a 400 that reports a rate limit is no bad request", () => {
  expect(isBadRequest(aws("ValidationException", 400))).toBe(true);
  expect(isBadRequest(aws("ThrottlingException", 400))).toBe(false);
});
