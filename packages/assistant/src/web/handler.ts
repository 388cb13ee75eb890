import {
  DEFAULT_TENANT,
  MeshError,
  Quotas,
  RESERVED_TENANT,
  Refusal,
  assistantContract,
  headersOf,
  isMeshError,
  onAbort,
  parseJsonBody,
  quote,
  raceSignal,
  statusOf,
} from "@plexus/core";
import type { ConnectOptions, Mesh } from "@plexus/mesh";
import type { Assistant } from "../assistant.ts";
import { nameOf } from "../client/conversation.ts";
import { LARGE_UPLOAD_BYTES } from "../client/upload-queue.ts";
import { readRaw } from "../raw-body.ts";
import { bodyOf } from "./frames-body.ts";
import { checkHandlerOptions, type ChatHandlerOptions, type ChatOwner } from "./handler-options.ts";
import { LargePosts, type Post } from "./large-posts.ts";
import { assertOrigin } from "./origin.ts";
import { RequestLifetime } from "./request-lifetime.ts";
import { CHAT_ROUTES, type ChatRoute } from "./routes.ts";
import { sharedConnection, type ChatConnection } from "./shared-connection.ts";
import { nextShutdown } from "./shutdown.ts";

const FIRST_COPY = Symbol.for("plexus.chatHandler");
/** Limits on a JSON body. A million values take at most about 60 MB, and 16 MiB of real messages have fewer. */
const JSON_LIMITS = { values: 1_000_000, levels: 100 };
const PRIVATE = { "cache-control": "no-store, no-transform" };
const STREAM = {
  ...PRIVATE,
  "content-type": "text/event-stream",
  "x-accel-buffering": "no",
  // A closing server still serves its open connections, so a page would resume on the same one for ever.
  connection: "close",
};

/**
 * Returns a fetch handler that connects the AI SDK's `useChat` to an assistant. Mount it at a path and at all below it, for GET, POST
 * and DELETE. It keeps nothing between requests, so any number of servers can run it. A closed connection does not stop a turn.
 *
 * Give it the options of `connect`, and it connects at its first request, once for the process, and disconnects after SIGTERM.
 * Or give it a mesh that you connect and close yourself.
 *
 * @example
 * ```ts
 * import { chatHandler } from "plexus/assistant";
 *
 * declare function signedIn(request: Request): Promise<string | undefined>;
 *
 * const handler = chatHandler({ name: "web" }, "support", {
 *   owner: async (request) => ({ user: await signedIn(request) }),
 * });
 * export { handler as DELETE, handler as GET, handler as POST };
 * ```
 */
export function chatHandler<const Context = unknown>(
  mesh: Mesh | ConnectOptions,
  assistant: Assistant<unknown, Context> | string,
  options: ChatHandlerOptions<NoInfer<Context>>,
): (request: Request) => Promise<Response> {
  if (isMesh(mesh)) return handlerOn({ log: mesh.log, use: () => mesh }, assistant, options);
  // Hot reloading may load Plexus itself again, and a mesh works only with the copy that made it. So the first copy serves all routes.
  const kept = globalThis as { [FIRST_COPY]?: typeof connectingHandler };
  return (kept[FIRST_COPY] ??= connectingHandler)(mesh, assistant, options);
}

function isMesh(mesh: Mesh | ConnectOptions): mesh is Mesh {
  return "threads" in Object(mesh);
}

function connectingHandler(
  connection: ConnectOptions,
  assistant: Assistant | string,
  options: ChatHandlerOptions,
) {
  if (typeof connection !== "object" || connection === null || "then" in connection) {
    const text = `chatHandler takes the options of connect(), such as { name: "web" }, or the mesh that \`await connect()\` returns.`;
    throw new MeshError("INVALID_INPUT", text);
  }
  return handlerOn(sharedConnection(connection), assistant, options);
}

