import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { Ledger } from "../tool-loops/ledger.ts";

const MAX_MS = 100;
const usage = { prompt_tokens: 100, completion_tokens: 20 };

/** A synthetic model in OpenAI's format at `<url>/<host>`. It enters each paid call into a ledger, and answers with the call's receipt. */
export async function startProvider(random: () => number) {
  const ledger = new Ledger();
  const outage = { on: false, refused: 0 };
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    const answer = async (body: unknown): Promise<void> => {
      response.setHeader("content-type", "application/json");
      if (outage.on) {
        outage.refused++;
        response.writeHead(500).end('{"error":{"message":"The server had an error."}}');
        return;
      }
      const { content } = (body as { messages: { content: string }[] }).messages.at(-1)!;
      const call = ledger.begin(content, request.url!.split("/")[1]!, Date.now());
      await sleep(random() * MAX_MS);
      call.end = { at: Date.now(), how: response.closed ? "cut" : "answered" };
      const message = { role: "assistant", content: call.receipt };
      const choices = [{ index: 0, message, finish_reason: "stop" }];
      response.end(JSON.stringify({ id: call.receipt, created: 1, model: "m", choices, usage }));
    };
    json(request)
      .then(answer)
      .catch(() => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    ledger,
    outage,
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
}
