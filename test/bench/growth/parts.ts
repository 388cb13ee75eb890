import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { openModels } from "@plexus/llm";
import type { Mesh } from "@plexus/mesh";
import { sleep } from "../clock.ts";

type Step = (index: number) => unknown;
export type Reply = [status: number, type: string, body: string];

export const range = (length: number): number[] => [...Array(length).keys()];

/** Random text, which does not compress. */
export const words = (bytes: number): string =>
  randomBytes(bytes / 2)
    .toString("hex")
    .replaceAll(/(.{7})./g, "$1 ");

export async function inTurn(count: number, step: Step): Promise<void> {
  for (const index of range(count)) await step(index);
}

/** Keeps 32 steps open. */
export async function sideBySide(count: number, step: Step): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count) await step(next++);
  };
  await Promise.all(range(32).map(work));
}

export async function until<T>(find: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (; ; await sleep(20)) {
    const found = await find();
    if (found) return found;
  }
}

/** Returns the URL of an HTTP server that lives as long as the process. */
export async function listen(answer: (body: string) => Promise<Reply>): Promise<string> {
  const server = createServer((request, response) => {
    void text(request)
      .then(answer)
      .then(([status, type, body]) =>
        response.writeHead(status, { "content-type": type }).end(body),
      );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Opens a stand-in model that calls the tool `look` so many times, and then answers with text. */
export async function models(mesh: Mesh, calls = 0) {
  const messageFor = (request: string) => {
    if (/You summarise|Summarise the messages/.test(request))
      return { content: '{"summary":"They have talked.","decisions":[]}' };
    if (calls-- <= 0) return { content: words(400) };
    const look = { name: "look", arguments: `{"page":${calls}}` };
    return { tool_calls: [{ index: 0, id: randomUUID(), type: "function", function: look }] };
  };
  const baseUrl = await listen(async (request) => {
    const message = messageFor(request);
    const streams = request.includes('"stream":true');
    const choice = {
      index: 0,
      finish_reason: message.content ? "stop" : "tool_calls",
      [streams ? "delta" : "message"]: { role: "assistant", ...message },
    };
    const usage = { prompt_tokens: request.length >> 2, completion_tokens: 100 };
    const json = JSON.stringify({ id: "x", created: 1, model: "m", choices: [choice], usage });
    return streams
      ? [200, "text/event-stream", `data: ${json}\n\ndata: [DONE]\n\n`]
      : [200, "application/json", json];
  });
  const groups = { default: { deployments: [{ model: "m", baseUrl }] } };
  return openModels({ fleet: mesh, groups });
}
