// A service in the test's own process, which speaks the protocol of forward() without a helper.
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import OpenAI from "openai";
import { onTestFinished } from "vitest";

interface Posted {
  readonly id: string;
  readonly attempt: number;
  readonly input: unknown;
  readonly tenant?: string;
  readonly event?: { readonly key: string };
  readonly deadline?: string;
  readonly records: readonly {
    readonly route: string;
    readonly key: unknown[];
    readonly request?: object;
    readonly response: Record<string, unknown>;
  }[];
  readonly url: string;
  readonly models: string;
  readonly token: string;
}

export interface Work extends Posted {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly client: OpenAI;
  /** Posts JSON, or a text as it is, to the execution's address. */
  readonly post: (
    path: string,
    body: unknown,
    headers?: Record<string, string>,
  ) => Promise<Response>;
  /** The same, but resolves with the body, and rejects with a refusal's. */
  readonly host: (path: string, body: unknown) => Promise<Record<string, unknown>>;
  readonly say: (text: string, options?: OpenAI.RequestOptions) => Promise<string | null>;
}

/** Responds with what `handle` returns, unless that is undefined, and with 500 if it throws. */
export async function startService(handle: (work: Work) => unknown, port = 0) {
  const seen: Work[] = [];
  const open = new Set<ServerResponse>();
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    open.add(response.on("close", () => open.delete(response)));
    try {
      const work = workOf((await json(request)) as Posted, request, response);
      seen.push(work);
      const answer = await handle(work);
      if (answer !== undefined) response.end(JSON.stringify(answer));
    } catch (error) {
      response.writeHead(500).end((error as Error).message);
    }
  };
  const server = createServer((request, response) => void serve(request, response));
  await once(server.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/run`, seen, open };
}

function workOf(posted: Posted, request: IncomingMessage, response: ServerResponse): Work {
  const client = new OpenAI({ baseURL: posted.models, apiKey: posted.token });
  const post: Work["post"] = (path, body, headers) =>
    fetch(posted.url + path, {
      method: "POST",
      headers: { authorization: `Bearer ${posted.token}`, ...headers },
      body: typeof body === "string" ? body : JSON.stringify(body),
    });
  return {
    ...posted,
    request,
    response,
    client,
    post,
    async host(path, body) {
      const answer = await post(path, body);
      if (!answer.ok) throw new Error(await answer.text());
      return (await answer.json()) as Record<string, unknown>;
    },
    async say(content, options) {
      const asked = { model: "main", messages: [{ role: "user" as const, content }] };
      return (await client.chat.completions.create(asked, options)).choices[0]!.message.content;
    },
  };
}
