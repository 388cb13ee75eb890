import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

/** The status of an answer, and the seconds of its `Retry-After`. */
type Answer = number | "silence" | readonly [status: number, retryAfter: number];

/** An API that notes when each request arrives. */
export async function startApi() {
  const requests: { readonly path: string; readonly atMs: number; readonly status: number }[] = [];
  const server = createServer(({ url }, response) => {
    const path = url!.slice(1);
    const answer = api.answer(path);
    if (answer === "silence") return;
    const [status, retryAfter] = [answer].flat() as [number, number?];
    requests.push({ path, atMs: performance.now(), status });
    response.writeHead(status, retryAfter ? { "retry-after": `${retryAfter}` } : {}).end("words");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const api = {
    url,
    requests,
    answer: (_path: string): Answer => 200,
    call: callerOf(url),
    /** The most requests that have arrived within one second. */
    get peak(): number {
      const within = (fromMs: number) =>
        requests.filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + 1_000).length;
      return Math.max(...requests.map(({ atMs }) => within(atMs)));
    },
    [Symbol.dispose]() {
      server.close().closeAllConnections();
    },
  };
  return api;
}

export function callerOf(url: string) {
  return async (path: string, signal?: AbortSignal): Promise<string> => {
    const response = await fetch(`${url}/${path}`, { signal: signal ?? null });
    const body = await response.text();
    if (!response.ok) throw new Error(body, { cause: response });
    return body;
  };
}
