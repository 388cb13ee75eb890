import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

interface Chunk {
  readonly choices: readonly { readonly delta?: { readonly content?: string | null } }[];
}

/** Stands before a server of OpenAI's API, and passes on of each answer only as many pieces of text as the test allows. */
export async function pace(baseUrl: string) {
  const answers: { readonly pieces: string[]; isWhole: boolean }[] = [];
  let allowed = Infinity;
  let raised = Promise.withResolvers<void>();

  async function pass(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const sent = { pieces: [] as string[], isWhole: false };
    answers.push(sent);
    const answer = await fetch(baseUrl + request.url, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: await text(request),
    });
    response.writeHead(answer.status, { "content-type": answer.headers.get("content-type")! });
    for (const event of (await answer.text()).split(/(?<=\n\n)/)) {
      const chunk = event.startsWith("data: {") ? (JSON.parse(event.slice(6)) as Chunk) : undefined;
      const piece = chunk?.choices[0]?.delta?.content;
      if (piece) {
        // oxlint-disable-next-line no-unmodified-loop-condition -- allow() changes it
        while (sent.pieces.length >= allowed) await raised.promise;
        sent.pieces.push(piece);
      }
      response.write(event);
    }
    response.end();
    sent.isWhole = true;
  }

  const server = createServer((request, response) => {
    pass(request, response).catch(() => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** What it has passed on of each answer, the oldest first. */
    answers,
    allow(count: number): void {
      allowed = count;
      raised.resolve();
      raised = Promise.withResolvers();
    },
    [Symbol.dispose](): void {
      server.close().closeAllConnections();
    },
  };
}
