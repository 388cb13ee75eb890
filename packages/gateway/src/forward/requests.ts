import type { IncomingMessage, ServerResponse } from "node:http";
import { didYouMean, quote, toJson, toMeshError, type EffectKey } from "@plexus/core";
import { z } from "zod";
import { Refusal, disclosed } from "../base/errors.ts";
import { writeError } from "../server/exchange.ts";
import { parseBody, readBody, stringify, valueFor, withBigints } from "./bodies.ts";
import { problemsOf } from "./options.ts";
import { ServiceQuestions, meshOf } from "./questions.ts";
import { RecordedCalls } from "./recorded-calls.ts";
import { concernsHost, type Round } from "./round.ts";
import { ServiceEffects } from "./service-effects.ts";

const anyJson = z.unknown().transform(withBigints);
/** Most languages send null for a field that is not set. */
const optional = <S extends z.ZodType>(schema: S) =>
  schema.nullish().transform((value) => value ?? undefined);
const key = z
  .union([z.string(), z.tuple([z.string()], anyJson)], 'expected a name, or ["name", id, …]')
  .transform((one) => (typeof one === "string" ? [one] : one) as unknown as EffectKey);

const Start = z.strictObject({ key });
const reason = z.string().min(1, "expected the reason of the failure, or null after a success");
const Finish = z.strictObject({ key, result: optional(anyJson), error: optional(reason) });
const Ask = z.strictObject({
  key,
  question: anyJson,
  schema: optional(z.record(z.string(), anyJson)).transform((one) => one ?? { type: "boolean" }),
  to: optional(z.union([z.string(), z.array(z.string())])),
  expires: optional(z.union([z.string(), z.number()])),
  otherwise: optional(anyJson),
});
const Call = z.strictObject({
  agent: z.string(),
  capability: z.string(),
  input: z.unknown().optional(),
  key: optional(key),
});

const FINISH = "/effects/finish";

/** Answers what the service asks of its host in one round. */
export class Requests {
  readonly round: Round;
  readonly calls: RecordedCalls;
  readonly #effects: ServiceEffects;
  readonly #questions: ServiceQuestions;

  constructor(round: Round) {
    this.round = round;
    this.calls = new RecordedCalls(round);
    this.#effects = new ServiceEffects(round, this.calls);
    this.#questions = new ServiceQuestions(round);
  }

  /** Never rejects. */
  async serve(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { round } = this;
    try {
      if (request.method !== "POST") throw new Refusal(405, "INVALID_INPUT", "Send a POST.");
      const isModel = path.startsWith("/v1/");
      const body = parseBody(await readBody(request), !isModel);
      // An effect that has begun may still be recorded.
      if (round.refusal && path !== FINISH) throw round.refusal;
      if (isModel) {
        const { serveModel } = await import("./model-calls.ts");
        return await serveModel(this, { path, body, request, response });
      }
      const text = stringify(await this.#answer(path, body, response));
      response.setHeader("content-type", "application/json").end(text);
    } catch (error) {
      writeError(response, disclosed((round.lastError = toMeshError(error))));
    }
  }

  async #answer(path: string, body: unknown, response: ServerResponse): Promise<unknown> {
    switch (path) {
      case "/effects/start":
        return this.#effects.start(read(Start, body).key, response);
      case FINISH: {
        const { key: finished, result = null, error } = read(Finish, body);
        if (error === undefined) return { result: await this.#effects.finish(finished, result) };
        await this.#effects.fail(finished, error);
        return {};
      }
      case "/questions":
        return this.#questions.ask(read(Ask, body));
      case "/calls":
        return { output: await this.#call(read(Call, body), response) };
      default: {
        const text = `There is no route ${quote(path)}, only /effects/start, /effects/finish, /questions, /calls and the models at /v1.`;
        throw new Refusal(404, "NO_CAPABILITY", text);
      }
    }
  }

  #call(call: z.output<typeof Call>, response: ServerResponse): Promise<unknown> {
    const { round } = this;
    const { calls = [] } = round.execution.options;
    const name = `${call.agent}.${call.capability}`;
    const offered = calls.flatMap((agent) =>
      Object.entries(agent.capabilities)
        .filter(([, { stream }]) => stream === undefined)
        .map(([own, { input }]) => ({ name: `${agent.name}.${own}`, agent, input })),
    );
    const target = offered.find((one) => one.name === name);
    if (target === undefined) {
      const names = offered.map((one) => one.name);
      const text = `The service may call only the agents in the option calls of forward(), and no stream. That excludes ${quote(name)}.${didYouMean(name, names)}`;
      throw new Refusal(403, "UNAUTHORIZED", text);
    }
    const input = valueFor(target.input, call.input);
    const client = meshOf(round).get(target.agent);
    const run = async () =>
      toJson(await client[call.capability]!(input, { signal: round.signal })) ?? null;
    const { idempotent, readOnly } = target.agent.capabilities[call.capability]!;
    const isUnsafe = !idempotent && !readOnly;
    const wanted = { name, content: toJson(input) ?? null, key: call.key, response, isUnsafe };
    const cipher = meshOf(round).agents.cipherOf?.(target.agent, call.capability);
    return this.calls.record({ ...wanted, cipher }, run, concernsHost);
  }
}

function read<S extends z.ZodType>(schema: S, body: unknown): z.output<S> {
  const parsed = schema.safeParse(body);
  if (parsed.success) return parsed.data;
  throw new Refusal(400, "INVALID_INPUT", problemsOf(parsed.error));
}
