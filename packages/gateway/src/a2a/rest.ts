import { A2A_CONTENT_TYPE } from "@a2a-js/sdk";
import {
  A2AError,
  RequestMalformedError,
  restStatusFor,
  toJsonRpcError,
  toRestErrorBody,
} from "@a2a-js/sdk/errors";
import { isObject, quote } from "@plexus/core";
import { Refusal, headersOf, statusOf } from "../base/errors.ts";
import type { Exchange } from "../server/edge.ts";
import { stopsReader } from "../server/event-stream.ts";
import { SENT, readJson, sendJson } from "../server/exchange.ts";
import { dispatch, requestContextOf } from "./dispatch.ts";
import { a2aError, statusNameOf, versionMissing } from "./errors.ts";
import { fromLegacyBody, toLegacyBody } from "./legacy-rest.ts";
import { sendEvents } from "./sse.ts";
import type { Service } from "./request-context.ts";

const PUSH = "/tasks/{taskId}/pushNotificationConfigs";
const ROUTES = (
  [
    ["POST", "/message:send", "SendMessage"],
    ["POST", "/message:stream", "SendStreamingMessage"],
    ["GET", "/tasks", "ListTasks"],
    ["GET", "/tasks/{id}", "GetTask"],
    ["POST", "/tasks/{id}:cancel", "CancelTask"],
    ["GET", "/tasks/{id}:subscribe", "SubscribeToTask"],
    ["POST", "/tasks/{id}:subscribe", "SubscribeToTask"],
    ["POST", PUSH, "CreateTaskPushNotificationConfig"],
    ["GET", PUSH, "ListTaskPushNotificationConfigs"],
    ["GET", `${PUSH}/{id}`, "GetTaskPushNotificationConfig"],
    ["DELETE", `${PUSH}/{id}`, "DeleteTaskPushNotificationConfig"],
    ["GET", "/(?:extendedAgentCard|card)", "GetExtendedAgentCard"],
  ] as const
).map(([verb, path, method]) => ({
  verb,
  method,
  pattern: new RegExp(`^/a2a/[^/]+(?:/v1)?${path.replaceAll(/\{(\w+)\}/g, "(?<$1>[^/:]+)")}$`),
}));

/** Serves the HTTP+JSON binding. The paths of A2A 0.3 begin with `/v1`. */
export async function serveRest(service: Service, c: Exchange): Promise<Response> {
  const legacy = c.req.path.split("/")[3] === "v1";
  const type = { "content-type": legacy ? "application/json" : A2A_CONTENT_TYPE };
  const failure = (error: unknown) => (legacy ? toJsonRpcError(a2aError(error)) : errorBody(error));
  try {
    const context = await requestContextOf(service, c);
    const { method, ids } = routeOf(c);
    if (context.legacy && !legacy) throw versionMissing();
    if (method === "SubscribeToTask" && stopsReader(c)) return SENT;
    const given = c.req.method === "GET" ? queryOf(c) : objectOf(c);
    const outcome = await dispatch({ ...context, legacy }, method, {
      ...(legacy ? fromLegacyBody(given) : given),
      ...ids,
    });
    const body = (result: unknown) => (legacy ? toLegacyBody(method, result) : result);
    if (Symbol.asyncIterator in outcome) return await sendEvents(c, outcome, body, failure);
    if (outcome.result !== null) return sendJson(c, 200, body(outcome.result), type);
    c.env.outgoing.writeHead(204).end();
    return SENT;
  } catch (error) {
    return sendJson(c, errorBody(error).error.code, failure(error), {
      ...type,
      ...headersOf(error),
    });
  }
}

function routeOf({ req: { path, method } }: Exchange) {
  const found = ROUTES.filter(({ pattern }) => pattern.test(path));
  const route = found.find(({ verb }) => verb === method);
  if (route) return { method: route.method, ids: route.pattern.exec(path)!.groups };
  const allow = found.map(({ verb }) => verb).join(", ");
  if (allow)
    throw new Refusal(405, "INVALID_INPUT", `${quote(path)} takes ${allow}, not ${method}.`, {
      allow,
    });
  throw new Refusal(
    404,
    "INVALID_INPUT",
    `A2A has nothing at ${quote(path)}. Messages go to /a2a/<agent>/message:send.`,
  );
}

function queryOf({ req }: Exchange): object {
  return { ...req.query(), includeArtifacts: req.query("includeArtifacts") === "true" };
}

function objectOf(c: Exchange): object {
  const body = readJson(c) ?? {};
  if (isObject(body)) return body;
  throw new RequestMalformedError("The body must be a JSON object.");
}

function errorBody(error: unknown) {
  if (error instanceof A2AError) return toRestErrorBody(error, restStatusFor(error));
  return {
    error: {
      ...toRestErrorBody(a2aError(error), statusOf(error)).error,
      status: statusNameOf(error),
    },
  };
}
