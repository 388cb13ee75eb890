import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { onTestFinished } from "vitest";

const TOPICS = [/dog|puppy|pet/i, /refund|money back/i, /vegan|diet/i, /^/];

/** A stand-in for embedding models, in the shapes of OpenAI and Google. It knows three topics; each model puts them elsewhere. */
export interface EmbeddingServer {
  url: string;
  readonly texts: string[];
  /** What it answers instead. */
  fault: { status: number; body: unknown } | undefined;
}

type Content = { content: { parts: { text: string }[] } };
type Body = Content & {
  model: string;
  input?: string[];
  dimensions?: number;
  requests?: Content[];
};

/** It ends with the test. */
export async function startEmbeddings(usual = 64): Promise<EmbeddingServer> {
  const own: EmbeddingServer = { url: "", texts: [], fault: undefined };
  const answer = (body: Body): unknown => {
    const texts = body.input ?? (body.requests ?? [body]).map((one) => one.content.parts[0]!.text);
    own.texts.push(...texts);
    const size = body.dimensions ?? usual;
    const vectors = texts.map((text) => {
      const topic = TOPICS.findIndex((one) => one.test(text));
      const place = size - 1 - topic - (body.input ? body.model.length : 0);
      return Array.from({ length: size }, (_, i) => Number(i === place));
    });
    if (body.requests) return { embeddings: vectors.map((values) => ({ values })) };
    if (!body.input) return { embedding: { values: vectors[0] } };
    const data = vectors.map((embedding, index) => ({ embedding, index })).toReversed();
    return { data, usage: { prompt_tokens: texts.length * 10 } };
  };
  const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
    void json(request).then((asked) => {
      const { status, body } = own.fault ?? { status: 200, body: answer(asked as Body) };
      response.writeHead(status, { "content-type": "application/json" });
      return response.end(JSON.stringify(body));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  own.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1`;
  return own;
}
