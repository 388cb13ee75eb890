import type { IncomingMessage, ServerResponse } from "node:http";
import { MeshError, isMeshError, quote, toJson, toMeshError } from "@plexus/core";
import { z } from "zod";
import { Refusal, disclosed } from "../base/errors.ts";
import { writeError } from "../server/exchange.ts";
import { parseBody, readBody, stringify, valueFor } from "./bodies.ts";
import { anyJson, key, optional, read } from "./fields.ts";
import { RecordedCalls } from "./recorded-calls.ts";
import { concernsHost, type Round } from "./round.ts";
import { ServiceEffects } from "./service-effects.ts";
import { Start, calledBy, meshOf } from "./step-routes.ts";
import type { Steps } from "./steps.ts";

const reason = z.string().min(1, "expected the reason of the failure, or null after a success");
const Finish = z.strictObject({
  key,
  result: optional(anyJson),
  error: optional(reason),
  final: optional(z.boolean()),
});
const Progress = z.strictObject({
  value: z.union([z.number(), z.string()], "expected a fraction from 0 to 1, or a text"),
  note: optional(z.string()),
});
const Wait = z.strictObject({ idle: z.boolean() });
const Order = z.strictObject({ labels: z.array(z.string()) });
const Call = z.strictObject({
  agent: z.string(),
  capability: z.string(),
  input: z.unknown().optional(),
  key: optional(key),
});

/** With this header `Prefer` (RFC 7240), an open wait does not interrupt the round. */
const ASYNC = "respond-async";
const FINISH = "/effects/finish";
/** A wait in one branch of the handler must not keep the other branches from starting theirs. */
const WAITS = new Set(["/questions", "/sleep", "/tasks"]);

/** Answers what the service asks of its host in one round. */
export class Requests {
  readonly round: Round;
  readonly calls: RecordedCalls;
  readonly #effects: ServiceEffects;
  readonly #steps: Steps;

  constructor(round: Round, steps: Steps) {
    this.round = round;
    this.calls = new RecordedCalls(round);
    this.#effects = new ServiceEffects(round, this.calls, steps);
    this.#steps = steps;
  }

  /** Never rejects. */
  async serve(path: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { round } = this;
    try {
      if (request.method !== "POST") throw new Refusal(405, "INVALID_INPUT", "Send a POST.");
      const isModel = path.startsWith("/v1/");
      const body = parseBody(await readBody(request), !isModel);
      // An effect that has begun may still be recorded.
      const isTaken = path === FINISH || (round.isWaiting && WAITS.has(path));
      if (round.refusal && !isTaken) throw round.refusal;
      if (isModel) {
        const { serveModel } = await import("./model-calls.ts");
        return await serveModel(this, { path, body, request, response });
      }
      const text = stringify(await this.#answer(path, body, response));
      response.setHeader("content-type", "application/json").end(text);
    } catch (error) {
      writeError(response, disclosed(round.telling(toMeshError(error))));
    }
  }

  async #answer(path: string, body: unknown, response: ServerResponse): Promise<unknown> {
    switch (path) {
      case "/effects/start":
        return this.#effects.start(read(Start, body).key, response);
      case FINISH: {
        const { key: finished, result = null, error, final } = read(Finish, body);
        if (error === undefined) return { result: await this.#effects.finish(finished, result) };
        if (final)
          this.round.fail(
            new MeshError(
              "UNENCODABLE",
              `The effect ${quote(finished[0])} has run, but its result cannot be stored: ${error}`,
            ),
          );
        await this.#effects.fail(finished, error);
        return {};
      }
      case "/questions":
      case "/sleep":
      case "/tasks":
      case "/commands":
      case "/updates/start":
        return this.#steps.answer(this.round, path, body, response.req.headers["prefer"] === ASYNC);
      case "/wait": {
        const { waits, finished } = this.#steps;
        return { ended: await waits.ended(this.round, read(Wait, body).idle, finished) };
      }
      case "/order":
        await this.round
          .awaits(this.#steps.addOrder(read(Order, body).labels))
          .catch((error: unknown) => {
            throw this.round.fail(error);
          });
        return {};
      case "/updates/finish":
        return this.#steps.answer(this.round, "/updates/start", body);
      case "/progress": {
        const { value, note } = read(Progress, body);
        const { context } = this.round.execution;
        if (typeof value === "number") context.progress(value, note);
        else context.progress(0, value);
        return {};
      }
      case "/calls":
        return { output: await this.#call(read(Call, body), response) };
      default: {
        const text = `There is no route ${quote(path)}, only /effects/start, /effects/finish, /questions, /sleep, /calls, /tasks, /commands, /updates/start, /updates/finish, /wait, /order, /progress and the models at /v1.`;
        throw new Refusal(404, "NO_CAPABILITY", text);
      }
    }
  }

  #call(call: z.output<typeof Call>, response: ServerResponse): Promise<unknown> {
    const { round } = this;
    const mesh = meshOf(round.execution);
    const { name, agent, capability } = calledBy(round.execution, call);
    const input = valueFor(capability.input, call.input);
    const { signal } = round;
    const run = async (idempotencyKey: string) => {
      const submit = () => mesh.submit(agent, call.capability, input, { key: idempotencyKey });
      const child = capability.durable && (await submit().catch(unlessOnlyCalls));
      const output = child
        ? child.result({ signal })
        : mesh.get(agent)[call.capability]!(input, { signal, asTask: false });
      return toJson(await output) ?? null;
    };
    const isUnsafe = !capability.idempotent && !capability.readOnly;
    const wanted = { name, content: toJson(input) ?? null, key: call.key, response, isUnsafe };
    const cipher = mesh.agents.cipherOf?.(agent, call.capability);
    return this.calls.record({ ...wanted, cipher }, run, concernsHost);
  }
}

/** A role that may call an agent, but submit nothing to it, has chosen direct calls. */
function unlessOnlyCalls(error: unknown): undefined {
  if (!isMeshError(error, "UNAUTHORIZED")) throw error;
}
