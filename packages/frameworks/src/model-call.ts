import { randomUUID } from "node:crypto";
import type {
  LanguageModelV4,
  LanguageModelV4CallOptions,
  LanguageModelV4StreamPart,
} from "@ai-sdk/provider";
import { MeshError } from "@plexus/core";
import type { CallOptions, Effects, Models } from "@plexus/llm";
import { markFinal, noteModelFailure } from "./final-errors.ts";
import { atPlace, meshErrorIn, type EffectScope } from "./effect-scope.ts";
import { outline } from "./outline.ts";
import { fromStored, storedError, toStored } from "./stored.ts";

/** The `provider` name that identifies a model group. It survives wrapping in middleware. */
export const GROUPS = "plexus";

/** Makes a model call, and passes each piece of the answer to `tell`. A non-streamed answer is one piece. */
export type Asking<P> = (tell: (piece: P) => void, idempotencyKey?: string) => Promise<unknown>;

/** Describes how the pieces of a framework's answers are recorded. */
export interface Form<P> {
  /** The name of the format. A record in one format cannot be replayed in another. */
  readonly name: string;
  /** Whether the framework acts on this piece of a model's answer. It and all later pieces are held back until the answer is recorded. */
  holds(piece: P): boolean;
  /** Reduces an answer to the pieces that are recorded and replayed. */
  kept(pieces: readonly P[]): readonly P[];
}

/** One call of a model of another framework. */
export interface ModelCall<P> {
  readonly provider: string;
  readonly modelId: string;
  /** Distinguishes this model from others that run concurrently in the same scope. */
  readonly asker?: string;
  readonly options: LanguageModelV4CallOptions;
  /** Whether the caller streams the answer. */
  readonly live: boolean;
  readonly form: Form<P>;
  /** Calls the model, with the abort signal and the token limit from `options`. */
  ask(options: LanguageModelV4CallOptions): AsyncIterable<P>;
  /** Converts a piece to AI SDK stream parts: text, tool calls, usage and errors. The last part of an answer is `finish`. */
  read(piece: P): readonly LanguageModelV4StreamPart[];
  /** Whether an error means that the framework rejected the answer. The provider has not failed then, so the call is not retried. */
  readonly isRejection?: (error: unknown) => boolean;
}

/** Sends a call through the model layer, to a group or to a model object under a group's limits. */
export function relay<P>(
  llm: Models,
  route: string,
  call: { options: LanguageModelV4CallOptions; streams: boolean; live: boolean; model?: object },
  charged: CallOptions,
): Asking<P> {
  const { live, ...relayed } = call;
  return (tell, idempotencyKey) => {
    const hear = (pieces: readonly unknown[]) => (pieces as P[]).forEach((one) => tell(one));
    const ask = { ...outline(call.options), relay: { ...relayed, hear } };
    const keyed = idempotencyKey !== undefined && { idempotencyKey, confirm: true };
    const all = { ...keyed, ...charged, cache: false };
    return live ? llm.stream(route, ask, all).answer : llm.generate(route, ask, all);
  };
}

/** Calls a model object under the budgets and rate limits of a recording. */
export function limited<P>(
  { recording }: EffectScope,
  model: Pick<LanguageModelV4, "provider" | "modelId">,
  call: { options: LanguageModelV4CallOptions; streams: boolean; live: boolean; once?: true },
): Asking<P> {
  const { llm, agent, limits } = recording.options;
  const signal = either(recording.signal, call.options.abortSignal);
  return async (...given) => {
    const group = llm.groupFor!(model.provider, model.modelId, limits || {});
    return relay<P>(llm, group, { ...call, model }, { agent, signal })(...given);
  };
}

/** Whether a model's calls are already charged elsewhere, so that the recording must not charge them again. */
export function isCharged({ recording }: EffectScope, provider: string): boolean {
  return provider === GROUPS || recording.options.limits === false;
}

export function either(signal: AbortSignal, other: AbortSignal | undefined): AbortSignal {
  return other ? AbortSignal.any([signal, other]) : signal;
}

/** A `finish` part without usage, which makes the model layer charge its estimate. */
const UNCOUNTED_END = {
  type: "finish",
  finishReason: { unified: "stop", raw: undefined },
  usage: { inputTokens: {}, outputTokens: {} },
};

