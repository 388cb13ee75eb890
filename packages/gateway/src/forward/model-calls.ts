// The gateway's APIs for models, with each call as an effect of the forwarded handler.
import type { IncomingMessage, ServerResponse } from "node:http";
import { canonicalJson, isMeshError, quote, toJson, toMeshError } from "@plexus/core";
import type { Answer, CallOptions, Models } from "@plexus/llm";
import { Refusal, disclosed, statusOf } from "../base/errors.ts";
import { askOf } from "../models/ask.ts";
import { completions } from "../models/completions.ts";
import { AnswerConstraints } from "../models/constraints.ts";
import type { Chat, Dialect } from "../models/dialect.ts";
import { embeddingsOf, readEmbeddings } from "../models/embeddings.ts";
import { requestFault } from "../models/failures.ts";
import { messages } from "../models/messages.ts";
import { MetadataSealer } from "../models/metadata-sealer.ts";
import { Replier } from "../models/reply.ts";
import { responses } from "../models/responses.ts";
import { openAiError } from "../models/wire.ts";
import { EventStream } from "../server/event-stream.ts";
import { writeJson } from "../server/exchange.ts";
import { MODEL, type RecordedCalls } from "./recorded-calls.ts";
import type { Round } from "./round.ts";

const DIALECTS = new Map<string, Dialect>([
  ["/v1/chat/completions", completions],
  ["/v1/responses", responses],
  ["/v1/messages", messages],
]);
const EMBEDDINGS = "/v1/embeddings";

/** The service is the handler's own code, so the key need not be secret. Every host must know it. */
const sealer = new MetadataSealer({ key: async () => Buffer.alloc(32) }, "forward");

interface Parts {
  readonly round: Round;
  readonly calls: RecordedCalls;
}

interface ModelRequest {
  readonly path: string;
  readonly body: unknown;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
}

/** Makes a model call, unless one with this content or key is recorded. */
type Recorded = <T>(
  content: unknown,
  call: (models: Models, how: CallOptions) => Promise<T>,
) => Promise<T>;

/** Answers a request below `/v1`. Errors are written in the format of its API. */
export async function serveModel(parts: Parts, asked: ModelRequest): Promise<void> {
  const { path, body, request, response } = asked;
  const dialect = DIALECTS.get(path);
  const told = (error: unknown) =>
    disclosed(parts.round.telling(requestFault(error) ?? toMeshError(error)));
  try {
    const recorded = recorderOf(parts, asked);
    if (dialect)
      return await chatWith(recorded, dialect.read(body, request.headers), response, told);
    if (path !== EMBEDDINGS) {
      const known = [...DIALECTS.keys(), EMBEDDINGS].join(", ");
      throw new Refusal(404, "NO_CAPABILITY", `There is no route ${quote(path)}, only ${known}.`);
    }
    const wanted = readEmbeddings(body);
    const { model, input, dimensions } = wanted;
    const made = await recorded({ model, input, dimensions }, (models, how) =>
      models.embed(model, input, { ...how, ...(dimensions && { dimensions }) }),
    );
    writeJson(response, 200, embeddingsOf(wanted, made));
  } catch (error) {
    const failure = told(error);
    writeJson(response, statusOf(failure), (dialect?.errorOf ?? openAiError)(failure));
  }
}

function recorderOf({ round, calls }: Parts, asked: ModelRequest): Recorded {
  const { models } = round.execution.options;
  if (models === undefined)
    throw new Refusal(400, "INVALID_CONTRACT", "To call models, give forward() the option models.");
  const named = asked.request.headers["plexus-key"];
  const key = named === undefined ? undefined : ([String(named)] as const);
  return (content, call) =>
    calls.record(
      { name: MODEL, content: canonicalJson(toJson(content)), key, response: asked.response },
      (idempotencyKey) => call(models, { idempotencyKey, signal: round.signal, confirm: true }),
      // The service can mend its own request, as by shortening it. The host decides on all else.
      (error) => !requestFault(error) && !isMeshError(error, "INVALID_INPUT"),
    );
}

async function chatWith(
  recorded: Recorded,
  chat: Chat,
  response: ServerResponse,
  told: (error: unknown) => unknown,
): Promise<void> {
  const { model } = chat;
  const constraints = new AnswerConstraints(chat);
  const reply = new Replier(chat, constraints, sealer);
  // The key comes from the parsed request, which lacks the random ids of earlier responses.
  const ask = await askOf(chat, sealer);
  const check = (said: Parameters<AnswerConstraints["problem"]>[0]) =>
    constraints.problem(said) ?? true;
  const whole = () =>
    recorded([model, ask], (llm, how) => llm.generate(model, ask, { ...how, check }));
  if (!chat.stream) return writeJson(response, 200, await reply.whole(await whole()));

  const events = new EventStream({ env: { outgoing: response } });
  let isLive = false;
  // The call continues if the client leaves, so that a retry finds its record.
  const live = async (llm: Models, how: CallOptions): Promise<Answer> => {
    isLive = true;
    const stream = llm.stream(model, ask, how);
    for await (const text of stream) void events.send(reply.piece(text, stream.label));
    return reply.checked(await stream.answer);
  };
  // Tool calls come in the last frames, so the service acts on none before it is recorded.
  async function* frames(): AsyncGenerator<string> {
    const answer = await (constraints.whole ? whole() : recorded([model, ask], live));
    if (isLive) yield await reply.end(answer);
    else yield* reply.frames(Promise.resolve(answer));
  }
  await events.pour(
    frames(),
    (error) => chat.writer.failed(told(error)),
    () => chat.writer.waiting?.(),
  );
}
