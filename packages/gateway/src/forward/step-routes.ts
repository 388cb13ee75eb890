import {
  MeshError,
  canonicalJson,
  getOrInsert,
  readKey,
  toJson,
  type Duration,
  type EffectKey,
} from "@plexus/core";
import type { Mesh } from "@plexus/mesh";
import { z } from "zod";
import { usedTwice } from "./recorded-calls.ts";
import { concernsHost, type Round } from "./round.ts";

/** A question as the service asks it. */
export interface Asked {
  readonly key: EffectKey;
  readonly question: unknown;
  /** The JSON Schema of the answer. */
  readonly schema: Record<string, unknown>;
  readonly to?: string | string[] | undefined;
  readonly expires?: string | number | undefined;
  readonly otherwise?: unknown;
}

/** The mesh that hosts the round's handler. Throws in a unit test, which has none. */
export function meshOf({ execution }: Round): Mesh {
  if (execution.host.mesh) return execution.host.mesh;
  throw new MeshError("INVALID_INPUT", "Questions and calls need a handler that a mesh hosts.");
}

/** The questions that the service asks in one round. */
export class ServiceQuestions {
  readonly #round: Round;
  readonly #asked = new Map<string, string>();

  constructor(round: Round) {
    this.#round = round;
  }

  /** Resolves with the answer if there is one. Otherwise interrupts the round, and rejects. */
  async ask(asked: Asked): Promise<unknown> {
    const round = this.#round;
    const { answers } = round.execution;
    const { id } = readKey(asked.key);
    const content = canonicalJson(toJson([asked.question, asked.schema, asked.to]));
    if (getOrInsert(this.#asked, id, () => content) !== content)
      throw round.fail(usedTwice(asked.key));
    const earlier = answers.get(id);
    if (earlier && earlier.content !== content) throw round.fail(changed());
    try {
      return await round.awaits(earlier?.answer ?? this.#post(id, content, asked));
    } catch (error) {
      throw error !== round.refusal && concernsHost(error) ? round.fail(error) : error;
    }
  }

  #post(id: string, content: string, { question, schema, to, expires, otherwise }: Asked) {
    const round = this.#round;
    const { context, answers } = round.execution;
    const known = Promise.withResolvers<unknown>();
    const answer = meshOf(round).questions.ask(question, {
      key: `${context.id}:${id}`,
      schema: z.unknown().meta(schema),
      to,
      expires: expires as Duration | undefined,
      otherwise,
      onWait(open) {
        answers.set(id, { content, answer });
        round.waitFor(open, answer);
        known.reject(round.refusal);
      },
    });
    answer.then(known.resolve, known.reject);
    // Until it is known whether the question is open, a repeated request shares the first one's fate.
    answers.set(id, { content, answer: known.promise });
    return known.promise;
  }
}

/** Only a new execution may change a question, so this error starts one, and uses no attempt. */
function changed(): MeshError {
  const text = "The service has changed a question, so the handler starts again.";
  return new MeshError("CONFLICT", text, { retryable: true, details: { retryAfterMs: 0 } });
}