/** Limits and records a call of a model that is not the AI SDK's. The caller still receives the stream in the model's own format. */
export function foreignCall<P>(scope: EffectScope, call: ModelCall<P>): ReadableStream<P> {
  const { provider, modelId, options, live } = call;
  let objection: unknown;
  async function* carried(asked: LanguageModelV4CallOptions) {
    let finished = false;
    try {
      for await (const piece of call.ask(asked)) {
        const parts = call.read(piece);
        finished ||= parts.some(({ type }) => type === "finish");
        yield* [{ type: "piece", piece }, ...parts];
      }
    } catch (error) {
      if (!call.isRejection?.(error)) throw error;
      objection = error;
      if (!finished) yield UNCOUNTED_END;
    }
  }
  const carrier = {
    specificationVersion: "v4",
    provider,
    modelId,
    async doStream(asked: LanguageModelV4CallOptions) {
      const parts = carried(asked);
      const first = await parts.next(); // errors are classified by HTTP status only if they are thrown here
      async function* all() {
        if (!first.done) yield first.value;
        yield* parts;
      }
      return { stream: all() };
    },
  };
  const ask: Asking<P> = async (tell, key) => {
    if (!isCharged(scope, provider)) {
      const asking = limited<{ piece?: P }>(scope, carrier, { options, streams: true, live });
      await asking((part) => "piece" in part && tell(part.piece), key);
      if (objection !== undefined) throw markFinal(objection);
      return undefined;
    }
    const abortSignal = either(scope.recording.signal, options.abortSignal);
    for await (const piece of call.ask({ ...options, abortSignal })) {
      for (const part of call.read(piece)) if (part.type === "error") throw part.error;
      tell(piece);
    }
    return undefined;
  };
  return streamOf(inScope(scope, ask, call.form, call.asker));
}

/** Records a model call under the next number in its scope. A failed call frees the number for the framework's retry or fallback. */
export function inScope<P>(
  scope: EffectScope,
  ask: Asking<P>,
  form: Form<P>,
  asker = "model",
): Asking<P> {
  return (tell) =>
    recorded(scope, scope.numbered(asker), ask, form, (error) => scope.end(error))(tell).catch(
      (error: unknown) => {
        scope.unnumber(asker);
        throw error;
      },
    );
}

/**
 * Records a model call as an effect. A failure is recorded too, to keep the order of effects with this name, and a replay skips it.
 * @param effects numbers the calls of a name
 * @param end receives the errors that the framework must not handle
 */
export function recorded<P>(
  effects: Effects,
  name: string,
  ask: Asking<P>,
  form: Form<P>,
  end = async (error: unknown): Promise<never> => {
    throw error;
  },
): Asking<P> {
  return async (tell) => {
    for (;;) {
      const by = randomUUID();
      const pieces: P[] = [];
      let [shown, held] = [0, false];
      let thrown: unknown;
      const hear = (piece: P): void => {
        pieces.push(piece);
        held ||= form.holds(piece);
        if (held) return;
        shown++;
        tell(piece);
      };
      const record = await effects.effect(name, async (key) => {
        try {
          await atPlace({ isAnswering: true }, () => ask(hear, key));
          return { by, form: form.name, pieces: toStored(form.kept(pieces)) };
        } catch (error) {
          const spent = meshErrorIn(error, "BUDGET_EXCEEDED");
          if (spent) throw spent;
          noteModelFailure(error);
          thrown = error;
          return { by, error: storedError(error) };
        }
      });
      if (record.by === by) {
        if (record.error) throw thrown;
        return pieces.slice(shown).forEach((piece) => tell(piece));
      }
      if (shown > 0) {
        const text =
          "Another execution has recorded its answer while this one was showing its own.";
        return end(new MeshError("CONFLICT", text, { retryable: true }));
      }
      if (record.error) continue;
      if (record.form !== form.name) {
        const text = `The model call ${name} was recorded as ${record.form}, and is now made as ${form.name}. Run it with the code that began it.`;
        return end(new MeshError("INVALID_CONTRACT", text));
      }
      return (fromStored(record.pieces) as P[]).forEach((piece) => tell(piece));
    }
  };
}

/** Starts a call and streams its pieces. The call finishes and is recorded even without a reader. An error follows earlier pieces. */
export function streamOf<P>(ask: Asking<P>): ReadableStream<P> {
  const pieces: P[] = [];
  let news = Promise.withResolvers<void>();
  let ended = false;
  const tell = (piece: P): void => {
    pieces.push(piece);
    news.resolve();
  };
  const asked = ask(tell).finally(() => {
    ended = true;
    news.resolve();
  });
  asked.catch(() => undefined); // the stream's reader receives the error
  return new ReadableStream<P>(
    {
      async pull(reader) {
        if (pieces.length === 0 && !ended) await (news = Promise.withResolvers()).promise;
        if (pieces.length > 0) for (const piece of pieces.splice(0)) reader.enqueue(piece);
        else await asked.then(() => reader.close());
      },
    },
    { highWaterMark: 0 },
  );
}

/** Resolves to the stream once its first piece has arrived. A call that fails before that rejects, as a provider's call does. */
export async function afterFirstChunk<P>(stream: ReadableStream<P>): Promise<ReadableStream<P>> {
  const pieces = stream[Symbol.asyncIterator]();
  const first = await pieces.next();
  async function* all() {
    if (!first.done) yield first.value;
    yield* pieces;
  }
  return ReadableStream.from(all());
}