function handlerOn(
  connection: ChatConnection,
  assistant: Assistant | string,
  options: ChatHandlerOptions,
): (request: Request) => Promise<Response> {
  const { owner, context, maxBodyBytes, maxStreamMs, origins, rate, maxOpen, pageHistory } =
    checkHandlerOptions(options);
  const { log } = connection;
  assistantContract(nameOf(assistant)); // a malformed name fails now

  /** Reduces an error to the fields that are safe to send to a browser. */
  function forCustomer(error: unknown): Pick<MeshError, "code" | "message" | "retryable"> {
    if (!isMeshError(error)) {
      log.error({ err: error }, "a chat handler has failed to answer a request");
      return { code: "AGENT_FAILED", message: "The server has failed.", retryable: false };
    }
    const { code, message, retryable } = error;
    const isOutage = code === "NOT_CONNECTED"; // its message names the broker
    return { code, message: isOutage ? "The chat cannot be reached now." : message, retryable };
  }

  const refuse = (error: unknown) =>
    Response.json(
      { error: forCustomer(error) },
      { status: statusOf(error), headers: { ...PRIVATE, ...headersOf(error) } },
    );

  const quotas = new Quotas(maxOpen);
  const posts = new LargePosts();
  let shutdown: AbortSignal | undefined;

  return async (request) => {
    let post: Post | undefined;
    let body: ReadableStream<Uint8Array> | undefined;
    const life = new RequestLifetime(request, maxStreamMs, (shutdown ??= nextShutdown()));
    const { signal } = life;
    try {
      assertOrigin(request, origins);
      const login = await owner(request);
      const { user, tenant } = login ?? {};
      if (user === undefined || user === null || user === "") {
        throw new Refusal(401, "UNAUTHORIZED", "Sign in to chat.");
      }
      if (tenant === DEFAULT_TENANT) throw new Refusal(403, "UNAUTHORIZED", RESERVED_TENANT);
      const key = keyOf(login);
      quotas.take(key, rate);
      onAbort(signal, quotas.hold(key));
      const url = new URL(request.url);
      const found = routeOf(request.method, url.pathname);
      if (found === undefined) {
        const known = CHAT_ROUTES.map(({ method, path }) => `${method} …${path}`).join(", ");
        throw new Refusal(404, "INVALID_INPUT", `A chat has the routes ${known}.`);
      }
      life.watchLogin(
        async () => keyOf(await owner(request)) === key,
        (error) => log.warn({ err: error }, "a chat handler cannot check a login again"),
      );
      const mesh = await connection.use(signal);
      const length = Number(request.headers.get("content-length"));
      const { pace } = (post = posts.begin(key, length));
      const person = { user, tenant: tenant ?? undefined };
      const answering = found.route.answer({
        mesh,
        assistant,
        owner: person,
        context: context && (() => context(request, { ...person })),
        messageMetadata: options.messageMetadata,
        pageHistory,
        id: found.id,
        job: found.job,
        query: url.searchParams,
        lastEventId: request.headers.get("last-event-id") ?? undefined,
        signal,
        json: () => readJson(request, maxBodyBytes, pace),
      });
      const answer = await raceSignal(answering, signal);
      if (answer === undefined) return new Response(null, { status: 204, headers: PRIVATE });
      if ("json" in answer) return Response.json(answer.json, { headers: PRIVATE });
      if (answer.endless) life.limitEndless();
      body = await bodyOf(answer, (error) => answer.failed(forCustomer(error)), life);
      return new Response(body, { headers: { ...STREAM, ...answer.headers } });
    } catch (error) {
      post?.refused(error);
      return refuse(error);
    } finally {
      post?.[Symbol.dispose]();
      if (body === undefined) life.end();
    }
  };
}

/** Builds a user's key. The key includes the tenant, because the same user name in two tenants means two people. */
function keyOf(login: ChatOwner): string {
  return JSON.stringify([login?.tenant, login?.user]);
}

/** Finds a route by the end of the path, because the handler does not know where it is mounted. */
function routeOf(
  method: string,
  pathname: string,
): { route: ChatRoute; id: string; job: string } | undefined {
  for (const route of CHAT_ROUTES) {
    const match = new RegExp(`${route.path.replaceAll(/:\w+/g, "([^/]+)")}$`).exec(pathname);
    if (route.method !== method || match === null) continue;
    try {
      return {
        route,
        id: decodeURIComponent(match[1] ?? ""),
        job: decodeURIComponent(match[2] ?? ""),
      };
    } catch {
      throw new MeshError(
        "INVALID_INPUT",
        `${quote(match.slice(1).join("/"))} is not percent-encoded.`,
      );
    }
  }
  return undefined;
}

async function readJson(request: Request, most: number, pace: Post["pace"]): Promise<unknown> {
  // A form on another site can post with the user's cookies, but not with this type.
  if (!/^application\/json\s*(?:;|$)/i.test(request.headers.get("content-type") ?? "")) {
    throw new MeshError("INVALID_INPUT", 'Send JSON with "Content-Type: application/json".');
  }
  const raw = await readRaw(request, most, pace);
  if (raw === undefined) throw new MeshError("MESSAGE_TOO_LARGE", `A body may have ${most} bytes.`);
  const value = parseJsonBody(raw, JSON_LIMITS);
  // Frees a large body at once. A small one shares its memory with other buffers.
  if (raw.length > LARGE_UPLOAD_BYTES) (raw.buffer as ArrayBuffer).transfer(0);
  return value;
}
